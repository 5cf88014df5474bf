package txn

import (
	"bytes"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/internal/newest"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
)

// This file has the part of a scan that the cache of newest changes serves. A key that may be locked, or that
// has changed after the scan's version, is read from the snapshot like that of a get.

// cache returns the cache, or an empty one if the scan must examine each key's locks and records itself.
func (s *scanning) cache() newest.View {
	if s.searchesLocks || s.context.GetIsolationLevel() == kvrpcpb.IsolationLevel_RCCheckTS {
		return newest.View{}
	}
	return newest.Of(s.snap)
}

// readCache reads up to the first key that the cache lacks.
func (s *scanning) readCache(cache *newest.View) (*kvrpcpb.KeyError, error) {
	run, ok := cache.First(s.rest, s.req.Reverse)
	if !ok {
		return nil, nil
	}
	s.Reader = mvcc.NewReader(s.snap)
	whole := s.rest
	err := s.readRun(&run)
	for err == nil && !s.ended && !s.answer.full {
		run, ok = cache.First(s.rest, s.req.Reverse)
		if !ok {
			break
		}
		err = s.readRun(&run)
	}
	if cache.Count != nil {
		cache.Count(s.passed(whole), s.visited, s.answer.size())
	}
	return splitError(err, s.Close())
}

// readRun reads a run, and the keys in its range that may be locked.
func (s *scanning) readRun(run *newest.Run) (err error) {
	saved := 0
	for i := 0; err == nil && !s.answer.full; {
		var c *newest.Change
		known := false
		if i < run.Len() {
			c, known = run.At(i)
		}
		locked := s.takeLocked(run, c)
		if locked == nil && c == nil {
			s.rest, s.ended = s.rest.Skip(run.Range, s.req.Reverse)
			break
		}
		if locked == nil || c != nil && bytes.Equal(locked, c.Key) {
			i++
		}
		err = s.step()
		switch {
		case err != nil:
		case locked != nil:
			err = s.readLocked(locked)
		case !known || c.CommitTS > s.version:
			err = s.readKey(c.Key, nil)
		case !s.skips(c.Key):
			saved++
			err = s.addChange(c)
		}
	}
	run.Used(saved)
	return err
}

// takeLocked removes and returns the next key that may be locked, if the scan reaches that key no later than
// the change next. After the run's last change, next is nil, and the key must lie in the run's range.
// Otherwise takeLocked returns nil.
func (s *scanning) takeLocked(run *newest.Run, next *newest.Change) []byte {
	n := len(s.mayBeLocked)
	if n == 0 {
		return nil
	}
	key, others, later := s.mayBeLocked[0], s.mayBeLocked[1:], 1
	if s.req.Reverse {
		key, others, later = s.mayBeLocked[n-1], s.mayBeLocked[:n-1], -1
	}
	if next == nil && !run.Contains(key) || next != nil && bytes.Compare(key, next.Key) == later {
		return nil
	}
	s.mayBeLocked = others
	return key
}

func (s *scanning) readLocked(key []byte) error {
	l, err := s.Lock(key)
	if err != nil {
		return err
	}
	return s.readKey(key, l)
}

// passed returns the part of a range that the scan has read so far.
func (s *scanning) passed(r keyrange.Range) keyrange.Range {
	last := s.answer.lastKey()
	switch {
	case s.ended:
	case s.req.Reverse && last != nil:
		r.Start = keys.EncodeBytes(nil, last)
	case s.req.Reverse:
		r.Start = s.rest.End
	case last != nil:
		r.End = keys.EncodeBytes(nil, last)
	default:
		r.End = s.rest.Start
	}
	return r
}

// reportMiss reports to the cache where the scan has read the snapshot.
func (s *scanning) reportMiss(cache *newest.View) {
	least := s.rest.Start
	if s.req.Reverse && s.answer.full {
		least = keys.EncodeBytes(nil, s.answer.lastKey())
	}
	cache.Missed(keyrange.Range{Start: least, End: s.rest.End})
}
