package pebbledb

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shoal-kv/shoal/kv/engine"
)

// deferredView has a snapshot's deferred changes (deferred.go). They hide Pebble's values of their keys.
type deferredView struct {
	changes changeSet
	// open are later commits, of which the snapshot has those that Pebble shows.
	open []*openCommit
	// stored has the locks in Pebble.
	stored *lockFilter
}

// newSnapshot takes a snapshot of Pebble, and the view that belongs to it.
func (f *deferred) newSnapshot(d *DB) (*pebble.Snapshot, deferredView) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return d.pin.newSnapshot(d.pdb), f.shown
}

// shows reports whether a snapshot has an open commit.
func (s *snapshot) shows(c *openCommit) (bool, error) {
	number, err := s.getStored(nil, appendKey(nil, engine.Local, c.key))
	return bytes.Equal(number, c.number), err
}

// getDeferred returns the value of a key with its column family's byte. If it is not known, Pebble has it.
func (s *snapshot) getDeferred(key []byte) (value []byte, known bool, err error) {
	for _, open := range s.deferred.open {
		if c := open.changes.get(key); c != nil {
			if shown, err := s.shows(open); shown || err != nil {
				return c.value, true, err
			}
		}
	}
	if c := s.deferred.changes.get(key); c != nil {
		return c.value, true, nil
	}
	return nil, !s.deferred.stored.mayHave(key), nil
}

// mergedIterator iterates over Pebble's pairs and the deferred changes.
type mergedIterator struct {
	*iterator
	// sets are the snapshot's changes, and then those of its open commits.
	sets []changeSet
	// direction is 1 after a move forward, and -1 after one backward.
	direction int
	// The two sources stand at their first keys that the moves have not passed. valid is set if Pebble's
	// iterator has such a key, and next is nil if there is no such change.
	valid bool
	next  *change
	// at is the source that has the present pair.
	at source
}

type source uint8

const (
	atNone source = iota
	atPebble
	atChange
)

// merge adds the deferred changes to an iterator, or closes it after an error.
func (s *snapshot) merge(it *iterator) (engine.Iterator, error) {
	m := &mergedIterator{iterator: it, sets: []changeSet{s.deferred.changes}}
	for _, open := range s.deferred.open {
		if c := open.changes.from(it.bounds.Start); c != nil && it.bounds.Contains(c.key) {
			shown, err := s.shows(open)
			if err != nil {
				return nil, firstError(err, it.Close())
			}
			if shown {
				m.sets = append(m.sets, open.changes)
			}
		}
	}
	return m, nil
}

func (m *mergedIterator) SeekGE(key []byte) bool {
	from := slices.MaxFunc([][]byte{appendKey(nil, m.cf, key), m.bounds.Start}, bytes.Compare)
	m.direction, m.valid = 1, m.iterator.SeekGE(key)
	m.seekChange(from)
	return m.choose()
}

func (m *mergedIterator) SeekLT(key []byte) bool {
	below := slices.MinFunc([][]byte{appendEnd(nil, m.cf, key), m.bounds.End}, bytes.Compare)
	m.direction, m.valid = -1, m.iterator.SeekLT(key)
	m.seekChange(below)
	return m.choose()
}

func (m *mergedIterator) Next() bool {
	if m.direction < 0 {
		return m.SeekGE(after(m.Key()))
	}
	return m.step()
}

func (m *mergedIterator) Prev() bool {
	switch {
	case m.direction < 0:
		return m.step()
	case len(m.Key()) == 0: // to SeekLT, an empty key would mean the upper bound
		m.at = atNone
		return false
	}
	return m.SeekLT(bytes.Clone(m.Key()))
}

// step leaves the present pair. If Pebble's iterator has stopped at the limit, it continues, because the
// limit may have changed.
func (m *mergedIterator) step() bool {
	if m.at == atChange {
		m.stepChange()
	}
	if m.at == atPebble || m.atLimit {
		m.stepPebble()
	}
	return m.choose()
}

func (m *mergedIterator) stepPebble() {
	if m.direction > 0 {
		m.valid = m.iterator.Next()
	} else {
		m.valid = m.iterator.Prev()
	}
}

func (m *mergedIterator) stepChange() {
	if m.direction > 0 {
		m.seekChange(after(m.next.key))
	} else {
		m.seekChange(m.next.key)
	}
}

// seekChange finds the first change from a key on, or the last one below it. Of two changes of one key, it
// takes that of an open commit.
func (m *mergedIterator) seekChange(key []byte) {
	find := changeSet.from
	if m.next = nil; m.direction < 0 {
		find = changeSet.below
	}
	for _, set := range m.sets {
		c := find(set, key)
		if c != nil && m.bounds.Contains(c.key) && (m.next == nil || m.direction*bytes.Compare(c.key, m.next.key) <= 0) {
			m.next = c
		}
	}
}

// choose takes the nearer one of the two sources' pairs, and passes over deleted keys.
func (m *mergedIterator) choose() bool {
	for m.at = atNone; m.changeIsNext(); m.stepChange() {
		if m.valid && bytes.Equal(m.it.Key(), m.next.key) {
			m.stepPebble()
		}
		if m.next.value != nil {
			m.at = atChange
			return true
		}
	}
	if m.valid {
		m.at = atPebble
	}
	return m.valid
}

// changeIsNext reports whether there is a change, and Pebble is known to have no key before it.
func (m *mergedIterator) changeIsNext() bool {
	switch {
	case m.next == nil:
		return false
	case m.valid:
		return m.direction*bytes.Compare(m.next.key, m.it.Key()) <= 0
	case m.atLimit:
		return bytes.Compare(m.next.key, m.limit) < 0 == (m.direction > 0)
	}
	return m.Err() == nil
}

func (m *mergedIterator) AtLimit() bool { return m.at == atNone && m.atLimit }

func (m *mergedIterator) Key() []byte {
	if m.at == atChange {
		return m.next.key[1:]
	}
	return m.iterator.Key()
}

func (m *mergedIterator) Value() []byte {
	if m.at == atChange {
		return m.next.value
	}
	return m.iterator.Value()
}

func (m *mergedIterator) ValueLen() int {
	if m.at == atChange {
		return len(m.next.value)
	}
	return m.iterator.ValueLen()
}
