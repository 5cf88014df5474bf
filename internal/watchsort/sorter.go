// Package watchsort puts the changes of a watcher into the order of their commits. Package watch and the
// gateway use it.
package watchsort

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/spill"
)

// Change has the fields of watch.Change. Only raw keys have Expires, and they are never sorted.
type Change struct {
	Key, Value, Old   []byte
	Deleted           bool
	StartTS, CommitTS uint64
	Expires           time.Time
}

// Size returns the approximate memory of a change.
func (c *Change) Size() int { return len(c.Key) + len(c.Value) + len(c.Old) + 128 }

// ErrLimit means that the changes need more than Sorter.Memory.
var ErrLimit = errors.NewNoStackError("the changes that wait to be sorted exceed the memory")

var errNoRoom = errors.NewNoStackError("it is missing, too full, or not on a disk")

// Sorter holds changes back until the resolved timestamp has reached them. The caller must close it.
//
// Stores send past changes in the order of their keys, so a watcher that is far behind receives its whole
// backlog before it can return the oldest change. A consumer must not lose its place because that backlog
// exceeds its memory, so it sorts the backlog in temporary files. If these have no room, it keeps only the
// oldest changes, and requests the others again afterwards. That alone would take quadratic time.
type Sorter struct {
	// Memory limits Bytes. With Backlog, it limits only the size of one commit.
	Memory  int
	Backlog bool
	// Warn learns why the backlog does not go to a file. It may be nil.
	Warn func(text string)
	// Bytes is the size of the changes that wait in memory.
	Bytes int

	// later are the changes above resolved. ready are the others, in order; they wait for those in the files.
	later, ready []Change
	files        spill.Runs
	// Release has returned all changes up to released. horizon is 0, or the newest timestamp whose changes are
	// kept.
	resolved, released, horizon uint64
}

// maxFiles limits the open files of a sorter.
const maxFiles = 512

// Drops reports whether Add ignores the changes of a timestamp.
func (s *Sorter) Drops(commitTS uint64) bool { return s.horizon != 0 && commitTS > s.horizon }

// Exhausted reports whether Release has returned all changes that the sorter will ever keep.
func (s *Sorter) Exhausted() bool { return s.horizon != 0 && s.released == s.horizon }

// HasMore reports whether Release would return more without a later resolved timestamp.
func (s *Sorter) HasMore() bool { return s.released < s.resolved }

// Add adds a change.
func (s *Sorter) Add(c Change) {
	if !s.Drops(c.CommitTS) {
		s.later, s.Bytes = append(s.later, c), s.Bytes+c.Size()
	}
}

// Release returns the changes up to until in the order of their transactions. until is below resolved while
// the files have more than fits into one result, and after changes were dropped. The results are also valid
// with an error, after which only Close may be called.
func (s *Sorter) Release(resolved uint64) (changes []Change, until uint64, err error) {
	if s.Drops(resolved) {
		resolved = s.horizon
	}
	if resolved > s.resolved {
		s.resolve(resolved)
	}
	if s.files.Len() > 0 {
		changes, err = s.merge()
	} else {
		changes, s.ready, s.released = s.ready, nil, s.resolved
		s.Bytes -= sizeOf(changes)
	}
	if s.Bytes > s.Memory && s.Backlog && err == nil {
		s.shrink()
	}
	if s.Bytes > s.Memory {
		err = cmp.Or(err, ErrLimit)
	}
	return changes, s.released, err
}

// Close deletes the changes that wait.
func (s *Sorter) Close() {
	s.files.Close()
	s.later, s.ready, s.Bytes = nil, nil, 0
}

func (s *Sorter) resolve(ts uint64) {
	var later []Change
	before := len(s.ready)
	for _, c := range s.later {
		if c.CommitTS > ts {
			later = append(later, c)
		} else {
			s.ready = append(s.ready, c)
		}
	}
	s.later, s.resolved = later, ts
	sort(s.ready[before:])
}

// merge returns the oldest commits of the files and of ready, about a sixteenth of the memory.
func (s *Sorter) merge() (changes []Change, _ error) {
	for size := 0; size <= s.Memory/16; {
		ts := s.oldestInFiles()
		if len(s.ready) > 0 {
			ts = min(ts, s.ready[0].CommitTS)
		}
		if ts > s.resolved {
			s.released = s.resolved
			break
		}
		commit, err := s.takeCommit(ts)
		if err != nil {
			return changes, err
		}
		changes, size, s.released = append(changes, commit...), size+sizeOf(commit), ts
	}
	return changes, nil
}

func (s *Sorter) oldestInFiles() uint64 {
	if key := s.files.Min(); key != nil {
		return binary.BigEndian.Uint64(key)
	}
	return s.resolved + 1
}

// takeCommit removes the changes of the oldest timestamp.
func (s *Sorter) takeCommit(ts uint64) (commit []Change, _ error) {
	for len(s.ready) > 0 && s.ready[0].CommitTS == ts {
		commit = append(commit, s.ready[0])
		s.ready[0], s.ready = Change{}, s.ready[1:]
	}
	size := sizeOf(commit)
	for s.Bytes -= size; s.oldestInFiles() == ts; {
		record, err := s.files.Pop()
		if err != nil {
			return nil, err
		}
		c := decode(ts, record)
		if commit, size = append(commit, c), size+c.Size(); size > s.Memory {
			return nil, ErrLimit
		}
	}
	sort(commit)
	return commit, nil
}

// shrink moves all changes to a file. If that fails, it drops the newest ones, so that about half of the
// memory remains in use. It never drops the oldest timestamp, whose changes alone may exceed the memory.
func (s *Sorter) shrink() {
	sort(s.later)
	all, ready := s.later, len(s.ready)
	if ready > 0 {
		all = append(s.ready, all...)
	}
	err := errNoRoom
	if s.files.Len() < maxFiles && spill.HasRoom(s.Bytes) {
		err = s.files.Add(records(all))
	}
	if err == nil {
		s.later, s.ready, s.Bytes = nil, nil, 0
		return
	}
	if s.Warn != nil && s.horizon == 0 {
		s.Warn("a consumer reads its backlog several times, because TMPDIR cannot hold it: " + err.Error())
	}
	n := 0
	for s.Bytes = 0; n < len(all) && s.Bytes <= s.Memory/2; {
		end := n + 1
		for end < len(all) && all[end].CommitTS == all[n].CommitTS {
			end++
		}
		size := sizeOf(all[n:end])
		if n > 0 && s.Bytes+size > s.Memory {
			break
		}
		n, s.Bytes = end, s.Bytes+size
	}
	clear(all[n:])
	s.horizon, ready = all[n-1].CommitTS, min(ready, n)
	s.ready, s.later, s.resolved = all[:ready:ready], all[ready:n], min(s.resolved, s.horizon)
}

func sizeOf(changes []Change) (size int) {
	for i := range changes {
		size += changes[i].Size()
	}
	return size
}

func sort(changes []Change) {
	slices.SortFunc(changes, func(a, b Change) int {
		if a.CommitTS != b.CommitTS {
			return cmp.Compare(a.CommitTS, b.CommitTS)
		}
		return cmp.Or(cmp.Compare(a.StartTS, b.StartTS), bytes.Compare(a.Key, b.Key))
	})
}
