package mvcc

import (
	"bytes"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
)

// Scanner visits the keys of a range that have a commit record or a lock, in ascending or descending order.
// Between two calls of Next, only the records of the present key may be read.
//
// The obvious merge keeps both iterators at their next keys. But nearly all locks are deleted, so the search
// for the next lock would step over the tombstones of the whole region, although the scan may want ten keys.
// A Scanner therefore searches for locks only up to the next key with a record.
type Scanner struct {
	Reader
	// locks has no iterator if locks are not visited.
	locks walk
	// backward is nil for a forward scan.
	backward *backward
	key      []byte
}

// NewScanner returns a scanner of a range, whose bounds are memcomparable keys without a timestamp. Without
// locks it visits only keys with commit records.
func NewScanner(snap storage.Snapshot, opts engine.IterOptions, reverse, locks bool) (s *Scanner, err error) {
	s = &Scanner{Reader: Reader{snap: snap, scans: !reverse}, locks: walk{reverse: reverse}}
	if s.iterator, err = snap.NewIterator(engine.Write, opts); err != nil {
		return nil, errors.Annotate(err, "reading commit records")
	}
	s.records = s.iterator
	if reverse {
		s.backward = &backward{walk: walk{Iterator: s.iterator, reverse: true}}
	}
	if locks {
		if s.locks.Iterator, err = snap.NewIterator(engine.Lock, opts); err != nil {
			_ = s.iterator.Close()
			return nil, errors.Annotate(err, "reading locks")
		}
	}
	return s, nil
}

// Close releases the scanner. Like Reader.Close it returns the error that ended a search early, if any.
func (s *Scanner) Close() error {
	err := s.Reader.Close()
	if s.locks.Iterator != nil {
		if lockErr := s.locks.Close(); err == nil {
			err = errors.Annotate(lockErr, "reading locks")
		}
		s.locks.Iterator = nil
	}
	return err
}

// Next moves to the next key, and returns it with its lock, which may be nil. After the last key, it returns
// a nil key. The key is valid until the next call.
func (s *Scanner) Next() (key []byte, l *keys.Lock, err error) {
	if key, err = s.nextRecorded(); err != nil {
		return nil, nil, err
	}
	locked := s.findLock(key)
	if locked {
		lock, err := keys.DecodeLock(bytes.Clone(s.locks.Value()))
		if err != nil {
			return nil, nil, err
		}
		key, l = s.locks.Key(), &lock
		s.locks.pass()
	}
	if key == nil {
		return nil, nil, nil
	}
	s.key = append(s.key[:0], key...)
	if s.backward != nil {
		s.records = s.backward.recordsOf(s.key)
	}
	s.first = s.backward == nil
	return s.key, l, nil
}

// nextRecorded moves past the records of the present key, and returns the next key with a record, or nil.
func (s *Scanner) nextRecorded() ([]byte, error) {
	switch {
	case s.backward != nil:
		s.valid = s.backward.reach(nil)
	case s.key == nil:
		s.valid = s.iterator.SeekGE(nil)
	default:
		s.skipRecords()
	}
	if !s.valid {
		return nil, nil
	}
	key, _, err := keys.SplitVersion(s.iterator.Key())
	return key, err
}

// skipRecords moves a forward scan past the records of the present key.
func (s *Scanner) skipRecords() {
	for range jumpAfter {
		if !s.valid || !bytes.HasPrefix(s.iterator.Key(), s.key) {
			return
		}
		s.valid = s.iterator.Next()
	}
	s.valid = s.iterator.SeekGE(s.after(s.key))
}

// findLock moves to the next lock, and reports whether it is on the key recorded or before it. If recorded is
// nil, any lock counts.
func (s *Scanner) findLock(recorded []byte) bool {
	switch {
	case s.locks.Iterator == nil || s.locks.state == ended:
		return false
	case recorded == nil:
		return s.locks.reach(nil)
	case s.backward != nil:
		return s.locks.reach(recorded) && bytes.Compare(s.locks.Key(), recorded) >= 0
	}
	return s.locks.reach(s.after(recorded)) && bytes.Compare(s.locks.Key(), recorded) <= 0
}
