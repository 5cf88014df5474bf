package pebbledb

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/internal/newest"
)

// This file connects the engine to its cache of newest changes (package newest). T38: every write that may
// change the column family write passes through announce.

// NewestChanges implements newest.Snapshot.
func (s *snapshot) NewestChanges() newest.View { return s.newest }

// announce reports a write to the cache before Pebble performs it. The caller calls end after the write. If
// the write has poisoned the engine, snapshots may lack it. Then end does nothing, so the cache never trusts
// the write's changes.
func (d *DB) announce(describe func(newest.Write)) (end func()) {
	if d.newest == nil {
		return func() {}
	}
	w := d.newest.Begin(describe)
	return func() {
		if d.fault.err() == nil {
			w.End()
		}
	}
}

// describe reports the batch's changes of commit records.
func (b *batch) describe(w newest.Write) {
	for r := b.b.Reader(); ; {
		kind, key, value, ok, _ := r.Next() // this process has encoded the batch
		switch {
		case !ok:
			return
		case engine.CF(key[0]) != engine.Write:
		case kind == pebble.InternalKeyKindSet:
			w.Put(key[1:], value)
		case kind == pebble.InternalKeyKindDelete:
			w.Delete(key[1:])
		default: // the value of a range's deletion is its end
			w.Replace(keyrange.Range{Start: key[1:], End: value[1:]})
		}
	}
}

// describe reports the range of commit records that an ingestion replaces.
func (s *staged) describe(w newest.Write) {
	if r, ok := s.replace[engine.Write]; ok {
		w.Replace(keyrange.Range(r))
	}
}

// describeAny is for a write whose keys are unknown.
func describeAny(w newest.Write) { w.Replace(keyrange.Range{}) }

// readRecords is a newest.Reader.
func (d *DB) readRecords(r keyrange.Range, use func(newest.Records)) error {
	snap := d.NewSnapshot()
	it, err := snap.NewIterator(engine.Write, engine.IterOptions{Lower: r.Start, Upper: r.End})
	if err == nil {
		use(it)
		err = it.Close()
	}
	return firstError(err, snap.Close())
}
