// Package lockwait (internal) decides which requests wait for a transaction's lock, and which are woken when
// it is deleted.
//
// A pessimistic transaction that meets another one's lock waits in the store, in the key's queue (Queue). The
// first turn is that of the oldest transaction, not of the first to arrive, because the oldest one has done
// the most work. Waits can form a cycle. Every wait is therefore reported as an Edge to a Detector, which
// rejects a wait that closes a cycle.
//
// Both have no clock and no goroutine, and are not safe for concurrent use. The same calls give the same
// results. The caller implements the delays.
package lockwait

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// MaxWait is the longest time that a request waits in the store. Then its client gets an error that
	// describes the lock, and checks whether that lock's transaction is still running.
	MaxWait = time.Second
	// TurnDelay is how long a woken waiter has to take a free lock, before the next one is woken.
	TurnDelay = 20 * time.Millisecond
	// ReportDelay is how long a new owner must keep a lock before the waits for it are reported.
	ReportDelay = 10 * time.Millisecond
	// Recent is how long a change of a lock's owner counts as recent.
	Recent = 300 * time.Millisecond
)

// Waiter is a request that waits for a lock.
type Waiter struct {
	Edge
	// Lock is the stored key of the lock.
	Lock []byte
	// Expires is the time at which the TTL of the owner's lock ends, in the milliseconds of timestamps.
	Expires uint64
	// Resumes is set if the request continues in the store when its turn comes, and takes the lock there. Any
	// other request is answered, and its client repeats it.
	Resumes bool
	// Late is set if the time limit has passed. The request must not wait again.
	Late bool
	// Reported is set while the deadlock detector knows the Edge.
	Reported bool
	// Freed is set while the lock is released, and another waiter has the turn.
	Freed   *Release
	arrival uint64
}

// Release describes how a lock ended.
type Release struct {
	// Owner is the start timestamp of the transaction that had the lock. CommitTS is 0 if it did not commit the
	// key.
	Owner, CommitTS uint64
}

// Queue holds the waiters of a store, by lock.
type Queue struct {
	// Max is the greatest number of waiting requests.
	Max      int
	waiters  map[string][]*Waiter // oldest transaction first
	size     int
	arrivals uint64
	changes  map[string]int // recent changes of owners, by lock
}

// Change counts a recent change of a lock's owner; -1 removes one that is no longer recent.
func (q *Queue) Change(lock []byte, by int) {
	if q.changes == nil {
		q.changes = make(map[string]int)
	}
	if q.changes[string(lock)] += by; q.changes[string(lock)] == 0 {
		delete(q.changes, string(lock))
	}
}

// Changed reports whether a lock's owner has changed recently, while others waited for it.
func (q *Queue) Changed(lock []byte) bool { return q.changes[string(lock)] > 0 }

// Len returns the number of waiters.
func (q *Queue) Len() int { return q.size }

// At returns the waiters for a lock, in the order of their turns. The slice is valid until the next change.
func (q *Queue) At(lock []byte) []*Waiter { return q.waiters[string(lock)] }

// Waits returns all waits, by lock and in the order of their turns.
func (q *Queue) Waits() (all []Edge) {
	for _, lock := range slices.Sorted(maps.Keys(q.waiters)) {
		for _, w := range q.waiters[lock] {
			all = append(all, w.Edge)
		}
	}
	return all
}

// Add lets w wait for its lock. It returns false if too many requests already wait.
func (q *Queue) Add(w *Waiter) bool {
	if q.size >= q.Max {
		return false
	}
	if q.waiters == nil {
		q.waiters = make(map[string][]*Waiter)
	}
	q.arrivals++
	q.size++
	w.arrival, w.Freed = q.arrivals, nil
	line := q.At(w.Lock)
	at, _ := slices.BinarySearchFunc(line, w, func(a, b *Waiter) int {
		return cmp.Or(cmp.Compare(a.Txn, b.Txn), cmp.Compare(a.arrival, b.arrival))
	})
	q.waiters[string(w.Lock)] = slices.Insert(line, at, w)
	return true
}

// Remove ends a wait. It does nothing if w does not wait.
func (q *Queue) Remove(w *Waiter) {
	line := q.At(w.Lock)
	at := slices.Index(line, w)
	if at < 0 {
		return
	}
	q.size--
	if len(line) == 1 {
		delete(q.waiters, string(w.Lock))
		return
	}
	q.waiters[string(w.Lock)] = slices.Delete(line, at, at+1)
}

// Release removes the first waiter from the queue of a released lock, and returns it. If it resumes, it is
// going to take the lock, and the others wait for it. Otherwise the others are marked with Freed, and rest
// are the newly marked ones.
func (q *Queue) Release(lock []byte, by Release) (first *Waiter, rest []*Waiter) {
	line := q.At(lock)
	if len(line) == 0 {
		return nil, nil
	}
	first = line[0]
	q.Remove(first)
	if first.Resumes {
		return first, nil
	}
	for _, w := range q.At(lock) {
		if w.Freed == nil {
			rest = append(rest, w)
		}
		w.Freed = &by
	}
	return first, rest
}
