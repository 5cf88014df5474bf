package pebbledb

import (
	"bytes"
	"slices"

	"github.com/shoal-kv/shoal/kv/engine"
)

// change is a deferred write. Its key begins with the column family's byte, and a deletion has a nil value.
type change struct{ key, value []byte }

// run has changes in the order of their keys, one for each key.
type run []*change

// search returns the place of the first change from a key on.
func (r run) search(key []byte) (at int, found bool) {
	return slices.BinarySearchFunc(r, key, func(c *change, key []byte) int { return bytes.Compare(c.key, key) })
}

// changeSet has runs that are not empty, in the order of their keys. It never changes, so snapshots share it.
// Unlike a B-tree with copy-on-write, it takes all changes of a commit in one pass, which costs half as much.
type changeSet []run

// runLength is the most changes in a run that a commit has made. A commit copies each run that it changes.
const runLength = 64

// search returns the place of the first run that ends at a key or after it.
func (s changeSet) search(key []byte) int {
	at, _ := slices.BinarySearchFunc(s, key, func(r run, key []byte) int { return bytes.Compare(r[len(r)-1].key, key) })
	return at
}

// from returns the first change from a key on, or nil.
func (s changeSet) from(key []byte) *change {
	if s = s[s.search(key):]; len(s) == 0 {
		return nil
	}
	at, _ := s[0].search(key)
	return s[0][at]
}

// below returns the last change below a key, or nil.
func (s changeSet) below(key []byte) *change {
	n := s.search(key)
	if n < len(s) {
		if at, _ := s[n].search(key); at > 0 {
			return s[n][at-1]
		}
	}
	if n == 0 {
		return nil
	}
	return s[n-1][len(s[n-1])-1]
}

// get returns the change of a key, or nil.
func (s changeSet) get(key []byte) *change {
	if c := s.from(key); c != nil && bytes.Equal(c.key, key) {
		return c
	}
	return nil
}

// with returns the set after later changes. One that cancels only removes the earlier change of its key.
func (s changeSet) with(later run, cancels func(*change) bool) changeSet {
	next := make(changeSet, 0, len(s)+1)
	for len(later) > 0 {
		var old run
		n := len(later) // the last run also takes the keys after it
		if len(s) > 0 {
			at := min(s.search(later[0].key), len(s)-1)
			next, old, s = append(next, s[:at]...), s[at], s[at+1:]
		}
		if len(s) > 0 {
			var found bool
			if n, found = later.search(old[len(old)-1].key); found {
				n++
			}
		}
		if merged := old.with(later[:n], cancels); len(merged) > runLength {
			next = slices.AppendSeq(next, slices.Chunk(merged, runLength/2+1))
		} else if len(merged) > 0 {
			next = append(next, merged)
		}
		later = later[n:]
	}
	return append(next, s...)
}

func (r run) with(later run, cancels func(*change) bool) run {
	next := make(run, 0, len(r)+len(later))
	for _, c := range later {
		at, found := r.search(c.key)
		if next, r = append(next, r[:at]...), r[at:]; found {
			r = r[1:]
		}
		if !cancels(c) {
			next = append(next, c)
		}
	}
	return append(next, r...)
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

// size estimates the memory of the changes in a set.
func (l *changeList) size() int {
	const overhead = 64
	return len(l.bytes) + overhead*len(l.sizes)
}

func (l *changeList) reset() { l.bytes, l.sizes = l.bytes[:0], l.sizes[:0] }

// sorted returns the last change of each key, in the order of the keys.
func (l *changeList) sorted() run {
	changes, all, rest := make([]change, len(l.sizes)), make(run, len(l.sizes)), bytes.Clone(l.bytes)
	for i, size := range l.sizes {
		c := &changes[i]
		c.key, rest = rest[:size.key], rest[size.key:]
		if all[i] = c; size.value >= 0 {
			c.value, rest = rest[:size.value], rest[size.value:]
		}
	}
	slices.SortStableFunc(all, func(a, b *change) int { return bytes.Compare(a.key, b.key) })
	last := all[:0]
	for i, c := range all {
		if i+1 == len(all) || !bytes.Equal(c.key, all[i+1].key) {
			last = append(last, c)
		}
	}
	return last
}
