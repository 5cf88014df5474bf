package pebbledb

import (
	"bytes"
	"iter"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shoal-kv/shoal/kv/engine"
)

// batch writes directly to pebble's pooled encoding of a batch. A key is copied once, after its column
// family's byte.
type batch struct {
	db        *DB
	b         *pebble.Batch
	ranges    int // the number of range deletes
	committed bool
	sampler   sampler
	deletes   [engine.NumCFs]uint32 // the number of deleted keys
	// deferrable has the writes that are not in b, because the commit may defer them.
	deferrable changeList
	// locks is set if b adds locks.
	locks bool
}

var _ engine.Repeatable = (*batch)(nil)

func (b *batch) Put(cf engine.CF, key, value []byte) {
	if b.db.defers(cf) {
		b.deferrable.put(cf, key, value)
	} else {
		b.put(cf, key, value)
	}
}

func (b *batch) Delete(cf engine.CF, key []byte) {
	if b.db.defers(cf) {
		b.deferrable.delete(cf, key)
	} else {
		b.delete(cf, key)
	}
}

// deferNothing moves the deferrable writes to pebble's batch.
func (b *batch) deferNothing() {
	for _, c := range b.deferrable.sorted() {
		b.add(c)
		b.locks = b.locks || c.value != nil && engine.CF(c.key[0]) == engine.Lock
	}
	b.deferrable.reset()
}

func (b *batch) add(c *change) {
	if cf := engine.CF(c.key[0]); c.value == nil {
		b.delete(cf, c.key[1:])
	} else {
		b.put(cf, c.key[1:], c.value)
	}
}

func (b *batch) put(cf engine.CF, key, value []byte) {
	op := b.b.SetDeferred(1+len(key), len(value))
	op.Key[0] = byte(cf)
	copy(op.Key[1:], key)
	copy(op.Value, value)
	must(op.Finish())
	b.sampler.add(cf, key, engine.Stored{Pairs: 1, Bytes: uint64(len(key) + len(value))})
}

func (b *batch) delete(cf engine.CF, key []byte) {
	op := b.b.DeleteDeferred(1 + len(key))
	op.Key[0] = byte(cf)
	copy(op.Key[1:], key)
	must(op.Finish())
	b.sampler.add(cf, key, engine.Stored{Deletes: 1})
	b.deletes[cf]++
}

func (b *batch) DeleteRange(cf engine.CF, start, end []byte) {
	b.deferNothing()
	b.ranges++
	b.sampler.addRangeDelete(cf, start, end)
	if len(end) == 0 { // up to the first key of the next column family
		op := b.b.DeleteRangeDeferred(1+len(start), 1)
		op.Key[0], op.Value[0] = byte(cf), byte(cf)+1
		copy(op.Key[1:], start)
		must(op.Finish())
		return
	}
	if bytes.Compare(start, end) >= 0 {
		return // pebble does not accept empty or inverted tombstones
	}
	op := b.b.DeleteRangeDeferred(1+len(start), 1+len(end))
	op.Key[0], op.Value[0] = byte(cf), byte(cf)
	copy(op.Key[1:], start)
	copy(op.Value[1:], end)
	must(op.Finish())
}

// must panics on an error that pebble returns only for indexed batches, which this package does not use.
func must(err error) {
	if err != nil {
		panic("pebbledb: " + err.Error())
	}
}

func (b *batch) Size() int {
	if b.b.Empty() {
		return b.deferrable.size()
	}
	return b.b.Len() + b.deferrable.size()
}

func (b *batch) Commit(sync bool) error {
	if err := b.begin(); err != nil {
		return err
	}
	b.deferNothing()
	if b.b.Empty() {
		if sync {
			return b.db.Sync() // pebble ignores an empty batch, but the sync must cover earlier commits
		}
		return nil
	}
	if err := b.db.writeBack(); err != nil {
		return err
	}
	if b.locks {
		defer b.db.addsLocks()()
	}
	return b.commit(sync)
}

// CommitRepeatable implements engine.Repeatable. The set of deferred changes cannot delete a range.
func (b *batch) CommitRepeatable(notes iter.Seq2[[]byte, []byte]) error {
	if b.db.deferred == nil || b.ranges > 0 {
		return b.Commit(false)
	}
	if err := b.begin(); err != nil {
		return err
	}
	if !b.b.Empty() {
		for key, value := range notes {
			b.put(engine.Local, key, value)
		}
	}
	return b.db.deferred.commitRepeatable(b, b.deferrable.sorted())
}

// begin returns an error if the batch cannot be committed.
func (b *batch) begin() error {
	if b.committed {
		return engine.ErrCommitted
	}
	err := b.db.usable()
	b.committed = err == nil
	return err
}

// commit commits pebble's batch, which is not empty.
func (b *batch) commit(sync bool) error {
	b.db.writes.Add(uint64(b.b.Count()))
	end := b.db.announce(b.describe)
	if err := b.b.Commit(b.db.writeOptions(sync)); err != nil {
		b.db.fault.fail(err)
	}
	end()
	if keys := b.deletes[engine.Default]; keys > 0 {
		b.db.reclaim.sample.addBatch(b.b, keys)
	}
	if len(b.sampler.samples) > 0 {
		b.db.unflushed.add(b.sampler.samples, b.b.SeqNum())
	}
	if b.ranges > 0 {
		b.db.pin.drop()
		b.db.countRangeDeletes(b.ranges)
		b.db.reclaim.soon()
	}
	for cf, keys := range b.deletes {
		if keys > 0 {
			b.db.reclaim.deletes[cf].Add(uint64(keys))
			b.db.reclaim.soon()
		}
	}
	return b.db.fault.err()
}

func (b *batch) Reset() {
	b.b.Reset()
	b.deferrable.reset()
	b.ranges, b.committed, b.locks, b.deletes = 0, false, false, [engine.NumCFs]uint32{}
	b.sampler.samples = b.sampler.samples[:0]
}

func (b *batch) Close() error { return b.b.Close() }
