package lease

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

// Nothing may change a row that a restore has loaded until the restore has compared its checksum, and a
// restored lease must never be renewed. Only the scheduler knows of restores. To ask it for each renewal
// would be slow, and a cached answer would miss a restore that has just begun.
//
// So the rows show when to ask. A row is usually committed within milliseconds of its stamp. A restore keeps
// the stamp, and gives the row a version that is at least restoreGap later. A transaction that reads such a
// row asks the scheduler; if the row was only committed slowly, that costs one request.

const (
	restoreGap = 250 * time.Millisecond
	// markFor is how long an answer of the scheduler allows new leases.
	markFor = time.Second
)

// RestoreAbove returns the timestamp that a cluster must have passed before it loads the data of a moment.
func RestoreAbove(moment uint64) uint64 { return moment + timestamp.Span(restoreGap) }

// Mark is what the scheduler knows about the leases of a keyspace.
type Mark struct {
	// Restoring is set during a restore. Restored is a timestamp from the end of the last restore, or 0.
	Restoring bool
	Restored  uint64
	// CaughtUp is that of api.LeaseMark.
	CaughtUp uint64
	// Leases is the number of leases at the sweeper's last count.
	Leases int
}

// announce precedes the first row of a lease or of a TTL: no sweeper reads a keyspace without a mark.
func (t *Txn) announce(ctx context.Context) error {
	return t.askScheduler(ctx, t.start-timestamp.Span(markFor))
}

func (t *Txn) askScheduler(ctx context.Context, since uint64) (err error) {
	if t.mark, err = t.store.Mark(ctx, since, t.start); err == nil && t.mark.Restoring {
		return ErrRestoring
	}
	return err
}

// checkRestore returns ErrRestoring if one of the rows may belong to a restore that has not ended. A restore
// tells the scheduler before its first write, so each answer from after a row's version knows of it.
func (t *Txn) checkRestore(ctx context.Context, rows []Row) error {
	var newest uint64
	for _, row := range rows {
		if mayBeRestored(row) {
			newest = max(newest, row.Version)
		}
	}
	if newest == 0 {
		return nil
	}
	return t.askScheduler(ctx, newest)
}

func mayBeRestored(row Row) bool {
	return len(row.Value) < stampSize || row.Version-binary.BigEndian.Uint64(row.Value) >= timestamp.Span(restoreGap)
}

// restored reports whether a restore has written a row that the transaction has read.
func (t *Txn) restored(row Row) bool { return mayBeRestored(row) && row.Version <= t.mark.Restored }

// Restored reports whether a restore has written a row of another package, whose version then differs from
// the original one. stamp is the start timestamp of the transaction that first wrote the row.
func (t *Txn) Restored(ctx context.Context, stamp, version uint64) (bool, error) {
	row := Row{Value: binary.BigEndian.AppendUint64(nil, stamp), Version: version}
	if err := t.checkRestore(ctx, []Row{row}); err != nil {
		return false, err
	}
	return t.restored(row), nil
}
