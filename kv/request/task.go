package request

import (
	"cmp"
	"context"
	stderrors "errors"
	"fmt"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/fair"
	"github.com/shoal-kv/shoal/kv/request/latch"
	"github.com/shoal-kv/shoal/kv/request/lockwait"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// Task is one request that an Executor processes.
type Task struct {
	// Target is the region of the request, and MaxDuration its time limit; 0 means none.
	Target      storage.Target
	MaxDuration time.Duration
	// Uses are the keys that the request names. They do not change, also if the task is rejected.
	Uses Uses
	// Wake continues a task that waited. The shell sets it before Start. It is called once after each Wait,
	// unless GiveUp ends the wait. It runs within a method of the Executor, and must not call the Executor.
	Wake func(Step)
	// Client receives the response.
	Client Client
	// Owner belongs to the shell. The Executor does not read it.
	Owner any
	// CheckRegion returns an error if the client may not use all keys of the region. It is nil if the request
	// names its keys, or if the client may use every key.
	CheckRegion func(*metapb.Region) error

	// Result has the writes from the step Write onwards, and the response at the step Answer. Term is the term
	// in which the writes must be proposed; 0 means any. Failure is set if the response reports one.
	Result  Result
	Term    uint64
	Failure Failure
	// Code is that of the failure.
	Code errcode.Code
	// Undetermined is set if the answer came before the outcome of the writes: they may be applied, now or
	// later.
	Undetermined bool

	plan
	// step is the task's state, which other tasks' events change. next is the step that the executor has last
	// returned for it within a task set.
	step, next Step
	// latches is nil unless the task holds latches, or waits for them.
	latches *latch.Set
	// batch is nil unless the task is the head of a batch (batch.go). Its needs are then those of all members.
	batch *batch

	// Each phase has its own state. A task that waits, or has a further command, passes through them again.
	wait     waiting      // in a queue
	order    ordering     // among readers and writers, before the snapshot (async_commit.go)
	recalled recollection // from the leader's memory, before the snapshot (known_snapshot.go)
	index    indexing     // what the task contributes to the index of locks (lock_index.go)
	read     reading      // the step Read
	write    writing      // the step Write
}

// plan is what a task is going to do.
type plan struct {
	command Command
	needs   Needs
	// refusal is the reason why the request cannot be served, or nil.
	refusal error
	// continued is set once the task runs a further command (Result.Next).
	continued bool
	// follower is set if a follower may serve the task once the leader knows its version.
	follower bool
	// safePoint is Rules.SafePoint, and maxEntry is Limits.MaxEntrySize.
	safePoint func() uint64
	maxEntry  int
}

// waiting is the state of a task that waits for latches, for a timestamp, or for another transaction.
type waiting struct {
	// place counts the task in the limit of its queue, and arrival orders the tasks that wait.
	place   fair.Place[string]
	arrival uint64
	// request is the number of the first request for a timestamp that serves the task (fetch_timestamp.go).
	request uint64
	// key is the result of AwaitedKey.
	key []byte
	// unverified is a timestamp that the scheduler must be known to have issued before the task runs, or 0.
	unverified uint64
	// lock is the wait of a lock request (lock_wait.go), and commit the wait for a prewritten lock
	// (commit_wait.go). Both stay set after a wait has ended, because their time limits cover all waits of the
	// task.
	lock   *lockwait.Waiter
	commit *commitWait
	// turn is set while it is the task's turn to take the lock. inherited is set if the previous owner's commit
	// has written the task's lock (lock_handover.go).
	turn      *lockwait.Release
	inherited bool
	// alone is set if the task has left a batch without an answer, until its next execution.
	alone bool
	// yield is set from the time at which the task has yielded to the holder of a turn (yield.go).
	yield *yielding
}

// reading is the last execution of a task's command.
type reading struct {
	// shown is the leadership in which the snapshot was taken.
	shown    leadership
	snapshot knownSnapshot
	err      error
}

// writing describes a task's writes, from their proposal to their outcome.
type writing struct {
	// inMemory is set if the writes are locks that stay in memory, so that nothing is proposed.
	inMemory bool
	// newest is set if the written records are the newest ones of their keys.
	newest bool
	// bypasses is set if the writes delete a range, and records if they change records under latches. generation
	// is that of the cache at the proposal.
	bypasses, records bool
	generation        uint64
	// handover is set if another task waits to take the lock of one of this task's keys.
	handover *handover
}

// Reset makes t the task of a command. c is the Context of its request.
func (t *Task) Reset(r *Rules, command Command, c *kvrpcpb.Context) {
	*t = Task{MaxDuration: MaxDuration(c)}
	t.command, t.safePoint, t.maxEntry = command, r.SafePoint, r.Limits.MaxEntrySize
	var invalid error
	t.needs, invalid = command.Needs()
	t.Uses = t.needs.Uses
	t.Target, t.refusal = TargetOf(c)
	if t.refusal = cmp.Or(t.refusal, invalid); t.refusal == nil {
		t.readClosed(r, c)
	}
	switch newest := t.needs.Newest; {
	case t.refusal != nil:
		t.needs = Needs{} // it is answered before it needs anything
	case newest > 0 && r.MustVerify != nil && r.MustVerify(newest):
		t.wait.unverified = newest
	}
	if t.needs.OnFullDisk {
		t.Target.AllowedOn = disk_usage.DiskUsage_AlreadyFull
	}
	t.Target.Upkeep = t.needs.Upkeep
	t.limitReplica()
}

// TargetOf returns the region that a Context names. The error is the reason why no request with this Context
// can be served.
func TargetOf(c *kvrpcpb.Context) (storage.Target, error) {
	at := storage.Target{
		RegionID: c.GetRegionId(), PeerID: c.GetPeer().GetId(), StoreID: c.GetPeer().GetStoreId(),
		Epoch: c.GetRegionEpoch(), Term: c.GetTerm(), Replica: c.GetReplicaRead(), AllowedOn: clientAllows(c),
	}
	if v := c.GetApiVersion(); v != keyspace.V1 && v != keyspace.V2 {
		return at, &InvalidError{
			Reason: fmt.Sprintf("api version in request does not match with the storage: request %s, storage %s or %s", v,
				keyspace.V1, keyspace.V2),
		}
	}
	return at, nil
}

// MaxDuration returns the time limit that a Context sets; 0 means none.
func MaxDuration(c *kvrpcpb.Context) time.Duration {
	return time.Duration(c.GetMaxExecutionDurationMs()) * time.Millisecond
}

// Refuse makes Executor.Start answer the task with err. A task that is already rejected keeps its reason.
func (t *Task) Refuse(err error) {
	if t.refusal == nil {
		t.refusal, t.needs = err, Needs{}
	}
}

// Refused reports whether the task will be answered with an error in any case.
func (t *Task) Refused() bool { return t.refusal != nil }

// Latched reports whether the task uses latches.
func (t *Task) Latched() bool { return len(t.needs.Latches) > 0 }

// Blind reports whether the task needs neither latches nor a snapshot: its first step is Write or Answer.
func (t *Task) Blind() bool { return !t.needs.Snapshot && !t.Latched() }

// Present reports whether the task reads without a timestamp.
func (t *Task) Present() bool { return t.needs.Present }

// FindsLocks reports whether the task searches for all locks of its region, which may take long.
func (t *Task) FindsLocks() bool { return t.index.findsLocks }

// takesLong reports whether the task must not delay a task set, even if its first command is short.
func (t *Task) takesLong() bool { return t.index.findsLocks || t.continued }

// Execute carries out the command on a snapshot that was taken after the step Read, and closes the snapshot.
// err is the error of taking it. now is a time after it was taken. Executor.Executed must follow.
func (t *Task) Execute(ctx context.Context, snap storage.Snapshot, err error, now time.Time) {
	if err == nil {
		t.Term = snap.Term()
		if t.CheckRegion != nil {
			err = t.CheckRegion(snap.Region())
		}
		if err == nil {
			err = t.checkClosed(snap.Region())
		}
		if err == nil {
			t.Result, err = t.runCommand(ctx, snap, now)
		}
		if err == nil && t.write.handover != nil {
			t.write.handover.writes = t.lockForNextWaiter(ctx, snap, now)
		}
		if closeErr := snap.Close(); err == nil && closeErr != nil {
			err = Internal(closeErr, "closing a snapshot")
		}
		if err == nil {
			err = checkVersion(t.Result.Version, t.safePoint)
		}
	}
	t.read.err = err
}

// answer ends the task with its result, or with an error.
func (t *Task) answer(err error) Step {
	t.Undetermined = stderrors.Is(err, region.ErrUndetermined)
	if t.needs.Once && t.Undetermined {
		err = errors.New(err.Error()) // no region error: the client does not repeat it
	}
	if t.Failure = NewFailure(err, t.Target.RegionID).For(t.Client); err != nil {
		t.Result.Response, t.Code = t.command.Fail(t.Failure), errcode.Of(err)
	}
	t.step = Answer
	return Answer
}

// clientAllows returns the highest disk usage at which a client allows its writes. As in TiKV, no option lets
// a client add data to a disk that is already full.
func clientAllows(c *kvrpcpb.Context) disk_usage.DiskUsage {
	if c.GetDiskFullOpt() == kvrpcpb.DiskFullOpt_NotAllowedOnFull {
		return disk_usage.DiskUsage_Normal
	}
	return disk_usage.DiskUsage_AlmostFull
}
