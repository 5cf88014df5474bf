package pebbledb

import (
	"bytes"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
)

// Tables have properties, but pebble knows nothing about a range of a memtable. A memtable can hold the
// deletes of several regions for hours, so the tables alone would make an empty region seem full. Therefore
// batches sample their writes, and the engine keeps the samples until the writes are flushed.

// A sample represents sampledWrites writes, or sampledBytes if they are large. The number is prime, so that
// writes that rotate among ranges are not all attributed to the same one.
const (
	sampledWrites = 61
	sampledBytes  = 64 << 10
)

// sample attributes the writes since the previous sample to the key of the last one.
type sample struct {
	key, end []byte // with the column family's byte; only a range delete has an end
	writes   engine.Stored
	seq      pebble.SeqNum // of its batch
}

// sampler takes the samples of a batch.
type sampler struct {
	samples []sample
	// pending has the writes since the last sample. It survives a Reset, or small batches would have no samples.
	pending [engine.NumCFs]engine.Stored
}

func (s *sampler) add(cf engine.CF, key []byte, write engine.Stored) {
	p := &s.pending[cf]
	if *p = plus(*p, write); p.Pairs+p.Deletes >= sampledWrites || p.Bytes >= sampledBytes {
		s.samples = append(s.samples, sample{key: appendKey(nil, cf, key), writes: *p})
		*p = engine.Stored{}
	}
}

func (s *sampler) addRangeDelete(cf engine.CF, start, end []byte) {
	s.samples = append(s.samples, sample{
		key: appendKey(nil, cf, start), end: appendEnd(nil, cf, end), writes: engine.Stored{RangeDeletes: true},
	})
}

// unflushed has the samples of the writes that are only in memtables.
type unflushed struct {
	mu      sync.Mutex
	samples []sample
	flushed pebble.SeqNum // the last write that is in a table
}

// add records the samples of a committed batch, unless a flush was faster.
func (u *unflushed) add(samples []sample, seq pebble.SeqNum) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if seq <= u.flushed {
		return
	}
	for _, s := range samples {
		s.seq = seq
		u.samples = append(u.samples, s)
	}
}

// drop removes the samples of the writes that a flush has moved to tables.
func (u *unflushed) drop(info *pebble.FlushInfo) {
	if info.Err != nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range info.Output {
		u.flushed = max(u.flushed, info.Output[i].LargestSeqNum)
	}
	u.samples = slices.DeleteFunc(u.samples, func(s sample) bool { return s.seq <= u.flushed })
}

// stored adds up the samples in [lower, upper).
func (u *unflushed) stored(lower, upper []byte) (sum engine.Stored) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range u.samples {
		s := &u.samples[i]
		if bytes.Compare(s.key, upper) < 0 && (bytes.Compare(s.key, lower) >= 0 || bytes.Compare(s.end, lower) > 0) {
			sum = plus(sum, s.writes)
		}
	}
	return sum
}

// deletedRanges returns the range deletes.
func (u *unflushed) deletedRanges() (ranges []deletion) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range u.samples {
		if s := &u.samples[i]; bytes.Compare(s.key, s.end) < 0 {
			ranges = append(ranges, deletion{Range: keyrange.Range{Start: s.key, End: s.end}})
		}
	}
	return ranges
}
