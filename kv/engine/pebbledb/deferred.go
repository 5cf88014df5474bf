package pebbledb

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Most locks are deleted a few milliseconds after they were written, and each batch of a region overwrites
// its applied index. Pebble would log, sort, flush and compact all of these writes. So a repeatable commit
// (engine.Repeatable) passes only its other writes to Pebble, and defers its changes of the column families
// Lock and Local: they stay in a set in memory, where a deletion cancels a lock that Pebble does not have.
//
// S29: a write-back moves the whole set to Pebble, in one batch. It precedes each sync and each other
// commit, and follows after Options.DeferredBytes. A commit enters the set only when Pebble has its other
// writes. So a crash keeps the deferred changes up to some commit, with all other writes up to it, and
// possibly more.
//
// A snapshot is one of Pebble together with the set of that moment. Pebble may already show a commit that
// has not entered the set yet. So such a commit also writes its number to a reserved key, from which a
// reader learns whether it belongs to the snapshot (deferred_read.go).
type deferred struct {
	// writer orders the changes of the set, and guards bytes and survey. It is locked before mu.
	writer sync.Mutex
	// bytes is the size of the repeatable commits since the last write-back.
	bytes  int
	survey lockSurvey

	// mu guards the other fields. It is held only briefly, because each snapshot needs it.
	mu sync.Mutex
	// shown is what a new snapshot gets. Its fields are replaced, but their content never changes. The
	// holder of writer may read the set without mu.
	shown deferredView
	// commits is the number of the last commit. It begins at random, so that it differs from the stored numbers.
	commits uint64
}

// openCommit is a commit that Pebble may show, and that has not entered the set.
type openCommit struct {
	// changes has at most one run.
	changes changeSet
	// The commit writes number to key. No other open commit has the same key.
	key, number []byte
}

func newDeferred() *deferred { return &deferred{commits: rand.Uint64()} }

// defers reports whether the engine may defer the writes of a column family.
func (d *DB) defers(cf engine.CF) bool {
	return d.deferred != nil && (cf == engine.Lock || cf == engine.Local)
}

// commitRepeatable commits a batch. changes are its writes that Pebble's batch lacks.
func (f *deferred) commitRepeatable(b *batch, changes run) error {
	size := b.Size()
	var open *openCommit
	if !b.b.Empty() {
		open = f.open(changes)
		b.put(engine.Local, open.key, open.number)
		if err := b.commit(false); err != nil {
			return err // the commit stays open, because Pebble may show it
		}
	}
	f.writer.Lock()
	defer f.writer.Unlock()
	f.enter(changes, open)
	if f.bytes += size; f.bytes < b.db.opts.DeferredBytes {
		return nil
	}
	return f.writeBack(b.db)
}

// open shows a commit to new snapshots.
func (f *deferred) open(changes run) *openCommit {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.commits++
	c := &openCommit{key: []byte{engine.ReservedByte, 0, 0}, number: binary.BigEndian.AppendUint64(nil, f.commits)}
	if len(changes) > 0 {
		c.changes = changeSet{changes}
	}
	for slices.ContainsFunc(f.shown.open, func(other *openCommit) bool { return bytes.Equal(other.key, c.key) }) {
		binary.BigEndian.PutUint16(c.key[1:], binary.BigEndian.Uint16(c.key[1:])+1)
	}
	f.shown.open = append(slices.Clip(f.shown.open), c)
	return c
}

// enter adds the changes of a commit to the set, and ends the open commit, which may be nil.
func (f *deferred) enter(changes run, open *openCommit) {
	cancels := func(c *change) bool { return c.value == nil && !f.survey.stored.mayHave(c.key) }
	next := f.shown.changes.with(changes, cancels)
	f.show(func(v *deferredView) {
		v.changes = next
		v.open = slices.DeleteFunc(slices.Clone(v.open), func(c *openCommit) bool { return c == open })
	})
}

func (f *deferred) show(update func(*deferredView)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	update(&f.shown)
}

// writeBack moves the set to Pebble. The caller holds writer.
func (f *deferred) writeBack(d *DB) error {
	if f.bytes = 0; len(f.shown.changes) == 0 {
		return nil
	}
	b := d.newBatch()
	defer func() { _ = b.Close() }() // it only returns the buffer
	for _, r := range f.shown.changes {
		for _, c := range r {
			b.add(c)
			f.survey.note(c)
		}
	}
	if err := b.commit(false); err != nil {
		return err
	}
	f.show(func(v *deferredView) { v.changes = nil })
	if f.survey.due() {
		d.reclaim.soon()
	}
	return nil
}

// writeBack moves all deferred changes to Pebble.
func (d *DB) writeBack() error {
	if d.deferred == nil {
		return nil
	}
	d.deferred.writer.Lock()
	defer d.deferred.writer.Unlock()
	return d.deferred.writeBack(d)
}
