package watch

import (
	"bytes"
	"cmp"
	"slices"
)

// sorter holds changes back until Resolved has reached them, for Options.Sorted.
type sorter struct {
	changes []Change
	bytes   int
	// resolved is that of the last call of release.
	resolved uint64
}

// release adds changes, and returns those up to resolved in the order of their transactions.
func (s *sorter) release(changes []Change, resolved uint64) (ready []Change) {
	for i := range changes {
		s.bytes += changes[i].size()
	}
	if s.changes = append(s.changes, changes...); resolved <= s.resolved {
		return nil
	}
	s.resolved = resolved
	var later []Change
	for _, c := range s.changes {
		if c.CommitTS > resolved {
			later = append(later, c)
		} else {
			ready, s.bytes = append(ready, c), s.bytes-c.size()
		}
	}
	s.changes = later
	slices.SortFunc(ready, func(a, b Change) int {
		return cmp.Or(cmp.Compare(a.CommitTS, b.CommitTS), cmp.Compare(a.StartTS, b.StartTS), bytes.Compare(a.Key, b.Key))
	})
	return ready
}

// size is the approximate memory of a change.
func (c *Change) size() int { return len(c.Key) + len(c.Value) + len(c.Old) + 128 }
