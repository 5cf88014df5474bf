package memdb

import (
	"maps"
	"slices"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Crash simulates a crash of the machine. It returns the engine in the state after the restart, and poisons
// this one. Of the n batches that were committed since the last sync, the oldest keep(n) survive; keep must
// return a number in 0..n. If the last of these defer writes, a second call chooses how many keep those.
func (d *DB) Crash(keep func(n int) int) *DB {
	d.mu.Lock()
	defer d.mu.Unlock()
	content := d.durable.clone()
	kept := d.unsynced[:keep(len(d.unsynced))]
	whole := len(kept)
	for whole > 0 && kept[whole-1].defers {
		whole--
	}
	if whole < len(kept) {
		whole += keep(len(kept) - whole)
	}
	for i, c := range kept {
		if i >= whole {
			c.ops = slices.DeleteFunc(slices.Clone(c.ops), isDeferred)
		}
		content.apply(c.ops)
	}
	_ = d.poison(ErrCrashed)
	next := newDB(content, d.checkpoints, d.tables)
	next.Defers = d.Defers
	return next
}

// Durable returns a key's value that survives any crash, or nil if there is none. The caller must not change
// it.
func (d *DB) Durable(cf engine.CF, key []byte) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, _ := d.durable[cf].Get(pair{key: key})
	return p.value
}

// Reopen closes the engine if it is open, and returns it in the state after opening it again.
func (d *DB) Reopen() *DB {
	_ = d.Close()
	return d.Crash(func(n int) int { return n })
}

// FailWrites makes the next write fail with err and poison the engine. No part of that write survives a
// crash.
func (d *DB) FailWrites(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failWrite = err
}

// FailSyncs makes the next sync fail with err and poison the engine. The batch of that sync may or may not
// survive a crash.
func (d *DB) FailSyncs(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failSync = err
}

// Failed reports whether the engine is poisoned.
func (d *DB) Failed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.poisoned != nil
}

// Copy returns an independent engine with all data, as a copy of a stopped engine's directory has it. Unlike
// a checkpoint, it includes the finished tables.
func (d *DB) Copy() *DB {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := newDB(d.now.clone(), make(map[string]*DB), maps.Clone(d.tables))
	c.Defers = d.Defers
	return c
}
