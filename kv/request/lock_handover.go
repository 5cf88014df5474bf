package request

import (
	"bytes"
	"context"
	"time"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request/lockwait"
	"github.com/shoal-kv/shoal/kv/storage"
)

// On a hot key, each owner of the lock waits for its raft entries in sequence: for its lock, and then for its
// commit. If the next waiter locks fairly (Blocked.Resumes), the commit's entry can contain that waiter's
// lock too, which saves one round of raft for each owner.
//
// For example, transaction 10 commits a key at 20 while 15 waits. After the commit's command, the command of
// 15 runs under the same latch, on the same snapshot with the new record and without the lock. Its lock is
// added to the commit's writes, and its answer is dropped. When the entry has ended, the next waiter runs
// again like any waiter, and finds its own lock like a repeated request.
//
// T26: the next waiter gets the lock that it would get if it ran just after the commit. It is not answered
// while the entry is in progress, because its client would not know of the lock and would not remove it. If
// its second run fails, the lock stays for the client's next attempt, like any lock whose answer is lost.

// handover is a task's chance to pass a lock to the next waiter.
type handover struct {
	waiter *lockwait.Waiter
	// lock is the stored key, and owner the transaction that has locked it.
	lock  []byte
	owner uint64
	// command is the waiter's Needs.Issued. It is nil if locks are kept in memory, where they need no entry.
	command func(issued uint64) Command
	// writes has the waiter's lock. next is set once they are among the task's writes.
	writes []storage.Modify
	next   *Task
}

// findNextWaiter returns the handover for the first of a task's keys whose first waiter resumes, or nil. The
// task holds its latches, so no other waiter can arrive before its write has ended.
func (x *Executor) findNextWaiter(t *Task) *handover {
	if x.locks.Len() == 0 || len(t.needs.Latches) > FewKeys {
		return nil
	}
	var space [64]byte
	for _, user := range t.needs.Latches {
		line := x.locks.At(keys.EncodeBytes(space[:0], user))
		if len(line) == 0 || !line[0].Resumes || x.hasExpired(line[0].Expires) {
			continue
		}
		h := &handover{waiter: line[0], lock: line[0].Lock, owner: line[0].Owner}
		if x.memory.locks.limit == 0 {
			h.command = x.blocked[h.waiter].needs.Issued
		}
		return h
	}
	return nil
}

// lockForNextWaiter returns the writes of the next waiter's command, if the task's own writes commit the key
// and the command then locks it. In every other case, also after an error, the next waiter has an ordinary
// turn.
func (t *Task) lockForNextWaiter(ctx context.Context, snap storage.Snapshot, now time.Time) []storage.Modify {
	h, writes := t.write.handover, t.Result.Writes
	record, commitTS := commitOf(writes, h.lock, h.owner)
	if h.command == nil || record == nil || !unlocksWithoutValues(writes, h.lock) {
		return nil
	}
	committed := &knownSnapshot{
		Snapshot: snap, origin: t.origin(), latched: true, unlocked: true,
		recalled: []*cached{{origin: t.origin(), key: h.lock, value: record, commitTS: commitTS}},
	}
	// The next waiter's second run waits until the scheduler has issued commitTS (T22).
	result, err := h.command(commitTS).Execute(ctx, committed, now)
	if err != nil || checkVersion(result.Version, t.safePoint) != nil ||
		SizeOf(writes)+SizeOf(result.Writes) > t.maxEntry {
		return nil
	}
	return result.Writes
}

// unlocksWithoutValues reports whether writes delete a lock, and store no value apart from its record. The
// next waiter could not read such a value from the snapshot.
func unlocksWithoutValues(writes []storage.Modify, lock []byte) (unlocks bool) {
	for _, m := range writes {
		if m.CF == engine.Default {
			return false
		}
		unlocks = unlocks || m.CF == engine.Lock && m.Op == storage.Delete && bytes.Equal(m.Key, lock)
	}
	return unlocks
}

// handOver adds the next waiter's lock to the writes that a task is about to propose. The next waiter's
// command has assumed that the commit record is the key's newest record. The lock is handed over only if the
// store knows that this is true: a newer record could be the next waiter's own rollback.
//
// The next waiter needs a proof that the scheduler has issued the commit timestamp (T22). A timestamp is
// fetched while the entry is in progress, also if the lock is not handed over.
func (x *Executor) handOver(t *Task) {
	h := t.write.handover
	if h == nil || x.blocked[h.waiter] == nil {
		return
	}
	if _, commitTS := commitOf(t.Result.Writes, h.lock, h.owner); commitTS > x.issued && x.Timestamp != nil {
		x.unverified = true
		x.fetch()
	}
	if len(h.writes) == 0 || !t.write.newest {
		return
	}
	h.next = x.unblock(h.waiter)
	h.next.step = Write // if its caller gives up, the outcome is undetermined
	t.Result.Writes = append(t.Result.Writes, h.writes...)
	x.memory.noteLocks(t) // like every proposed lock (T16), although the owner's lock has the same key
}

// handsOver reports whether the task's writes include the next waiter's lock.
func (t *Task) handsOver() bool { return t.write.handover != nil && t.write.handover.next != nil }

// resumeNextWaiter runs a task's next waiter again after the task's write has ended. If the write may not
// have been applied, the next waiter has an ordinary turn.
func (x *Executor) resumeNextWaiter(t *Task, applied bool) {
	if !t.handsOver() {
		return
	}
	h := t.write.handover
	by := lockwait.Release{Owner: h.owner}
	switch {
	case h.next.step == Write:
		if h.next.wait.inherited = applied; !applied {
			h.next.wait.turn = &by
		}
		x.restart(h.next)
	case !applied: // the next waiter's caller has given up
		x.free(h.lock, by)
	}
}
