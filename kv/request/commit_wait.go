package request

import (
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
)

// A prewritten lock usually ends within a few milliseconds. A client that is told about it asks for the
// transaction's status, which raises the lock's min_commit_ts with another write through raft, or sleeps for
// much longer than the lock lasts. So a command that meets such a lock first waits here for its end, and then
// runs again.
//
// T23: the wait only delays an answer. The command holds no latch while it waits, runs again from the
// beginning, and is answered with the lock that it has met if the time limit passes first. Unlike the waiters
// of lock_wait.go, these tasks take no turns and are not reported to the deadlock detector: a reader holds no
// lock, and a prewrite waits only for older transactions.

// MaxCommitWait is the longest time that a request waits for prewritten locks, in all its waits together.
const MaxCommitWait = 20 * time.Millisecond

// commitWaits has the tasks that wait for prewritten locks.
type commitWaits struct {
	// byLock is indexed by the lock's stored key, and has the waits in the order of their arrival.
	byLock map[string][]*commitWait
	// size is the number of waits. Above max, tasks are answered at once.
	size, max int
}

// commitWait is a request's wait. The timer refers to it and not to the task, whose memory may be used again.
type commitWait struct {
	// task is nil while the request does not wait.
	task *Task
	lock string
	late bool
}

// awaitCommit makes a task wait for the end of a prewritten lock. It returns false if the task must be
// answered instead.
func (x *Executor) awaitCommit(t *Task) bool {
	key, c := t.Result.Committing, &x.commitWaits
	if x.After == nil || x.stopped || c.size >= c.max || t.Target.Replica {
		return false
	}
	// A reader has no latch, so the lock may have ended since its snapshot. Then nothing would wake it.
	if !x.memory.isNoted(t.Target.RegionID, key) {
		return false
	}
	w := t.wait.commit
	if w == nil {
		w = new(commitWait)
		x.After(MaxCommitWait, func() {
			w.late = true
			if t := c.remove(w); t != nil {
				t.Wake(t.answer(nil))
			}
		})
	}
	if w.late {
		return false
	}
	x.release(t)
	t.step, t.wait.commit, t.wait.key = Wait, w, key
	w.task, w.lock = t, string(keys.EncodeBytes(nil, key))
	c.byLock[w.lock] = append(c.byLock[w.lock], w)
	c.size++
	return true
}

// remove ends a wait, and returns its task. It returns nil if w is nil or does not wait.
func (c *commitWaits) remove(w *commitWait) *Task {
	if w == nil || w.task == nil {
		return nil
	}
	if left := slices.DeleteFunc(c.byLock[w.lock], func(other *commitWait) bool { return other == w }); len(left) > 0 {
		c.byLock[w.lock] = left
	} else {
		delete(c.byLock, w.lock)
	}
	t := w.task
	w.task = nil
	c.size--
	return t
}

// endCommitWaits runs the tasks again that have waited for the locks that a write has deleted.
func (x *Executor) endCommitWaits(writes []storage.Modify) {
	c := &x.commitWaits
	for i := 0; i < len(writes) && c.size > 0; i++ {
		if writes[i].CF != engine.Lock || writes[i].Op != storage.Delete {
			continue
		}
		waits := c.byLock[string(writes[i].Key)]
		delete(c.byLock, string(writes[i].Key))
		for _, w := range waits {
			x.restart(c.remove(w))
		}
	}
}
