package feed

import (
	"bytes"
	"slices"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
)

// Incomplete are changes of a region from the log whose values must be read: long values are stored apart
// from the records, and the log does not contain the old ones.
type Incomplete struct {
	RegionID, Version uint64
	Rows              []*Row
	// Old is true if a feed needs the old values.
	Old bool
	// limit is the size of the values that may be read for this region, and room what is left for all regions.
	limit int
	room  *int
}

// Complete reads the missing values from a snapshot that was taken after the changes were applied.
// Afterwards, a Put without a value is a change whose value is gone, because its range was destroyed.
//
// The snapshot must have the region's data: otherwise a value may be missing although the client needs it.
// The same is true for a change at or below the txn safe point.
//
// A small commit may have large values, so Complete stops with a *CongestedError when they do not fit into a
// stream's queue, or into the memory of all feeds. The next feed reads them page by page.
func Complete(snap storage.Snapshot, in *Incomplete, safePoint func() uint64) error {
	if _, err := appliedIn(snap, in.RegionID, in.Version); err != nil {
		return err
	}
	rows := slices.Clone(in.Rows)
	slices.SortStableFunc(rows, func(a, b *Row) int { return bytes.Compare(a.Key, b.Key) })
	point := safePoint()
	reader := mvcc.NewReader(snap)
	read := 0
	err := func() error {
		for _, r := range rows {
			if !r.lacks(in.Old) {
				continue // several feeds share the row
			}
			if read > in.limit || read > *in.room {
				return &CongestedError{RegionID: in.RegionID, Reason: "the values of its changes need too much memory"}
			}
			if r.CommitTS <= point {
				return &CheckpointError{Checkpoint: r.CommitTS - 1, SafePoint: point}
			}
			before := r.size()
			if err := complete(snap, reader, r, in.Old); err != nil {
				return err
			}
			read += r.size() - before
		}
		return nil
	}()
	if closed := reader.Close(); closed != nil {
		return closed
	}
	if err == nil {
		*in.room -= read
	}
	return err
}

func complete(snap storage.Snapshot, reader *mvcc.Reader, r *Row, old bool) (err error) {
	if r.lacksValue() {
		if r.Value, err = snap.Get(engine.Default, keys.Version(r.Key, r.StartTS)); err != nil {
			return err
		}
	}
	if !old || r.HasOld {
		return nil
	}
	r.HasOld = true
	before, err := reader.Change(r.Key, r.CommitTS-1)
	if err != nil || before == nil || before.Kind == keys.KindDelete {
		return err
	}
	if r.Old = bytes.Clone(before.Write.Value); r.Old == nil {
		r.Old, err = snap.Get(engine.Default, keys.Version(r.Key, before.StartTS))
	}
	return err
}

// lacksValue reports whether the row's value is not in memory.
func (r *Row) lacksValue() bool { return !r.Deleted && r.Value == nil }

// lacks reports whether a value must be read for a feed, which may need old values.
func (r *Row) lacks(old bool) bool { return r.lacksValue() || old && !r.HasOld }
