package gc

import (
	"bytes"
	"maps"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Gc divides the keys into parts, and runs a sweep for each part at the same time. The sweeps need no
// coordination: a transaction's outcome is final before a sweep resolves any of its locks, so two sweeps that
// meet the same transaction find the same outcome.

// Sweeps are the sweeps of all parts.
type Sweeps []*Sweep

// NewSweeps divides the keys at the cuts, and returns a sweep of NewSweepExcept for each part. The cuts are
// stored keys in ascending order. They need not be the present boundaries of regions.
func NewSweeps(point uint64, resolved []keyrange.Range, cuts [][]byte) (Sweeps, error) {
	if slices.ContainsFunc(cuts, func(cut []byte) bool { return len(cut) == 0 }) {
		return nil, errors.New("the keys cannot be divided at the empty key") // both of its parts would skip all keys
	}
	sweeps := make(Sweeps, len(cuts)+1)
	for i := range sweeps {
		skipped := slices.Clone(resolved)
		if i > 0 {
			skipped = append(skipped, keyrange.Range{End: cuts[i-1]})
		}
		if i < len(cuts) {
			skipped = append(skipped, keyrange.Range{Start: cuts[i]})
		}
		var err error
		if sweeps[i], err = NewSweepExcept(point, skipped); err != nil {
			return nil, err
		}
	}
	return sweeps, nil
}

// Ended returns the number of transactions whose locks were found in any part.
func (parts Sweeps) Ended() int {
	all := newSweep(0, 0)
	for _, s := range parts {
		maps.Copy(all.ended, s.ended)
		maps.Copy(all.rolledBack, s.rolledBack)
	}
	return all.Ended()
}

// Unresolved returns the ranges between the resolved ranges, in order.
func Unresolved(resolved []keyrange.Range) (gaps []keyrange.Range) {
	var from []byte
	for _, r := range sortedByStart(resolved) {
		if bytes.Compare(from, r.Start) < 0 {
			gaps = append(gaps, keyrange.Range{Start: from, End: r.Start})
		}
		if len(r.End) == 0 {
			return gaps
		}
		if bytes.Compare(from, r.End) < 0 {
			from = r.End
		}
	}
	return append(gaps, keyrange.Range{Start: from})
}

func sortedByStart(ranges []keyrange.Range) []keyrange.Range {
	return slices.SortedFunc(slices.Values(ranges), func(a, b keyrange.Range) int {
		return bytes.Compare(a.Start, b.Start)
	})
}
