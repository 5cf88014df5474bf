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
// owner can commit or roll back. Any write that deletes the lock wakes the first waiter: the executor finds
// the deleted and new locks in the writes themselves, so the commands do not have to report them. A lock that
// ends under another leader wakes no task here; the tasks that wait for it are answered when their time limit
// has passed.

// Blocked describes a command's wait for another transaction's lock. Result.Response is the answer if the
// lock stays.
type Blocked struct {
	lockwait.Edge
	// Lock is the stored key of the lock, and Expires the end of its TTL (LockExpires).
	Lock    []byte
	Expires uint64
	// ForUpdateTS is the for_update_ts of the request that waits.
	ForUpdateTS uint64
	// Limit is the longest time that the task waits, in all its waits together. It is at most lockwait.MaxWait.
	// If the owner's commit also writes this task's lock, the task waits for that write even beyond the limit
	// (lock_handover.go).
	Limit time.Duration
	// Resumes is set if the command runs again when its turn comes. Otherwise Released returns its answer.
	Resumes  bool
	Released func(lockwait.Release) Response
	// Deadlock returns the answer if the wait closes a cycle. Without it, the wait is not reported: the
	// transaction has no other lock, so no other transaction waits for it.
	Deadlock func(cycle []lockwait.Edge) Response
}

// LockRequests names the lock requests of a transaction up to a for_update_ts.
type LockRequests struct{ Txn, ForUpdateTS uint64 }

// block makes a task wait for another transaction's lock. It returns false if the task must be answered
// instead.
func (x *Executor) block(t *Task) bool {
	b := t.Result.Blocked
	t.wait.turn = nil // another transaction took the lock first
	if x.stopped || x.After == nil {
		return false
	}
	if x.hasExpired(b.Expires) {
		answer := x.meetExpired(b)
		if answer {
			return false
		}
	}
	w, again := t.wait.lock, t.wait.lock != nil
	if !again {
		w = &lockwait.Waiter{}
	}
	w.Edge, w.Lock, w.Expires = b.Edge, b.Lock, b.Expires
	w.Resumes = b.Resumes && !x.expired.abandoned[string(b.Lock)]
	place, ok := x.takePlace(t, &x.lockWaiters, len(x.blocked))
	queued := false
	if ok && !w.Late {
		queued = x.locks.Add(w)
	}
	if !queued {
		place.Leave()
		return false
	}
	x.blocked[w] = t // before the release: the next holder of the latch may hand the lock over to it
	x.release(t)
	t.wait.place, t.wait.key = place, b.Key
	x.arrivals++
	t.step, t.wait.arrival, t.wait.lock = Wait, x.arrivals, w
	x.report(w, true)
	if !again {
		x.After(b.Limit, func() { x.timeUp(w) })
	}
	return true
}

// WaitedFor returns the transaction for whose lock the task has waited last, and the locked key. The
// transaction is 0 if the task has not waited for a lock.
func (t *Task) WaitedFor() (owner uint64, key []byte) {
	if t.wait.lock == nil {
		return 0, nil
	}
	return t.wait.lock.Owner, t.wait.lock.Key
}

// WaitsForLock reports whether a task waits for another transaction's lock, pessimistic or prewritten.
func (x *Executor) WaitsForLock(t *Task) bool {
	return x.blocked[t.wait.lock] != nil || t.wait.commit != nil && t.wait.commit.task != nil
}

// LockWaits returns the edges of the waits in this store: which transaction waits for which other one.
func (x *Executor) LockWaits() []lockwait.Edge { return x.locks.Waits() }

// unblock removes a waiter from the queue and returns its task, or nil if it does not wait.
func (x *Executor) unblock(w *lockwait.Waiter) *Task {
	t := x.blocked[w]
	if t != nil {
		x.report(w, false)
		t.wait.place.Leave()
		delete(x.blocked, w)
		x.locks.Remove(w)
	}
	return t
}

// report reports to the deadlock detector that a wait begins or ends, unless that was already reported.
func (x *Executor) report(w *lockwait.Waiter, begins bool) {
	if x.Waits != nil && w.Reported != begins && x.blocked[w].Result.Blocked.Deadlock != nil {
		w.Reported = begins
		x.Waits(w.Edge, begins)
	}
}

// timeUp ends a wait at its time limit. If the lock is free, the waiter has its turn at once.
func (x *Executor) timeUp(w *lockwait.Waiter) {
	w.Late = true
	switch {
	case x.blocked[w] == nil:
	case w.Freed != nil:
		x.take(w, *w.Freed)
	default:
		t := x.unblock(w)
		if x.locks.Changed(w.Lock) {
			hasNewOwner(t.Result.Response)
		}
		t.Wake(t.answer(nil))
	}
}

// cancelWaits answers the requests for locks that their client has rolled back. If they got the lock later,
// no client would remove it.
func (x *Executor) cancelWaits(users [][]byte, of LockRequests) {
	for _, user := range users {
		x.endWaits(keys.EncodeBytes(nil, user), of)
	}
}

