package pebbledb

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/google/btree"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Most locks are deleted a few milliseconds after they were written, and each batch of a region overwrites
// its applied index. Pebble would log, sort, flush and compact all of these writes. So a repeatable commit
// (engine.Repeatable) passes only its other writes to Pebble, and defers its changes of the column families
// Lock and Local: they stay in a tree in memory, where a deletion cancels a lock that Pebble does not have.
//
// S29: a write-back moves the whole tree to Pebble, in one batch. It precedes each sync and each other
// commit, and follows after Options.DeferredBytes. A commit enters the tree only when Pebble has its other
// writes. So a crash keeps the deferred changes up to some commit, with all other writes up to it, and
// possibly more.
//
// A snapshot is one of Pebble together with the tree of that moment. Pebble may already show a commit that
// has not entered the tree yet. So such a commit also writes its number to a reserved key, from which a
// reader learns whether it belongs to the snapshot (deferred_read.go).
type deferred struct {
	// writer orders the changes of the tree, and guards the fields up to mu. It is locked before mu.
	writer sync.Mutex
	tree   *changeTree
	// bytes is the size of the repeatable commits since the last write-back.
	bytes  int
	survey lockSurvey

	// mu guards the other fields. It is held only briefly, because each snapshot needs it.
	mu sync.Mutex
	// shown is what a new snapshot gets. Its tree and its list are replaced, but never changed.
	shown deferredView
	// commits is the number of the last commit. It begins at random, so that it differs from the stored numbers.
	commits uint64
}

// change is a deferred write. Its key begins with the column family's byte, and a deletion has a nil value.
type change struct{ key, value []byte }

func compareChanges(a, b change) int { return bytes.Compare(a.key, b.key) }

type changeTree = btree.BTreeG[change]

func newChangeTree() *changeTree {
	const degree = 4 // small nodes, because each commit copies those that it changes
	return btree.NewG(degree, func(a, b change) bool { return compareChanges(a, b) < 0 })
}

// openCommit is a commit that Pebble may show, and that has not entered the tree.
type openCommit struct {
	changes []change
	// The commit writes number to key. No other open commit has the same key.
	key, number []byte
}

func newDeferred() *deferred { return &deferred{tree: newChangeTree(), commits: rand.Uint64()} }

// defers reports whether the engine may defer the writes of a column family.
func (d *DB) defers(cf engine.CF) bool {
	return d.deferred != nil && (cf == engine.Lock || cf == engine.Local)
}

// commitRepeatable commits a batch whose changes are sorted, and not in its batch of Pebble.
func (f *deferred) commitRepeatable(b *batch, changes []change) error {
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
func (f *deferred) open(changes []change) *openCommit {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.commits++
	c := &openCommit{changes, []byte{engine.ReservedByte, 0, 0}, binary.BigEndian.AppendUint64(nil, f.commits)}
	for slices.ContainsFunc(f.shown.open, func(other *openCommit) bool { return bytes.Equal(other.key, c.key) }) {
		binary.BigEndian.PutUint16(c.key[1:], binary.BigEndian.Uint16(c.key[1:])+1)
	}
	f.shown.open = append(slices.Clip(f.shown.open), c)
	return c
}

// enter adds the changes of a commit to the tree, and ends the open commit, which may be nil.
func (f *deferred) enter(changes []change, open *openCommit) {
	for _, c := range changes {
		if c.value == nil && !f.survey.stored.mayHave(c.key) {
			f.tree.Delete(c)
		} else {
			f.tree.ReplaceOrInsert(c)
		}
	}
	f.show(func(v *deferredView) {
		v.tree = f.tree.Clone()
		v.open = slices.DeleteFunc(slices.Clone(v.open), func(c *openCommit) bool { return c == open })
	})
}

func (f *deferred) show(update func(*deferredView)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	update(&f.shown)
}

// writeBack moves the tree to Pebble. The caller holds writer.
func (f *deferred) writeBack(d *DB) error {
	if f.bytes = 0; f.tree.Len() == 0 {
		return nil
	}
	b := d.newBatch()
	defer func() { _ = b.Close() }() // it only returns the buffer
	f.tree.Ascend(func(c change) bool {
		b.add(c)
		f.survey.note(c)
		return true
	})
	if err := b.commit(false); err != nil {
		return err
	}
	f.tree = newChangeTree()
	f.show(func(v *deferredView) { v.tree = nil })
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

// changeList collects the changes of a batch. It reuses its memory, of which a commit makes one copy.
type changeList struct {
	bytes []byte
	sizes []changeSize
}

// changeSize has the lengths of a key and its value; -1 is that of a deletion's value.
type changeSize struct{ key, value int }

func (l *changeList) put(cf engine.CF, key, value []byte) {
	l.bytes = append(appendKey(l.bytes, cf, key), value...)
	l.sizes = append(l.sizes, changeSize{1 + len(key), len(value)})
}

func (l *changeList) delete(cf engine.CF, key []byte) {
	l.bytes = appendKey(l.bytes, cf, key)
	l.sizes = append(l.sizes, changeSize{1 + len(key), -1})
}

// size estimates the memory of the changes in a tree.
func (l *changeList) size() int {
	const overhead = 64
	return len(l.bytes) + overhead*len(l.sizes)
}

func (l *changeList) reset() { l.bytes, l.sizes = l.bytes[:0], l.sizes[:0] }

// sorted returns the last change of each key, in the order of the keys.
func (l *changeList) sorted() []change {
	changes, rest := make([]change, len(l.sizes)), bytes.Clone(l.bytes)
	for i, size := range l.sizes {
		changes[i].key, rest = rest[:size.key], rest[size.key:]
		if size.value >= 0 {
			changes[i].value, rest = rest[:size.value], rest[size.value:]
		}
	}
	slices.SortStableFunc(changes, compareChanges)
	last := changes[:0]
	for i, c := range changes {
		if i+1 == len(changes) || compareChanges(c, changes[i+1]) != 0 {
			last = append(last, c)
		}
	}
	return last
}
