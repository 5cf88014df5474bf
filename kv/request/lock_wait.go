package request

import (
	"bytes"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request/lockwait"
	"github.com/shoal-kv/shoal/kv/storage"
)

// A task that meets another transaction's lock may wait for its end. It releases its latches, so that the
// owner can commit or roll back. Any write that deletes the lock wakes the waiters: the executor finds the
// deleted and new locks in the writes themselves, so the commands do not have to report them. A lock that
// ends under another leader wakes no task here; the tasks that wait for it are answered when their time limit
// has passed.

// Blocked describes a command's wait for another transaction's lock. Result.Response is the answer if the
// lock stays.
type Blocked struct {
	lockwait.Edge
	// Lock is the stored key of the lock.
	Lock []byte
	// Limit is the longest time that the task waits, in all its waits together. It is at most lockwait.MaxWait.
	Limit time.Duration
	// Resumes is set if the command runs again when its turn comes. Otherwise Released returns its answer.
	Resumes  bool
	Released func(lockwait.Release) Response
	// Deadlock returns the answer if the wait closes a cycle. Without it, the wait is not reported: the
	// transaction has no other lock, so no other transaction waits for it.
	Deadlock func(cycle []lockwait.Edge) Response
}

// block makes a task wait for another transaction's lock. It returns false if the task must be answered
// instead.
func (x *Executor) block(t *Task) bool {
	b := t.Result.Blocked
	if b == nil {
		return false
	}
	t.turn = nil // another transaction took the lock first
	if x.stopped || x.After == nil {
		return false
	}
	w, again := t.waiter, t.waiter != nil
	if !again {
		w = &lockwait.Waiter{}
	}
	w.Edge, w.Lock, w.Resumes = b.Edge, b.Lock, b.Resumes
	place, ok := x.takePlace(t, &x.lockWaiters, len(x.blocked))
	if !ok || w.Late || !x.locks.Add(w) {
		place.Leave()
		return false
	}
	x.release(t)
	t.place = place
	x.arrivals++
	t.step, t.arrival, t.waiter = Wait, x.arrivals, w
	x.blocked[w] = t
	x.report(w, true)
	if !again {
		x.After(b.Limit, func() { x.timeUp(w) })
	}
	return true
}

// WaitedFor returns the transaction for whose lock the task has waited last, and the locked key. The
// transaction is 0 if the task has not waited for a lock.
func (t *Task) WaitedFor() (owner uint64, key []byte) {
	if t.waiter == nil {
		return 0, nil
	}
	return t.waiter.Owner, t.waiter.Key
}

// LockWaits returns the edges of the waits in this store: which transaction waits for which other one.
func (x *Executor) LockWaits() []lockwait.Edge { return x.locks.Waits() }

// unblock removes a waiter from the queue and returns its task, or nil if it does not wait.
func (x *Executor) unblock(w *lockwait.Waiter) *Task {
	t := x.blocked[w]
	if t != nil {
		if w.Freed == nil {
			x.report(w, false)
		}
		t.place.Leave()
		delete(x.blocked, w)
		x.locks.Remove(w)
	}
	return t
}

// report reports to the deadlock detector that a wait begins or ends.
func (x *Executor) report(w *lockwait.Waiter, begins bool) {
	if x.Waits != nil && x.blocked[w].Result.Blocked.Deadlock != nil {
		x.Waits(w.Edge, begins)
	}
}

// timeUp ends a wait at its time limit if the lock was not deleted. A waiter whose lock was deleted will soon
// have its turn.
func (x *Executor) timeUp(w *lockwait.Waiter) {
	w.Late = true
	if x.blocked[w] != nil && w.Freed == nil {
		t := x.unblock(w)
		if x.locks.Changed(w.Lock) {
			hasNewOwner(t.Result.Response)
		}
		t.Wake(t.answer(nil))
	}
}

