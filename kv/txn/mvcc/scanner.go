package mvcc

import (
	"bytes"
	"slices"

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
	// mayBeLocked replaces that iterator after OnlyLocksOn. It has the keys that the scan has not passed yet.
	mayBeLocked [][]byte
	// backward is nil for a forward scan.
	backward *backward
	key      []byte
	// seeks is the number of further keys whose records a forward scan passes with a seek instead of steps.
	seeks int
	// few is the memory of the present key's first records.
	few [2]Record
}

// A step to the next key is cheaper than a seek if a key has one record. But steps are wasted on a key with
// many records, and a single step crosses all records that gc has deleted since the last compaction. So a
// scan seeks after each of its first seekFor keys, which are all that a short scan reads. Then it tries
// steps, and seeks again for as many keys if the steps do not reach the next key.
const seekFor = 16

// NewScanner returns a scanner of a range, whose bounds are memcomparable keys without a timestamp. Without
// locks it visits only keys with commit records.
func NewScanner(snap storage.Snapshot, opts engine.IterOptions, reverse, locks bool) (s *Scanner, err error) {
	s = &Scanner{Reader: Reader{snap: snap, scans: !reverse}, locks: walk{reverse: reverse}, seeks: seekFor}
	s.target = s.short[:0]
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

// OnlyLocksOn makes a scanner without locks visit the locks of some keys, which are in ascending order and in
// its range. The scanner may change the slice.
func (s *Scanner) OnlyLocksOn(sorted [][]byte) {
	if s.mayBeLocked = sorted; s.backward != nil {
		slices.Reverse(sorted)
	}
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
	locked, stored, err := s.nextLock(key)
	if err != nil {
		return nil, nil, err
	}
	if locked != nil {
		lock, err := keys.DecodeLock(stored)
		if err != nil {
			return nil, nil, err
		}
		key, l = locked, &lock
	}
	if key == nil {
		return nil, nil, nil
	}
	s.key = append(s.key[:0], key...)
	if s.backward != nil {
		s.records = s.backward.recordsOf(s.key)
	}
	s.first = s.backward == nil
	if len(s.spare) < len(s.few) {
		s.spare = s.few[:]
	}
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
	for steps := 0; s.valid && bytes.HasPrefix(s.iterator.Key(), s.key); steps++ {
		if steps == jumpAfter {
			s.seeks = seekFor
		}
		if s.seeks > 0 {
			s.seeks--
			s.valid = s.iterator.SeekGE(s.after(s.key))
			return
		}
		s.valid = s.iterator.Next()
	}
}

// nextLock passes the next lock if it is on the key recorded or before it, and returns its key and a copy of
// its value. Otherwise it returns nil. If recorded is nil, any lock counts.
func (s *Scanner) nextLock(recorded []byte) (key, stored []byte, err error) {
	if s.findLock(recorded) {
		s.locks.pass()
		return s.locks.Key(), bytes.Clone(s.locks.Value()), nil
	}
	for len(s.mayBeLocked) > 0 && s.reaches(s.mayBeLocked[0], recorded) {
		key, s.mayBeLocked = s.mayBeLocked[0], s.mayBeLocked[1:]
		if stored, err = s.snap.Get(engine.Lock, key); stored != nil || err != nil {
			return key, stored, errors.Annotate(err, "reading a lock")
		}
	}
	return nil, nil, nil
}

// reaches reports whether the scan meets a key no later than the key recorded, which is nil at the end.
func (s *Scanner) reaches(key, recorded []byte) bool {
	order := bytes.Compare(key, recorded)
	return recorded == nil || order == 0 || order > 0 == (s.backward != nil)
}

// findLock moves the iterator of locks to the next lock, and reports whether the scan reaches it.
func (s *Scanner) findLock(recorded []byte) bool {
	switch {
	case s.locks.Iterator == nil || s.locks.state == ended:
		return false
	case recorded == nil:
		return s.locks.reach(nil)
	case s.backward != nil:
		return s.locks.reach(recorded) && s.reaches(s.locks.Key(), recorded)
	}
	return s.locks.reach(s.after(recorded)) && s.reaches(s.locks.Key(), recorded)
}