// endWaits answers requests that wait for a lock. A client that still wants the lock asks again at once.
func (x *Executor) endWaits(lock []byte, of LockRequests) {
	for {
		line := x.locks.At(lock)
		at := slices.IndexFunc(line, func(w *lockwait.Waiter) bool {
			return w.Txn == of.Txn && x.blocked[w].Result.Blocked.ForUpdateTS <= of.ForUpdateTS
		})
		if at < 0 {
			return
		}
		t := x.unblock(line[at])
		hasNewOwner(t.Result.Response)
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
		case m.Op == storage.Delete && t.handsOver() && bytes.Equal(m.Key, t.write.handover.lock):
			// The next waiter has the lock.
		case m.Op == storage.Delete:
			x.unlocked(m.Key, t.Result.Writes)
		case m.Op == storage.Put && applied:
			x.own(m)
			t.wait.turn = nil
		}
	}
}

// unlocked informs the waiters for a lock that writes have deleted it.
func (x *Executor) unlocked(lock []byte, writes []storage.Modify) {
	first := x.locks.At(lock)[0]
	by := lockwait.Release{Owner: first.Owner}
	_, by.CommitTS = commitOf(writes, lock, by.Owner)
	if !x.hasExpired(first.Expires) {
		x.free(lock, by)
		return
	}
	x.dropWaiters(lock)
	if by.CommitTS == 0 {
		x.noteAbandoned(lock)
	}
}

// own records the new owner of a lock: all waiters wait for it from now on, also those that had no turn after
// the last release. A repeated request of the owner is answered: it would wait for its own transaction.
//
// The deadlock detector hears of the new waits only if the owner keeps the lock for ReportDelay. Otherwise
// each commit on a key with a hundred waiters would send it two hundred reports. An owner that releases the
// lock so soon is not part of a deadlock.
func (x *Executor) own(m storage.Modify) {
	l, err := keys.DecodeLock(m.Value)
	if err != nil {
		return // no transaction wrote this lock
	}
	lock, owner, changed, reports := m.Key, l.StartTS, false, false
	x.endWaits(lock, LockRequests{owner, keys.MaxTimestamp})
	for _, w := range x.locks.At(lock) {
		w.Expires = LockExpires(&l)
		if w.Freed != nil || w.Owner != owner {
			x.report(w, false)
			w.Owner, w.Freed = owner, nil
			changed, reports = true, reports || x.blocked[w].Result.Blocked.Deadlock != nil
		}
	}
	if changed {
		x.locks.Change(lock, 1)
		x.After(lockwait.Recent, func() { x.locks.Change(lock, -1) })
	}
	if reports {
		x.After(lockwait.ReportDelay, func() {
			for _, w := range x.locks.At(lock) {
				if w.Freed == nil && w.Owner == owner {
					x.report(w, true)
				}
			}
		})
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

// commitOf returns the record with which a batch commits the owner's change of a key, or nil.
func commitOf(writes []storage.Modify, key []byte, owner uint64) (record []byte, commitTS uint64) {
	for _, m := range writes {
		if m.CF != engine.Write || m.Op != storage.Put {
			continue
		}
		if of, ts, err := keys.SplitVersion(m.Key); err == nil && bytes.Equal(of, key) {
			if w, err := keys.DecodeWrite(m.Value); err == nil && w.StartTS == owner && w.Kind != keys.KindRollback {
				return m.Value, ts
			}
		}
	}
	return nil, 0
}

// free gives the turn to the first waiter for a lock. T22: only one of them can get the lock, so the others
// stay. If the lock is still free after TurnDelay, the woken client may never return, and the next waiter has
// its turn.
func (x *Executor) free(lock []byte, by lockwait.Release) {
	first, rest := x.locks.Release(lock, by)
	if first == nil {
		return
	}
	for _, w := range rest {
		x.report(w, false)
	}
	if line := x.locks.At(lock); len(line) > 0 && !first.Resumes {
		release := line[0].Freed
		x.After(lockwait.TurnDelay, func() {
			if slices.ContainsFunc(x.locks.At(lock), func(w *lockwait.Waiter) bool { return w.Freed == release }) {
				x.free(lock, by)
			}
		})
	}
	x.take(first, by)
}

// take gives a waiter its turn after the lock was deleted.
func (x *Executor) take(w *lockwait.Waiter, by lockwait.Release) {
	t := x.unblock(w)
	switch {
	case w.Resumes:
		t.wait.turn = &by
		x.restart(t)
		return
	case t.Result.Blocked.Resumes: // the client must ask again, but expects no write conflict
		hasNewOwner(t.Result.Response)
	default:
		t.Result.Response = t.Result.Blocked.Released(by)
	}
	t.Wake(t.answer(nil))
}

// passTurn gives a task's turn to the next waiter, if the task had one and has not taken the lock.
func (x *Executor) passTurn(t *Task) {
	if by := t.wait.turn; by != nil {
		t.wait.turn = nil
		x.free(t.wait.lock.Lock, *by)
	}
}
