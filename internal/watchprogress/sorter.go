package watchprogress

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
)

// BatchBytes is the size after which BatchEnd ends a batch. It is far below the limits of a transaction, so
// that a consumer can handle each batch in one.
const BatchBytes = 1 << 20

// Item has what the order of a change depends on, and its memory in bytes.
type Item struct {
	CommitTS, StartTS uint64
	Key               []byte
	Size              int
}

// Sorter holds changes back until the resolved timestamp has reached them.
//
// Stores send past changes in the order of their keys, so a watcher that is far behind receives its whole
// backlog before it can return the oldest change. A consumer must not lose its place because that backlog
// exceeds its memory. It keeps the oldest changes (Shrink), and requests the others again afterwards.
type Sorter[C any] struct {
	Describe func(*C) Item
	// Bytes is the size of the changes that wait.
	Bytes int

	changes []C
	// resolved is that of the last Release. horizon is 0, or the newest timestamp whose changes are kept.
	resolved, horizon uint64
}

// Drops reports whether Add ignores the changes of a timestamp.
func (s *Sorter[C]) Drops(commitTS uint64) bool { return s.horizon != 0 && commitTS > s.horizon }

// Exhausted reports whether Release has returned all changes that the sorter will ever keep.
func (s *Sorter[C]) Exhausted() bool { return s.horizon != 0 && s.resolved == s.horizon }

// Add adds a change.
func (s *Sorter[C]) Add(c C) {
	s.changes = append(s.changes, c)
	if item := s.Describe(&s.changes[len(s.changes)-1]); s.Drops(item.CommitTS) {
		s.changes = slices.Delete(s.changes, len(s.changes)-1, len(s.changes))
	} else {
		s.Bytes += item.Size
	}
}

// Release returns the changes up to until in the order of their transactions. until is resolved, unless
// Shrink has dropped earlier changes.
func (s *Sorter[C]) Release(resolved uint64) (ready []C, until uint64) {
	if s.Drops(resolved) {
		resolved = s.horizon
	}
	if resolved <= s.resolved {
		return nil, resolved
	}
	s.resolved = resolved
	var later []C
	for i := range s.changes {
		if item := s.Describe(&s.changes[i]); item.CommitTS > resolved {
			later = append(later, s.changes[i])
		} else {
			ready, s.Bytes = append(ready, s.changes[i]), s.Bytes-item.Size
		}
	}
	s.changes = later
	s.sort(ready)
	return ready, resolved
}

// Shrink drops the newest changes if Bytes exceeds a limit, so that about half of the limit remains in use.
// It never drops the oldest timestamp, whose changes alone may exceed the limit.
func (s *Sorter[C]) Shrink(limit int) {
	if s.Bytes <= limit {
		return
	}
	s.sort(s.changes)
	n, size := cut(s.changes, s.Describe, limit/2)
	if last := s.Describe(&s.changes[n-1]).CommitTS; size > limit && last > s.Describe(&s.changes[0]).CommitTS {
		n = sort.Search(n, func(i int) bool { return s.Describe(&s.changes[i]).CommitTS == last })
	}
	s.horizon = s.Describe(&s.changes[n-1]).CommitTS
	for i := range s.changes[n:] {
		s.Bytes -= s.Describe(&s.changes[n+i]).Size
	}
	s.changes = slices.Delete(s.changes, n, len(s.changes))
}

func (s *Sorter[C]) sort(changes []C) {
	sort.Slice(changes, func(i, j int) bool {
		a, b := s.Describe(&changes[i]), s.Describe(&changes[j])
		return cmp.Or(cmp.Compare(a.CommitTS, b.CommitTS), cmp.Compare(a.StartTS, b.StartTS), bytes.Compare(a.Key, b.Key)) < 0
	})
}

// BatchEnd returns the number of sorted changes that form the next batch, and their size.
func BatchEnd[C any](changes []C, describe func(*C) Item) (n, size int) {
	return cut(changes, describe, BatchBytes)
}

// cut returns the shortest beginning of sorted changes that has a size, or all of them. It never divides a
// timestamp: a watcher that continues after that timestamp would miss its remaining changes.
func cut[C any](changes []C, describe func(*C) Item, least int) (n, size int) {
	var last uint64
	for ; n < len(changes); n++ {
		item := describe(&changes[n])
		if n > 0 && size >= least && item.CommitTS != last {
			break
		}
		size, last = size+item.Size, item.CommitTS
	}
	return n, size
}
