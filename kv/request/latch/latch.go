// Package latch (internal) serializes the commands on a store that use the same key.
//
// A latch is a short mutual exclusion in the store's memory, not the lock of a transaction. A command holds
// it from before its snapshot until the end of the write that was computed from that snapshot. A latch does
// not survive the process. Keys are hashed to a fixed number of slots, so two keys may share one. Their
// commands then wait for each other, which is unnecessary but harmless.
//
// Acquire queues a command at its slots in ascending order, one at a time, and continues with the next slot
// when the command is first in the queue. A command that is first in all its queues holds its latches.
// Release removes it from all its queues and returns the commands that now hold theirs. All commands go
// through the slots in the same order, so there is no deadlock. The queues are first in, first out, so no
// command starves. Only an urgent set passes others.
//
// Table starts no goroutine, never blocks and is not safe for concurrent use. Its owner implements the
// waiting.
package latch

import (
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Set represents the latches of one command, held or not.
type Set struct {
	slots []uint32 // ascending, without duplicates
	// reached is the number of slots at which the command is queued. It is first in all of them except perhaps
	// the last.
	reached int
	held    bool
	// Urgent puts a set of one key directly behind the holder of its slot. It holds nothing while it waits, so
	// it causes no deadlock.
	Urgent bool

	// few backs the slots of a small set, and alone is the queue of each slot for which no other set waits. They
	// save allocations.
	few   [4]uint32
	alone [1]*Set
}

// NewSet returns the latches of keys, for one call of Acquire. Keys may repeat, and there may be none.
func (t *Table) NewSet(keys ...[]byte) *Set {
	s := new(Set)
	s.slots, s.alone[0] = slices.Grow(s.few[:0], len(keys)), s
	for _, key := range keys {
		s.slots = append(s.slots, t.Slot(key))
	}
	slices.Sort(s.slots)
	s.slots = slices.Compact(s.slots)
	return s
}

// Slot returns the number of a key's slot, which is below Len.
func (t *Table) Slot(key []byte) uint32 { return uint32(xxhash.Sum64(key) % uint64(t.slots)) }

// Len returns the number of slots.
func (t *Table) Len() int { return t.slots }

// Slots returns the numbers of the slots of s's keys.
func (s *Set) Slots() []uint32 { return s.slots }

// Awaited returns the slot for which an acquired set waits that is not held yet.
func (s *Set) Awaited() uint32 { return s.slots[s.reached-1] }

// Table holds a store's latches.
type Table struct {
	slots  int
	queues map[uint32][]*Set // of the slots in use; the first set in a queue holds the slot
	// waiting is the number of acquired sets that are not held yet.
	waiting, maxWaiting int
}

// NewTable returns a table with a number of slots, for which at most maxWaiting commands may wait.
func NewTable(slots, maxWaiting int) *Table {
	return &Table{slots: slots, queues: make(map[uint32][]*Set), maxWaiting: maxWaiting}
}

// Acquire requests the latches of s's keys. If held is true, s holds them now; otherwise the Release of
// another set will return s. If ok is false, too many commands wait already, and Acquire did nothing. Every
// acquired set must be released, held or not.
func (t *Table) Acquire(s *Set) (held, ok bool) {
	if t.waiting == t.maxWaiting && !t.IsFree(s) {
		return false, false
	}
	if !t.advance(s) {
		t.waiting++
	}
	return s.held, true
}

// IsFree reports whether Acquire would hold the latches at once.
func (t *Table) IsFree(s *Set) bool {
	for _, slot := range s.slots {
		if len(t.queues[slot]) > 0 {
			return false
		}
	}
	return true
}

// advance queues s at its next slots, as long as it is first in each, and reports whether s holds them all.
func (t *Table) advance(s *Set) bool {
	for s.reached < len(s.slots) {
		slot := s.slots[s.reached]
		s.reached++
		switch queue := t.queues[slot]; {
		case len(queue) == 0:
			t.queues[slot] = s.alone[:]
		case s.Urgent && len(s.slots) == 1:
			t.queues[slot] = slices.Insert(queue, 1, s)
			return false
		default:
			t.queues[slot] = append(queue, s)
			return false
		}
	}
	s.held = true
	return true
}

// NextWaiter returns the set that follows the holder of a key's slot, or nil.
func (t *Table) NextWaiter(key []byte) *Set {
	if queue := t.queues[t.Slot(key)]; len(queue) > 1 {
		return queue[1]
	}
	return nil
}

// Merge gives a held set the slots of some keys, and releases a set that waits for it. The keys must include
// those of the waiter. Merge does nothing and returns false if a third set has one of the slots. The holder
// waits for nothing, so it causes no deadlock.
func (t *Table) Merge(holder, waiter *Set, keys [][]byte) bool {
	for _, key := range keys {
		if queue := t.queues[t.Slot(key)]; len(queue) > 0 && queue[0] != holder && queue[0] != waiter {
			return false
		}
	}
	for _, key := range keys {
		slot := t.Slot(key)
		at, has := slices.BinarySearch(holder.slots, slot)
		if !has {
			holder.slots = slices.Insert(holder.slots, at, slot)
		}
		switch queue := t.queues[slot]; {
		case len(queue) < 2:
			t.queues[slot] = holder.alone[:]
		case queue[0] == waiter:
			queue[0] = holder
		default:
			t.queues[slot] = slices.DeleteFunc(queue, func(s *Set) bool { return s == waiter })
		}
	}
	holder.reached, waiter.reached = len(holder.slots), 0
	t.waiting--
	return true
}

// Release removes s from its slots, whether it held them or not, and returns the sets that are held now,
// in the order of their slots.
func (t *Table) Release(s *Set) []*Set {
	if !s.held {
		t.waiting--
	}
	var woken []*Set
	for _, slot := range s.slots[:s.reached] {
		queue := t.queues[slot]
		if len(queue) == 1 {
			delete(t.queues, slot)
			continue
		}
		wasFirst := queue[0] == s
		queue = slices.DeleteFunc(queue, func(other *Set) bool { return other == s })
		t.queues[slot] = queue
		if wasFirst && t.advance(queue[0]) {
			t.waiting--
			woken = append(woken, queue[0])
		}
	}
	s.reached, s.held = 0, false
	return woken
}
