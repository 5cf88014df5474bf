package pebbledb

import (
	"bytes"
	"errors"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/internal/newest"
)

type snapshot struct {
	db       *DB
	snap     *pebble.Snapshot
	deferred deferredView
	// healed is the number of ranges cut out of damaged tables before the snapshot.
	healed int64
	// replaced is the number of replacements of damaged ranges before the snapshot.
	replaced int64
	newest   newest.View
	// spare is the iterator without filters that was closed last with engine.IterOptions.Reuse, or nil. Its
	// tables are still open.
	spare atomic.Pointer[pebble.Iterator]
	// searches is added to the engine's counter by Close, because all cores share that counter.
	searches atomic.Uint64
}

// Get allocates only its result: it builds the key with the column family's byte in a pooled buffer.
func (s *snapshot) Get(cf engine.CF, key []byte) ([]byte, error) { return s.GetInto(nil, cf, key) }

// GetInto is Get with the copy at the beginning of room, if it fits (storage.GetInto).
func (s *snapshot) GetInto(room []byte, cf engine.CF, key []byte) ([]byte, error) {
	buf := s.db.getBuf()
	defer s.db.putBuf(buf)
	*buf = appendKey((*buf)[:0], cf, key)
	if s.db.defers(cf) {
		value, known, err := s.getDeferred(*buf)
		switch {
		case err != nil || known && value == nil:
			return nil, err
		case known:
			return copyInto(room, value), nil
		}
	}
	return s.getStored(room, *buf)
}

// getStored reads a key with its column family's byte from pebble.
func (s *snapshot) getStored(room, key []byte) ([]byte, error) {
	s.searches.Add(1)
	value, closer, err := s.snap.Get(key)
	healed := s.db.damage.healed.check(s.healed, key, nil)
	switch {
	case errors.Is(err, pebble.ErrNotFound):
		return nil, healed
	case err != nil:
		return nil, s.readError(err)
	case healed != nil:
		return nil, firstError(healed, closer.Close())
	}
	out := copyInto(room, value)
	if err := closer.Close(); err != nil { // also the error of a value in a damaged blob file
		return nil, s.readError(err)
	}
	return out, nil
}

// copyInto returns a copy that is not nil, at the beginning of room if it fits.
func copyInto(room, value []byte) []byte {
	if n := len(value); room != nil && n <= len(room) {
		copy(room, value)
		return room[:n:n]
	}
	out := make([]byte, len(value))
	copy(out, value)
	return out
}

func (s *snapshot) NewIterator(cf engine.CF, opts engine.IterOptions) (engine.Iterator, error) {
	// Pebble copies the bounds, so one buffer is enough for all iterators.
	buf := s.db.getBuf()
	defer s.db.putBuf(buf)
	*buf = appendKey((*buf)[:0], cf, opts.Lower)
	n := len(*buf)
	*buf = appendEnd(*buf, cf, opts.Upper)
	lower, upper := (*buf)[:n:n], (*buf)[n:]
	if bytes.Compare(lower, upper) > 0 {
		upper = lower // pebble does not accept inverted bounds
	}
	reuse := opts.Reuse && !opts.KeyByKey && opts.NewerThan == 0
	it, err := s.iterateWith(s.takeSpare(reuse), keyrange.Range{Start: lower, End: upper}, newerThan(cf, opts.NewerThan))
	if err != nil {
		return nil, err
	}
	i := &iterator{snap: s, it: it, cf: cf, keyOnly: opts.KeyOnly, keyByKey: opts.KeyByKey, reuse: reuse}
	if !opts.KeyByKey {
		both := bytes.Clone(*buf)
		i.bounds = keyrange.Range{Start: both[:n:n], End: both[n:]}
	}
	if s.db.defers(cf) {
		return s.merge(i)
	}
	return i, nil
}

// iterate returns an iterator over a span, which it copies.
func (s *snapshot) iterate(over keyrange.Range) (*pebble.Iterator, error) {
	return s.iterateWith(nil, over, nil)
}

// iterateWith is iterate with a spare iterator, which may be nil, or with filters.
func (s *snapshot) iterateWith(it *pebble.Iterator, over keyrange.Range, filters []pebble.BlockPropertyFilter,
) (_ *pebble.Iterator, err error) {
	if it != nil {
		it.SetBounds(over.Start, over.End)
		it.ResetStats()
	} else {
		it, err = s.snap.NewIterWithContext(s.db.iterating,
			&pebble.IterOptions{LowerBound: over.Start, UpperBound: over.End, PointKeyFilters: filters})
	}
	if err != nil {
		return nil, s.readError(err)
	}
	if err := s.db.damage.healed.check(s.healed, over.Start, over.End); err != nil {
		return nil, firstError(err, it.Close())
	}
	return it, nil
}

// takeSpare returns the spare iterator if there is one and the caller can reuse it, and otherwise nil.
func (s *snapshot) takeSpare(reuse bool) *pebble.Iterator {
	if !reuse {
		return nil
	}
	return s.spare.Swap(nil)
}

func (s *snapshot) Close() error {
	if n := s.searches.Load(); n > 0 {
		s.db.searches.Add(n)
	}
	var err error
	if it := s.spare.Swap(nil); it != nil {
		err = it.Close()
	}
	return firstError(err, s.snap.Close())
}

