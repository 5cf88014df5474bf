// Package memdb is an engine in memory for the simulator and for tests. It is deterministic: it has no
// goroutines, clock or randomness of its own. Its disk crashes and fails on request.
//
// Each column family is a copy-on-write tree, so a snapshot is a clone that costs nothing until the next
// write. The disk is modelled by the trees at the last sync and the batches since. Crash keeps a prefix of
// these batches, whose length the caller chooses, each batch complete: this is exactly the guarantee of
// package engine, and no more. FailWrites and FailSyncs poison the engine like a real failure.
package memdb

import (
	"bytes"
	"sync"

	"github.com/google/btree"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
)

// maxUnsynced limits the number of batches that a crash can lose. Beyond it the oldest batches become
// durable, as if the operating system had written its caches back. So an engine that is never synced does not
// grow without limit.
const maxUnsynced = 1 << 14

// ErrCrashed is the cause that poisons an engine after Crash. It is returned to code that still uses the old
// engine.
var ErrCrashed = errors.NewNoStackError("memdb: crashed")

type pair struct{ key, value []byte }

func less(a, b pair) bool { return bytes.Compare(a.key, b.key) < 0 }

// trees is the content of an engine, one tree for each column family.
type trees [engine.NumCFs]*btree.BTreeG[pair]

func newTrees() *trees {
	var t trees
	for cf := range t {
		t[cf] = btree.NewG(32, less)
	}
	return &t
}

func (t *trees) clone() *trees {
	var c trees
	for cf := range t {
		c[cf] = t[cf].Clone()
	}
	return &c
}

// DB is an open engine in memory.
type DB struct {
	// Defers lets a crash lose as much of repeatable commits as package engine allows. Set it before any use.
	Defers bool

	mu       sync.Mutex
	now      *trees   // the state that reads see
	view     *trees   // a clone of now that snapshots share; nil after a write
	durable  *trees   // the state that survives any crash
	unsynced []commit // the batches between durable and now

	failWrite, failSync error
	poisoned            *engine.PoisonedError
	closed              bool
	checkpoints         map[string]*DB
	tables              tables
}

// commit is a committed batch. If defers is set, a crash may lose its writes of Lock and Local alone.
type commit struct {
	ops    []op
	defers bool
}

var _ engine.Engine = (*DB)(nil)

// New returns an empty engine.
func New() *DB { return newDB(newTrees(), make(map[string]*DB), make(tables)) }

func newDB(content *trees, checkpoints map[string]*DB, waiting tables) *DB {
	return &DB{now: content, durable: content.clone(), checkpoints: checkpoints, tables: waiting}
}

// NewBatch returns an empty batch.
func (d *DB) NewBatch() engine.Batch { return &batch{db: d} }

// NewSnapshot returns a snapshot of the present state. Snapshots without a write between them share one
// clone.
func (d *DB) NewSnapshot() engine.Snapshot {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.view == nil {
		d.view = d.now.clone()
	}
	return &snapshot{trees: d.view}
}

// ApproximateSize adds up the keys and values of the range.
func (d *DB) ApproximateSize(cf engine.CF, start, end []byte) (uint64, error) {
	snap := d.NewSnapshot()
	it, err := snap.NewIterator(cf, engine.IterOptions{Lower: start, Upper: end})
	if err != nil {
		return 0, err
	}
	var size uint64
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		size += uint64(len(it.Key()) + len(it.Value()))
	}
	return size, it.Close()
}

// Ingest reads all sources first. It changes nothing if one of them fails.
func (d *DB) Ingest(in engine.Ingestion) error {
	if err := d.commit(commit{}, false); err != nil {
		return err
	}
	ops, err := ingestOps(in)
	if err != nil {
		return errors.Annotate(err, "ingest")
	}
	if len(ops) > 0 {
		if err := d.commit(commit{ops: ops}, true); err != nil {
			return err
		}
	}
	if in.Also != nil {
		return in.Also.Commit(true)
	}
	return nil
}

// Checkpoint keeps a copy in memory under the name dir, for OpenCheckpoint.
func (d *DB) Checkpoint(dir string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.usable(); err != nil {
		return err
	}
	if _, ok := d.checkpoints[dir]; ok {
		return errors.Errorf("checkpoint: %s exists", dir)
	}
	if err := d.sync(); err != nil {
		return err
	}
	d.checkpoints[dir] = newDB(d.now.clone(), make(map[string]*DB), make(tables))
	return nil
}

// OpenCheckpoint returns the copy that Checkpoint made for dir, as an independent engine.
func (d *DB) OpenCheckpoint(dir string) (*DB, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c, ok := d.checkpoints[dir]
	if !ok {
		return nil, errors.Errorf("memdb: no checkpoint in %s", dir)
	}
	return c, nil
}

// Sync makes all earlier commits durable.
func (d *DB) Sync() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.usable(); err != nil {
		return err
	}
	return d.sync()
}

// Close syncs the engine. Reopen opens it again.
func (d *DB) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return engine.ErrClosed
	}
	var err error
	if d.poisoned != nil {
		err = d.poisoned
	} else {
		err = d.sync()
	}
	d.closed = true
	return err
}

// commit applies the batch, and syncs if sync is set. The engine keeps the keys and values.
func (d *DB) commit(c commit, sync bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.usable(); err != nil {
		return err
	}
	if len(c.ops) > 0 {
		if d.failWrite != nil {
			return d.poison(d.failWrite)
		}
		d.now.apply(c.ops)
		d.view = nil
		d.unsynced = append(d.unsynced, c)
		if len(d.unsynced) > maxUnsynced {
			d.durable.apply(d.unsynced[0].ops)
			d.unsynced = d.unsynced[1:]
		}
	}
	if sync {
		return d.sync()
	}
	return nil
}

func (d *DB) sync() error {
	if d.failSync != nil {
		return d.poison(d.failSync)
	}
	if len(d.unsynced) > 0 {
		d.durable, d.unsynced = d.now.clone(), nil
	}
	return nil
}

func (d *DB) usable() error {
	if d.poisoned != nil {
		return d.poisoned
	}
	if d.closed {
		return engine.ErrClosed
	}
	return nil
}

func (d *DB) poison(cause error) error {
	d.poisoned = &engine.PoisonedError{Cause: cause}
	return d.poisoned
}
