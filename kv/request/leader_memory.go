package request

import (
	"context"
	"time"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request/latch"
	"github.com/shoal-kv/shoal/kv/storage"
)

// A store that leads a region executes all commands on its keys, and every leader before it had lost its
// lease. So the store can answer these questions from its memory:
//
//   - At which timestamp may a transaction commit without asking the scheduler? async_commit.go
//   - Can one of a command's keys be locked? If not, the command does not search for locks. lock_index.go
//   - Can one of its keys have a record that is newer than the start of its transaction? If not, a prewrite
//     does not search for records. recent_records.go
//   - What are the lock and the newest record of a key that it has written or read? record_cache.go
//   - Which pessimistic locks has it granted without a write? memory_locks.go
//
// None of this is stored: a new leader begins with a timestamp that is above everything that earlier leaders
// have done (leadership.go), and with one search for all locks.
//
// The memory becomes invalid in three ways. First, this store writes a key: invalidate withdraws what the
// write may change before it is proposed, and applied adds the new state only after a success. An unknown
// outcome needs no handling, because such a write takes no effect later within the same leadership
// (storage.Storage). Second, another store may have written the key, because the region's term or range has
// changed. No event reports that in time. So each fact names the leadership in which it was learned, a task
// recalls facts before its snapshot, and validIn drops those whose leadership is not the snapshot's. Third,
// keys change without their latches, in a bulk load, the deletion of a range, or the purge of a keyspace: the
// cache is off meanwhile, and empty afterwards (Executor.Bypass).

// leaderMemory is what a store knows of the keys in the regions that it leads. The executor reports four
// events of each task: enter, executed, applied and leave.
type leaderMemory struct {
	// synced has, by region, the term and range for which the store has fetched a timestamp above the versions
	// of all earlier leaders' readers.
	synced map[uint64]*syncedLeadership
	asyncCommits
	lockIndex
	recent  recentRecords
	cache   recordCache
	locks   memoryLocks
	latches *latch.Table
	// decoded is the memory of userKey's result.
	decoded []byte
	// latched is the number of tasks with latches that have entered and not left yet.
	latched int
}

// origin returns the region and the leadership of the task's last snapshot.
func (t *Task) origin() origin { return origin{t.Target.RegionID, t.read.shown} }

func newLeaderMemory(latches *latch.Table) leaderMemory {
	return leaderMemory{
		synced: make(map[uint64]*syncedLeadership),
		asyncCommits: asyncCommits{
			reads: newReadVersions(latches), writers: make(map[*Task]struct{}), committing: make(map[string]*Task),
			marks: marks{bySlot: make([]uint64, latches.Len())}, optimisticScans: make(map[*Task]struct{}),
		},
		recent:  make(recentRecords, latches.Len()),
		latches: latches,
	}
}

// userKey returns the user's key of a memcomparable form, which is valid until the next call.
func (k *leaderMemory) userKey(encoded []byte) (user []byte, ok bool) {
	user, rest, err := keys.DecodeBytes(k.decoded[:0], encoded)
	k.decoded = user
	return user, err == nil && len(rest) == 0
}

// enter is called just before a task takes its snapshot. It returns false if the task must wait for a
// timestamp or for writes in progress; leave returns the task when the last of these writes has ended. issued
// and chooses are those of order.
func (k *leaderMemory) enter(t *Task, issued uint64, chooses bool) (ready bool) {
	t.recalled.unlocked, t.index.findsLocks, t.recalled.cached = nil, false, nil
	t.recalled.listed, t.recalled.noted, t.recalled.keepsFound = nil, nil, false
	if t.Latched() {
		t.index.counted, t.index.notedSince = true, k.began
		k.latched++
	}
	k.searchRecords(t)
	k.locks.show(t)
	k.order(t, issued, chooses)
	if t.order.ahead > 0 {
		return false
	}
	if users := t.knownUsers(); len(users) > 0 {
		k.searchLocks(t, users)
		k.recall(t, users)
	}
	k.listLocks(t)
	return true
}

// knownUsers returns the user keys that the task may look up in the lock index and the record cache before it
// takes its snapshot. A task that a follower may serve has none: the leader's writes pass no follower's
// executor, so its memory would miss them within one term.
func (t *Task) knownUsers() [][]byte {
	users := t.needs.Latches
	if t.needs.Isolated {
		users = t.needs.Keys
	}
	newest := t.needs.Version == keys.MaxTimestamp && len(users) > 1
	if newest || t.needs.Version == 0 || t.Target.Replica {
		return nil
	}
	return users
}

// executed is called after Task.Execute, and before the writes are proposed. It returns false if this store
// had to choose a commit timestamp, and may not do so yet (leadership.go).
func (k *leaderMemory) executed(t *Task) (synced bool) {
	k.learn(t)
	k.keepFound(t)
	if t.optimistic() {
		k.endOptimistic(t)
	}
	if t.read.err == nil && t.order.least > 0 && !t.isSynced() && !t.needs.OptionalBound {
		return false
	}
	t.write.inMemory = false
	if t.read.err == nil && len(t.Result.Writes) > 0 {
		t.write.inMemory = k.keepInMemory(t)
		if !t.write.inMemory {
			k.invalidate(t)
		}
	}
	return true
}

// invalidate withdraws all that a task's writes may make untrue: that their keys are unlocked, that they have
// no recent records, their cached state, and what scans of the present read of them.
func (k *leaderMemory) invalidate(t *Task) {
	k.noteLocks(t)
	k.noteRecords(t)
	k.cache.drop(t)
	k.showWrite(t)
}

// applied is called when a task's writes have been applied.
func (k *leaderMemory) applied(t *Task) {
	if t.write.inMemory {
		return
	}
	k.forgetLocks(t)
	if t.handsOver() {
		k.noteLocks(t) // the next waiter has locked the key again
	}
	k.fill(t)
	k.replaceInMemory(t)
}

// leave is called before a task releases its latches, entered or not. It returns the readers that waited for
// its write, and for no other one.
func (k *leaderMemory) leave(t *Task) (ready []*Task) {
	if t.index.counted {
		t.index.counted = false
		k.latched--
		k.left(t)
	}
	k.cache.endWrite(t)
	ready = k.end(t)
	for _, reader := range ready { // under load, most scans of an open range wait for some write
		k.listLocks(reader)
	}
	return ready
}

// runCommand runs the task's command on a snapshot that also has what the store knows of the command's keys.
func (t *Task) runCommand(ctx context.Context, snap storage.Snapshot, now time.Time) (result Result, err error) {
	t.read.shown = leadershipOf(snap)
	if t.index.findsLocks {
		t.index.foundLocks = allLocks(snap)
	}
	t.read.snapshot = t.validIn(snap)
	if t.batch != nil && t.isSynced() {
		return t.runBatch(ctx, now)
	}
	if command := t.boundCommand(); command != nil {
		return command.Execute(ctx, &t.read.snapshot, now)
	}
	return Result{}, nil // executed returns false for this task
}