// readError converts an error that is due to damage to a CorruptionError. If a damaged range was replaced
// after the snapshot, the damage may be in the old data only, and its cause is ErrHealed: otherwise the
// caller would replace the new data again. If it is other damage, a later snapshot finds it.
func (s *snapshot) readError(err error) error {
	if err = readError(err); engine.IsCorruption(err) && s.db.damage.replaced.Load() != s.replaced {
		return &engine.CorruptionError{Cause: engine.ErrHealed}
	}
	return err
}

type iterator struct {
	snap *snapshot
	it   *pebble.Iterator
	cf   engine.CF
	seek []byte
	// limit is nil without a limit, and otherwise uses the memory of limits, which begins as short.
	limit, limits []byte
	short         [48]byte
	atLimit       bool
	// value is the present value. Each move reads it, unless keyOnly is set, so that a value that cannot be read
	// ends the iteration like a key.
	value   []byte
	keyOnly bool
	// An iterator that reads key by key ends with the prefix of its seek, and so needs no limit. Any other one
	// keeps its bounds for countDeadSteps.
	keyByKey bool
	bounds   keyrange.Range
	// reuse is set if Close may keep the iterator as the snapshot's spare one.
	reuse bool
	// err is the error of a move before the last seek.
	err error
}

func (i *iterator) moved(to pebble.IterValidityState) bool {
	ok := to == pebble.IterValid
	i.atLimit = to == pebble.IterAtLimit
	if !ok || i.keyOnly {
		return ok
	}
	var err error
	i.value, err = i.it.ValueAndErr()
	return err == nil
}

// keepError must precede each seek, at which Pebble forgets its error. A failed search looks like an absent
// key until Close returns the error, so a batch would otherwise report a damaged key as absent.
func (i *iterator) keepError() {
	if i.err == nil {
		i.err = i.it.Error()
	}
}

// SeekGE and SeekLT need no case for an empty key: Pebble moves a key outside of the bounds to the bound.
func (i *iterator) SeekGE(key []byte) bool {
	i.keepError()
	i.snap.searches.Add(1)
	i.seek = appendKey(i.seek[:0], i.cf, key)
	if i.keyByKey {
		return i.it.SeekPrefixGE(i.seek) && i.moved(pebble.IterValid)
	}
	if prefix := i.leftPrefix(); prefix != nil {
		if !i.it.NextPrefix() {
			return i.moved(pebble.IterExhausted)
		}
		if !bytes.HasPrefix(i.it.Key(), prefix) { // in an old table it may stop too early (filter.go)
			return i.moved(pebble.IterValid)
		}
	}
	return i.moved(i.it.SeekGEWithLimit(i.seek, i.limit))
}

// leftPrefix returns the prefix of the present commit record if the seek only skips the older records of its
// key, as a forward scan does. NextPrefix does that faster, because it moves only the levels that have this
// key. But it accepts no limit, and no bound among the records of a key.
func (i *iterator) leftPrefix() []byte {
	const afterRecords = "\xff\xff\xff\xff\xff\xff\xff\xff\x00" // the least suffix above the timestamp 0
	prefix, leaves := bytes.CutSuffix(i.seek, []byte(afterRecords))
	if !leaves || i.limit != nil || !i.it.Valid() || recordPrefixLen(prefix) != len(prefix) || hasSuffix(i.bounds.End) {
		return nil
	}
	if key := i.it.Key(); !bytes.HasPrefix(key, prefix) || len(key) != len(i.seek)-1 {
		return nil
	}
	return prefix
}

func (i *iterator) SeekLT(key []byte) bool {
	i.keepError()
	i.snap.searches.Add(1)
	i.seek = appendEnd(i.seek[:0], i.cf, key)
	return i.moved(i.it.SeekLTWithLimit(i.seek, i.limit))
}

func (i *iterator) Next() bool { return i.moved(i.it.NextWithLimit(i.limit)) }
func (i *iterator) Prev() bool { return i.moved(i.it.PrevWithLimit(i.limit)) }

func (i *iterator) SetLimit(limit []byte) {
	if len(limit) == 0 || i.keyByKey {
		i.limit = nil
		return
	}
	if i.limits == nil {
		i.limits = i.short[:0]
	}
	i.limits = appendKey(i.limits[:0], i.cf, limit)
	i.limit = i.limits
}

func (i *iterator) AtLimit() bool { return i.atLimit }

// Work returns the seeks and steps that Pebble has made for this iterator, also over deleted keys. Unlike a
// duration, these numbers are the same on every machine, so tests can limit them.
func (i *iterator) Work() (seeks, steps int) {
	const inner = pebble.InternalIterCall
	s := i.it.Stats()
	return s.ForwardSeekCount[inner] + s.ReverseSeekCount[inner], s.ForwardStepCount[inner] + s.ReverseStepCount[inner]
}

func (i *iterator) Key() []byte   { return i.it.Key()[1:] }
func (i *iterator) Value() []byte { return i.value }

func (i *iterator) ValueLen() int {
	if !i.keyOnly {
		return len(i.value)
	}
	value := i.it.LazyValue()
	return value.Len()
}

func (i *iterator) Err() error {
	i.keepError()
	return i.snap.readError(i.err)
}

func (i *iterator) Close() error {
	if !i.keyByKey {
		i.countDeadSteps()
	}
	i.keepError()
	if i.reuse && i.err == nil && i.snap.spare.CompareAndSwap(nil, i.it) {
		return nil
	}
	return i.snap.readError(firstError(i.err, i.it.Close()))
}
