package pebbledb

import (
	"context"
	"hash/maphash"
	"sync/atomic"

	"github.com/shoal-kv/shoal/kv/engine"
)

// lockFilter is a Bloom filter of the locks in Pebble. A deferred deletion of any other lock needs no
// tombstone, and a read of it needs no search. A nil filter may have every lock.
type lockFilter [filterBits / 64]atomic.Uint64

const filterBits = 1 << 20

var filterSeed = maphash.MakeSeed()

func (f *lockFilter) bit(key []byte) (word *atomic.Uint64, mask uint64) {
	n := maphash.Bytes(filterSeed, key) % filterBits
	return &f[n/64], 1 << (n % 64)
}

func (f *lockFilter) add(key []byte) {
	if f != nil {
		word, mask := f.bit(key)
		word.Or(mask)
	}
}

// mayHave reports whether Pebble may have a key, which begins with its column family's byte.
func (f *lockFilter) mayHave(key []byte) bool {
	if f == nil || engine.CF(key[0]) != engine.Lock {
		return true
	}
	word, mask := f.bit(key)
	return word.Load()&mask != 0
}

// lockSurvey keeps a filter that has all locks in Pebble. Deleted locks stay in a filter, so a survey of
// Pebble's locks replaces it from time to time.
type lockSurvey struct {
	// stored is the filter in use, and next the one that a survey is filling. Both may be nil.
	stored, next *lockFilter
	// untracked is the number of writes in progress that add locks without a write-back.
	untracked int
	// found is the number of locks in the last survey. written counts the locks and deletions that were written
	// back since, so that a survey is due only when it costs less than they did.
	found, written int
}

func (s *lockSurvey) due() bool {
	const least = filterBits / 64
	return s.untracked == 0 && (s.written >= s.found+least || s.stored == nil && s.written >= s.found)
}

// note is called for each change before it is written back.
func (s *lockSurvey) note(c *change) {
	if engine.CF(c.key[0]) != engine.Lock {
		return
	}
	if s.written++; c.value != nil {
		s.stored.add(c.key)
		s.next.add(c.key)
	}
}

// addsLocks precedes a write that may add locks without a write-back. The caller calls end after it.
func (d *DB) addsLocks() (end func()) {
	f := d.deferred
	if f == nil {
		return func() {}
	}
	count := func(n int) {
		f.writer.Lock()
		defer f.writer.Unlock()
		f.survey.stored, f.survey.next = nil, nil
		f.survey.untracked += n
		f.show(func(v *deferredView) { v.stored = nil })
	}
	count(1)
	return func() { count(-1) }
}

// surveyLocks replaces the filter if that is due. It never waits for a write-back, which may be waiting for a
// compaction that only the reclaimer can allow.
func (d *DB) surveyLocks(ctx context.Context) {
	f := d.deferred
	if f == nil {
		return
	}
	if !f.writer.TryLock() {
		d.reclaim.soon()
		return
	}
	if !f.survey.due() {
		f.writer.Unlock()
		return
	}
	next := new(lockFilter)
	f.survey.next = next
	f.writer.Unlock()

	found, snap := 0, d.newSnapshot()
	it, err := snap.iterate(storedRange(engine.Lock, nil, nil))
	if err == nil {
		for ok := it.First(); ok && ctx.Err() == nil; ok = it.Next() {
			next.add(it.Key())
			found++
		}
		err = firstError(ctx.Err(), it.Close())
	}
	err = firstError(err, snap.Close()) // readers report damage, and a later survey tries again

	if !f.writer.TryLock() {
		d.reclaim.soon()
		return
	}
	defer f.writer.Unlock()
	if f.survey.found, f.survey.written = found, 0; err == nil && f.survey.next == next {
		f.survey.stored = next
		f.show(func(v *deferredView) { v.stored = next })
	}
	f.survey.next = nil
}