// Deadlock ends a wait that closes a cycle. The cycle's last edge is the one that was reported to Waits.
func (x *Executor) Deadlock(cycle []lockwait.Edge) {
	victim := cycle[len(cycle)-1]
	for _, w := range slices.Clone(x.locks.At(keys.EncodeBytes(nil, victim.Key))) {
		if w.Txn == victim.Txn && w.Owner == victim.Owner && w.Freed == nil && x.blocked[w].Result.Blocked.Deadlock != nil {
			t := x.unblock(w)
			t.Result.Response = t.Result.Blocked.Deadlock(cycle)
			t.Wake(t.answer(nil))
		}
	}
}

// changeLocks informs the waiters of the locks that a task's write has deleted and taken. After an unknown
// outcome, a deletion counts as applied, but a new lock does not: a waiter that is woken too early checks the
// lock again.
func (x *Executor) changeLocks(t *Task, applied bool) {
	for _, m := range t.Result.Writes {
		if m.CF != engine.Lock || len(x.locks.At(m.Key)) == 0 {
			continue
		}
		switch {
		case m.Op == storage.Delete:
			owner := x.locks.At(m.Key)[0].Owner
			x.free(m.Key, lockwait.Release{Owner: owner, CommitTS: committedAt(t.Result.Writes, m.Key, owner)})
		case m.Op == storage.Put && applied:
			x.own(m)
			t.turn = nil
		}
	}
}

// own records the new owner of a lock: the other waiters wait for it from now on.
func (x *Executor) own(m storage.Modify) {
	l, err := keys.DecodeLock(m.Value)
	if err != nil {
		return // no transaction wrote this lock
	}
	changed := false
	for _, w := range x.locks.At(m.Key) {
		if w.Freed == nil && w.Owner != l.StartTS {
			x.report(w, false)
			w.Owner, changed = l.StartTS, true
			x.report(w, true)
		}
	}
	if changed {
		x.locks.Change(m.Key, 1)
		x.After(lockwait.Recent, func() { x.locks.Change(m.Key, -1) })
	}
}

// hasNewOwner reports in the answer that the lock's owner changed less than lockwait.Recent ago. The client
// then repeats its request at once, and does not first check whether the owner is alive.
func hasNewOwner(resp Response) {
	if resp, ok := resp.(*kvrpcpb.PessimisticLockResponse); ok {
		for _, e := range resp.Errors {
			if e.Locked != nil {
				e.Locked.DurationToLastUpdateMs = uint64(lockwait.Recent.Milliseconds()) - 1
			}
		}
	}
}

// committedAt returns the timestamp at which a batch commits the owner's change of a key, or 0.
func committedAt(writes []storage.Modify, key []byte, owner uint64) uint64 {
	for _, m := range writes {
		if m.CF != engine.Write || m.Op != storage.Put {
			continue
		}
		if of, ts, err := keys.SplitVersion(m.Key); err == nil && bytes.Equal(of, key) {
			if w, err := keys.DecodeWrite(m.Value); err == nil && w.StartTS == owner && w.Kind != keys.KindRollback {
				return ts
			}
		}
	}
	return 0
}

// free gives the turn to the first waiter for a lock. The others have their turn later, unless the first one
// takes the lock.
func (x *Executor) free(lock []byte, by lockwait.Release) {
	first, rest := x.locks.Release(lock, by)
	if first == nil {
		return
	}
	if len(rest) > 0 {
		for _, w := range rest {
			x.report(w, false)
		}
		x.After(lockwait.RestDelay, func() {
			for _, w := range rest {
				if x.blocked[w] != nil && w.Freed != nil { // else it had its turn earlier
					x.take(w, *w.Freed)
				}
			}
		})
	}
	x.take(first, by)
}

// take gives a waiter its turn after the lock was deleted.
func (x *Executor) take(w *lockwait.Waiter, by lockwait.Release) {
	t := x.unblock(w)
	if !w.Resumes {
		t.Result.Response = t.Result.Blocked.Released(by)
		t.Wake(t.answer(nil))
		return
	}
	t.turn = &by
	if step := x.Start(t); step != Wait {
		t.Wake(step)
		if step == Answer {
			x.passTurn(t)
		}
	}
}

// passTurn gives a task's turn to the next waiter, if the task had one and has not taken the lock.
func (x *Executor) passTurn(t *Task) {
	if by := t.turn; by != nil {
		t.turn = nil
		x.free(t.waiter.Lock, *by)
	}
}
