package request

import (
	"bytes"
	"context"
	stderrors "errors"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// An error is final or temporary. After a final one, the client returns the text to its user at once. After a
// temporary one, the client repeats the request. The field that is set in errorpb.Error decides which, not
// the text; docs/use/errors.md has the table, and docs/internals/decisions.md the reasons.
// ServerIsBusy is used only for an exceeded deadline, because clients wait for seconds after it.

// Failure is an error in one of the two forms that a response can carry. At most one of them is set.
type Failure struct {
	// Region makes the client refresh its region cache, or wait, and repeat the request.
	Region *errorpb.Error
	// Text is final: the client returns it to its user.
	Text string
}

// NewFailure converts an error to the form that the client needs. regionID is the requested region, for
// errors that do not contain it.
func NewFailure(err error, regionID uint64) Failure {
	if err == nil {
		return Failure{}
	}
	if r := regionError(err, regionID); r != nil {
		return Failure{Region: r}
	}
	return Failure{Text: err.Error()}
}

// Client is what a failure needs to know of a client of API version 2: its keyspace, and the mode of its
// keys. The zero Client has version 1.
type Client struct {
	Mode keyspace.Mode
	ID   uint32
	// Rights are those of a client of either version; nil if it may see all keys.
	Rights *access.Rights
}

// ClientOf returns the client that sent a Context, with keys of a mode.
func ClientOf(c *kvrpcpb.Context, mode keyspace.Mode) Client {
	if c.GetApiVersion() != keyspace.V2 {
		return Client{}
	}
	return Client{Mode: mode, ID: c.GetKeyspaceId()}
}

// mayWrite reports whether the client may write a key of transactions.
func (c Client) mayWrite(key []byte) bool {
	use := access.Use{Write: true, V2: c.Mode != 0}
	return c.Rights == nil || !c.Rights.Enforced() || c.Rights.CheckKey(use, key) == nil
}

// For returns the failure as a client can read it. A client of API version 2 cannot decode the boundaries of
// regions outside its keyspace: some take such an answer for a broken connection. So EpochNotMatch lists only
// the regions with keys of the client.
func (f Failure) For(c Client) Failure {
	if f.Region != nil && c.Rights != nil {
		f.Region = withoutForeignKeys(f.Region, c.Rights)
	}
	changed := f.Region.GetEpochNotMatch()
	if c.Mode == 0 || changed == nil {
		return f
	}
	start, end := keyspace.Range(c.Mode, c.ID)
	pb := *f.Region
	pb.EpochNotMatch = &errorpb.EpochNotMatch{}
	for _, r := range changed.CurrentRegions {
		if bytes.Compare(r.StartKey, end) < 0 && (len(r.EndKey) == 0 || bytes.Compare(start, r.EndKey) < 0) {
			pb.EpochNotMatch.CurrentRegions = append(pb.EpochNotMatch.CurrentRegions, r)
		}
	}
	f.Region = &pb
	return f
}

// withoutForeignKeys returns an error without the boundaries that a client may not see. A request may name
// any region, whatever its keys are.
func withoutForeignKeys(e *errorpb.Error, rights *access.Rights) *errorpb.Error {
	foreign := func(r *metapb.Region) bool { return rights.Shown(r) != r }
	if changed := e.EpochNotMatch.GetCurrentRegions(); slices.ContainsFunc(changed, foreign) {
		own := slices.DeleteFunc(slices.Clone(changed), foreign)
		return &errorpb.Error{Message: "the region has changed", EpochNotMatch: &errorpb.EpochNotMatch{CurrentRegions: own}}
	}
	if out := e.KeyNotInRegion; out != nil && foreign(&metapb.Region{StartKey: out.StartKey, EndKey: out.EndKey}) {
		return &errorpb.Error{Message: "the key is in another region", EpochNotMatch: &errorpb.EpochNotMatch{}}
	}
	return e
}

// AsRegionError returns the failure as a region error, for a response in which clients read no text: it has
// no field for one, or they ignore it, and they would also ignore a text in one of the response's pairs.
// RaftEntryTooLarge is the region error that clients never repeat, and whose message they return to their
// user, so it carries every final text.
func (f Failure) AsRegionError() *errorpb.Error {
	if f.Text == "" {
		return f.Region
	}
	return &errorpb.Error{Message: f.Text, RaftEntryTooLarge: &errorpb.RaftEntryTooLarge{}}
}

// KeyError returns the failure's text in the form that a response to a transaction's command can carry.
func (f Failure) KeyError() *kvrpcpb.KeyError {
	if f.Text == "" {
		return nil
	}
	return &kvrpcpb.KeyError{Abort: f.Text}
}

// tryAgain returns an error that makes the client wait between 2 and 500 ms, longer each time, and repeat the
// request.
func tryAgain(regionID uint64) *errorpb.Error {
	return &errorpb.Error{ProposalInMergingMode: &errorpb.ProposalInMergingMode{RegionId: regionID}}
}

// regionError converts the errors of package region, and an exceeded deadline, to errorpb, with every field
// that clients use. It returns nil for all other errors.
func regionError(err error, regionID uint64) *errorpb.Error {
	if stderrors.Is(err, region.ErrUndetermined) {
		// Clients repeat raw writes after every region error, so raw writes are at-least-once whatever this
		// function returns. StaleCommand is the only error that does not claim that nothing happened.
		return &errorpb.Error{Message: err.Error(), StaleCommand: &errorpb.StaleCommand{}}
	}
	if stderrors.Is(err, context.DeadlineExceeded) {
		return &errorpb.Error{
			Message: errtext.DeadlineExceeded, ServerIsBusy: &errorpb.ServerIsBusy{Reason: errtext.DeadlineReason},
		}
	}
	if stderrors.Is(err, context.Canceled) { // the storage gave up before the outcome was known
		pb := tryAgain(regionID)
		pb.Message = err.Error()
		return pb
	}
	for e := err; e != nil; e = stderrors.Unwrap(e) {
		if pb := regionErrorFields(e, regionID); pb != nil {
			pb.Message = err.Error()
			return pb
		}
	}
	return nil
}

func regionErrorFields(err error, regionID uint64) *errorpb.Error {
	switch e := err.(type) {
	case *region.NotLeaderError:
		return &errorpb.Error{NotLeader: &errorpb.NotLeader{RegionId: e.RegionID, Leader: e.Leader}}
	case *region.DamagedError: // the only error that makes clients try another replica at once
		return &errorpb.Error{NotLeader: &errorpb.NotLeader{RegionId: e.RegionID, Leader: e.Leader}}
	case *region.NotFoundError:
		return &errorpb.Error{RegionNotFound: &errorpb.RegionNotFound{RegionId: e.RegionID}}
	case *region.NotInitializedError:
		return &errorpb.Error{RegionNotInitialized: &errorpb.RegionNotInitialized{RegionId: e.RegionID}}
	case *region.KeyNotInRegionError:
		return &errorpb.Error{KeyNotInRegion: &errorpb.KeyNotInRegion{
			Key: e.Key, RegionId: e.Region.GetId(), StartKey: e.Region.GetStartKey(), EndKey: e.Region.GetEndKey(),
		}}
	case *region.EpochNotMatchError:
		return &errorpb.Error{EpochNotMatch: &errorpb.EpochNotMatch{CurrentRegions: e.Current}}
	case *region.ServerIsBusyError:
		return tryAgain(regionID)
	case *region.StaleCommandError:
		return &errorpb.Error{StaleCommand: &errorpb.StaleCommand{}}
	case *region.StoreNotMatchError:
		return &errorpb.Error{StoreNotMatch: &errorpb.StoreNotMatch{RequestStoreId: e.Requested, ActualStoreId: e.Actual}}
	case *region.MismatchPeerIDError:
		return &errorpb.Error{MismatchPeerId: &errorpb.MismatchPeerId{RequestPeerId: e.Requested, StorePeerId: e.Actual}}
	case *region.RaftEntryTooLargeError:
		return &errorpb.Error{RaftEntryTooLarge: &errorpb.RaftEntryTooLarge{RegionId: e.RegionID, EntrySize: e.Size}}
	case *region.DiskFullError:
		return &errorpb.Error{DiskFull: &errorpb.DiskFull{StoreId: e.StoreIDs, Reason: e.Error()}}
	case *region.MaxTimestampNotSyncedError:
		return &errorpb.Error{MaxTimestampNotSynced: &errorpb.MaxTimestampNotSynced{}}
	case *region.DataIsNotReadyError:
		return &errorpb.Error{
			DataIsNotReady: &errorpb.DataIsNotReady{RegionId: e.RegionID, PeerId: e.PeerID, SafeTs: e.Closed},
		}
	case *region.ReadIndexNotReadyError:
		return &errorpb.Error{ReadIndexNotReady: &errorpb.ReadIndexNotReady{RegionId: e.RegionID, Reason: e.Reason}}
	case *region.ChangingError:
		return tryAgain(e.RegionID)
	case *region.MergingError:
		return tryAgain(e.RegionID)
	case *region.StoppedError, *region.NotForwardedError:
		// This store does not lead the region, so the client must soon look for the leader elsewhere.
		return &errorpb.Error{NotLeader: &errorpb.NotLeader{RegionId: regionID}}
	}
	return nil
}

// Internal annotates an error of the engine, which was not caused by the client.
func Internal(err error, doing string) error {
	return errors.Annotatef(err, "internal error while %s", doing)
}
