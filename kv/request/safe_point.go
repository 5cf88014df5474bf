package request

import (
	"fmt"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/region"
)

// SafePointError rejects reads and locks of a transaction that is too old: versions that it should see may
// have been deleted, and so may the records that show whether it has committed or conflicts. Requests that
// end a transaction are never rejected.
type SafePointError struct{ Version, SafePoint uint64 }

// Error begins with the text of client-go's ErrGCTooEarly, by which programs and administrators recognize the
// error. No field of a response makes the client return that type: it has its own check (AwaitClients).
func (e *SafePointError) Error() string {
	return fmt.Sprintf(errtext.GCTooEarly+", transaction starts at %v, GC safe point is %v "+
		"(timestamp %d is below the txn safe point %d)", timeOf(e.Version), timeOf(e.SafePoint), e.Version, e.SafePoint)
}

// ErrorCode implements errcode.Coder.
func (*SafePointError) ErrorCode() errcode.Code { return errcode.TooOld }

// checkVersion returns an error if a result's version is below the txn safe point. It must be called after
// the snapshot was taken: every store knows a safe point before the first version below it is deleted. So if
// a snapshot lacks a version, the safe point that is read after it rejects the reader.
func checkVersion(version uint64, safePoint func() uint64) error {
	if safePoint == nil || version == 0 {
		return nil
	}
	if point := safePoint(); version < point {
		return &SafePointError{version, point}
	}
	return nil
}

// AwaitClients returns an error for a scan below a new txn safe point. The client repeats the scan until it
// knows that safe point itself. Then client-go ends the iterator with ErrGCTooEarly, and programs continue
// with a new one. They do not continue after an error of a store.
func (r *Rules) AwaitClients(version, regionID uint64) error {
	err := checkVersion(version, r.SafePoint)
	if err == nil || r.NewSafePoint == nil || !r.NewSafePoint() {
		return nil // Task.Execute checks the version
	}
	return &region.ReadIndexNotReadyError{RegionID: regionID, Reason: err.Error()}
}
