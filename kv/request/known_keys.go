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
//   - What are the lock and the newest record of a key that it has written? write_cache.go
//   - Which pessimistic locks has it granted without a write? memory_locks.go
//
// None of this is stored: a new leader begins with a timestamp that is above everything that earlier leaders
// have done (leadership.go), and with one search for all locks.

// knownKeys is what a store knows of the keys in the regions that it leads. The executor reports four events
// of each task: enter, executed, applied and leave.
type knownKeys struct {
	// synced has, by region, the term and range for which maxTS is above the versions of all earlier leaders'
	// readers.
	synced map[uint64]*syncedLeadership
	asyncCommits
	lockIndex
	recent  recentRecords
	cache   writeCache
	memory  memoryLocks
	latches *latch.Table
	// decoded is the memory of userKey's result.
	decoded []byte
	// latched is the number of tasks with latches that have entered and not left yet.
	latched int
}

// keyUse is a task's part of knownKeys.
type keyUse struct {
	// least is the least commit timestamp that this store may choose, in the leadership synced. It is not 0
	// while the task is a writer of asyncCommits. readers are the tasks that wait for the end of its write, and
	// ahead is the number of writes for which this task waits.
	least   uint64
	synced  *syncedLeadership
	readers []*Task
	ahead   int
	// issued is the value of maxTS before the snapshot was taken.
	issued uint64
	// shown is the leadership of the last snapshot.
	shown leadership
	// latched is set while the task counts in knownKeys.latched.
	latched bool

	// unlocked is set if no key of the task was locked before the snapshot, under that leadership. findsLocks is
	// set if the task searches for all locks of its region, and foundLocks are their stored keys.
	unlocked   *notedLocks
	findsLocks bool
	foundLocks [][]byte
	// notedSince is the start of the lock index (began) since which the task's locks are noted. The result of
	// its search for all locks is only valid for that start.
	notedSince uint64
	// unchanged is set if no key of the task has a record at or above Needs.Since, under that leadership.
	unchanged *syncedLeadership

	// recalled are the cache's entries for the task's keys; fewRecalled saves an allocation. generation is that
	// of the cache before the task's write. writesNewest is set if the records of this write are the newest ones
	// of their keys, and bypasses if it deletes a range.
	recalled               []*cached
	fewRecalled            [4]*cached
	generation             uint64
	writesNewest, bypasses bool
	// held are the locks in memory that the task may need. inMemory is set if its own locks stay in memory.
	held     []*memoryLock
	inMemory bool
}

// origin returns the region and the leadership of the task's last snapshot.
func (t *Task) origin() origin { return origin{t.Target.RegionID, t.shown} }

func newKnownKeys(latches *latch.Table) knownKeys {
	return knownKeys{
		synced:       make(map[uint64]*syncedLeadership),
		asyncCommits: asyncCommits{writers: make(map[*Task]struct{}), committing: make(map[string]*Task)},
		recent:       make(recentRecords, latches.Len()),
		latches:      latches,
	}
}

// userKey returns the user's key of a memcomparable form, which is valid until the next call.
func (k *knownKeys) userKey(encoded []byte) (user []byte, ok bool) {
	user, rest, err := keys.DecodeBytes(k.decoded[:0], encoded)
	k.decoded = user
	return user, err == nil && len(rest) == 0
}

// enter is called just before a task takes its snapshot. It returns false if the task must wait for writes in
// progress; then leave returns the task when the last of these writes has ended. chooses is set if this store
// may choose commit timestamps.
func (k *knownKeys) enter(t *Task, chooses bool) (ready bool) {
	t.unlocked, t.findsLocks, t.recalled = nil, false, nil
	if t.Latched() {
		t.latched, t.notedSince = true, k.began
		k.latched++
	}
	k.searchRecords(t)
	k.memory.show(t)
	if !k.order(t, chooses) {
		return false
	}
	if users := t.knownUsers(); len(users) > 0 {
		k.searchLocks(t, users)
		k.recall(t, users)
	}
	return true
}

// knownUsers returns the keys of which the task may use what the store knows before the snapshot.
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
func (k *knownKeys) executed(t *Task) (synced bool) {
	k.learn(t)
	if t.err == nil && t.least > 0 && !t.isSynced() {
		return false
	}
	k.maxTS = max(k.maxTS, t.Result.Issued)
	writes := t.err == nil && len(t.Result.Writes) > 0
	if t.inMemory = writes && k.keepInMemory(t); writes && !t.inMemory {
		k.note(t)
		k.noteRecords(t)
		k.cache.invalidate(t)
	}
	return true
}

// applied is called when a task's writes have been applied.
func (k *knownKeys) applied(t *Task) {
	if !t.inMemory {
		if k.forget(t); t.handsOver() {
			k.note(t) // the key is locked again
		}
		k.fill(t)
		k.replaceInMemory(t)
	}
}

// leave is called before a task releases its latches, entered or not. It returns the readers that waited for
// its write, and for no other one.
func (k *knownKeys) leave(t *Task) (ready []*Task) {
	if t.latched {
		t.latched = false
		k.latched--
		k.left(t)
	}
	if t.bypasses {
		t.bypasses = false
		k.cache.endBypass()
	}
	return k.end(t)
}

// in runs the task's command on a snapshot that also has what the store knows of the command's keys.
func (t *Task) in(ctx context.Context, snap storage.Snapshot, now time.Time) (result Result, err error) {
	t.shown = leadershipOf(snap)
	if t.findsLocks {
		t.foundLocks = allLocks(snap)
	}
	t.known = knownSnapshot{
		Snapshot: snap, unlocked: t.unlocked != nil && t.unlocked.leadership == t.shown,
		unchanged: t.unchanged != nil && t.unchanged.leadership == t.shown, closed: t.Target.Closed > 0,
		origin: t.origin(), latched: t.Latched(), recalled: t.recalled, held: t.heldLocks(),
	}
	if command := t.on(); command != nil {
		return command.Execute(ctx, &t.known, now)
	}
	return Result{}, nil // executed returns false for this task
}
