package request

import (
	"bytes"
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

// DeadlineStride is the number of keys between two checkpoints.
const DeadlineStride = 128

// FewKeys is the number of keys up to which a batch get counts as a point request.
const FewKeys = 16

// Checkpoint is called by a command that may take long after each DeadlineStride keys, and after each of its
// ranges. It returns an error if the command must end. The shell may pass a context that waits here until the
// command gets a time slice (TimeSlices).
func Checkpoint(ctx context.Context) error {
	if shared, ok := ctx.(interface{ Checkpoint() error }); ok {
		return shared.Checkpoint()
	}
	return ctx.Err()
}

// KeyRange are the users' keys in [Start, End). An empty End means no end. Reverse is set if a command reads
// them in descending order.
type KeyRange struct {
	Start, End []byte
	Reverse    bool
}

func (r *KeyRange) containsAny(users [][]byte) bool {
	return slices.ContainsFunc(users, func(key []byte) bool {
		return bytes.Compare(key, r.Start) >= 0 && (len(r.End) == 0 || bytes.Compare(key, r.End) < 0)
	})
}

// ScanRange returns the range of a scan, clamped to the region: [start, end), or, in reverse, [end, start).
func ScanRange(r *metapb.Region, start, end []byte, reverse bool) (opts engine.IterOptions, empty bool, err error) {
	lower, upper := start, end
	if reverse {
		lower, upper = end, start
		if !isUpperBoundIn(r.StartKey, r.EndKey, upper) {
			return opts, false, &region.KeyNotInRegionError{Key: upper, Region: r}
		}
	} else if !region.Contains(r, lower) {
		return opts, false, &region.KeyNotInRegionError{Key: lower, Region: r}
	}
	if bytes.Compare(lower, r.StartKey) < 0 {
		lower = r.StartKey
	}
	if len(upper) == 0 || (len(r.EndKey) > 0 && bytes.Compare(upper, r.EndKey) > 0) {
		upper = r.EndKey
	}
	if len(lower) > 0 {
		opts.Lower = lower
	}
	if len(upper) > 0 {
		opts.Upper = upper
		empty = bytes.Compare(lower, upper) >= 0
	}
	return opts, empty, nil
}

// isUpperBoundIn reports whether a scan's exclusive upper bound lies in the region [start, end) or at its
// end.
func isUpperBoundIn(start, end, bound []byte) bool {
	if len(bound) == 0 {
		return len(end) == 0
	}
	return bytes.Compare(bound, start) >= 0 && (len(end) == 0 || bytes.Compare(bound, end) <= 0)
}

// Each calls visit for the stored pairs of a range, in ascending or descending order, until visit returns
// false or an error. Keys and values are valid until visit returns.
func Each(
	ctx context.Context, snap storage.Snapshot, cf engine.CF, opts engine.IterOptions, reverse bool,
	visit func(key, value []byte) (more bool, err error),
) (err error) {
	it, err := snap.NewIterator(cf, opts)
	if err != nil {
		return Internal(err, "opening an iterator")
	}
	defer func() {
		// A failed iterator looks like an exhausted one until it is closed.
		if closeErr := it.Close(); err == nil && closeErr != nil {
			err = Internal(closeErr, "scanning")
		}
	}()
	first, next := func() bool { return it.SeekGE(nil) }, it.Next
	if reverse {
		first, next = func() bool { return it.SeekLT(nil) }, it.Prev
	}
	rows := 0
	for ok := first(); ok; ok = next() {
		if rows++; rows%DeadlineStride == 0 {
			if err := Checkpoint(ctx); err != nil {
				return err
			}
		}
		var value []byte
		if !opts.KeyOnly {
			value = it.Value()
		}
		if more, err := visit(it.Key(), value); err != nil || !more {
			return err
		}
	}
	return nil
}
