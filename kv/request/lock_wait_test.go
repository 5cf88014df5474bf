package request

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request/lockwait"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

func b(s string) []byte { return []byte(s) }

// snapshot is an empty snapshot of a region, in term 7.
type snapshot struct{ engine.Snapshot }

func (snapshot) Region() *metapb.Region { return &metapb.Region{Id: 3} }
func (snapshot) Term() uint64           { return 7 }

func emptySnapshot() storage.Snapshot { return snapshot{memdb.New().NewSnapshot()} }

// scripted is a command on the key "k" with a given result.
type scripted struct {
	result *Result // may change between two runs
}

func (scripted) Needs() (Needs, error) {
	return Needs{Latches: [][]byte{b("k")}, Snapshot: true}, nil
}

func (c scripted) Execute(context.Context, storage.Snapshot, time.Time) (Result, error) {
	return *c.result, nil
}

func (scripted) Fail(f Failure) Response {
	return says(fmt.Sprint("failed: ", f.Text, f.Region.GetMessage()))
}

func says(text string) Response { return &kvrpcpb.RawPutResponse{Error: text} }

// waits is an executor with its timers, the edges that it has reported, and the tasks that it has woken with
// their answers.
type waits struct {
	*Executor
	t      *testing.T
	alarms map[time.Duration][]func()
	edges  []string
	woken  []string
}

func newWaits(t *testing.T) *waits {
	x := &waits{Executor: NewExecutor(64, 8), t: t, alarms: map[time.Duration][]func(){}}
	x.After = func(d time.Duration, ring func()) { x.alarms[d] = append(x.alarms[d], ring) }
	x.Waits = func(e lockwait.Edge, begins bool) {
		x.edges = append(x.edges, fmt.Sprintf("%d-%d %t", e.Txn, e.Owner, begins))
	}
	return x
}

func (x *waits) ring(d time.Duration) {
	alarms := x.alarms[d]
	x.alarms[d] = nil
	for _, ring := range alarms {
		ring()
	}
}

func (x *waits) took() []string {
	woken := x.woken
	x.woken = nil
	return woken
}

var lockOfK = keys.EncodeBytes(nil, b("k"))

func (x *waits) task(name string, result *Result) *Task {
	command := scripted{result}
	t := &Task{plan: plan{command: command}}
	t.needs, _ = command.Needs()
	t.Wake = func(step Step) {
		if step == Answer {
			name += " " + t.Result.Response.(*kvrpcpb.RawPutResponse).Error
		}
		x.woken = append(x.woken, name)
	}
	return t
}

// lock runs a task that meets the lock of transaction 1 on k.
func (x *waits) lock(txn uint64, resumes bool) *Task {
	blocked := &Blocked{
		Edge: lockwait.Edge{Txn: txn, Owner: 1, Key: b("k")}, Lock: lockOfK, Limit: lockwait.MaxWait, Resumes: resumes,
		Released: func(by lockwait.Release) Response { return says(fmt.Sprint("released ", by)) },
		Deadlock: func(cycle []lockwait.Edge) Response { return says(fmt.Sprint("cycle of ", len(cycle))) },
	}
	t := x.task(fmt.Sprint(txn), &Result{Response: says("locked"), Blocked: blocked})
	require.Equal(x.t, Read, x.Start(t))
	x.run(t, Wait)
	return t
}

func (x *waits) run(t *Task, want Step) {
	t.Execute(context.Background(), emptySnapshot(), nil, time.Time{})
	require.Equal(x.t, want, x.Executed(t))
}

// write runs a task that writes.
func (x *waits) write(writes ...storage.Modify) {
	t := x.task("writer", &Result{Writes: writes, Response: says("")})
	require.Equal(x.t, Read, x.Start(t))
	x.run(t, Write)
	require.Equal(x.t, Answer, x.Written(t, nil))
}

func lockBy(txn uint64) storage.Modify {
	l := keys.Lock{Kind: keys.KindPessimistic, Primary: b("k"), StartTS: txn}
	return storage.Modify{Op: storage.Put, CF: engine.Lock, Key: lockOfK, Value: l.AppendTo(nil)}
}

var unlock = storage.Modify{Op: storage.Delete, CF: engine.Lock, Key: lockOfK}

func recordAt(ts uint64, w keys.Write) storage.Modify {
	return storage.Modify{Op: storage.Put, CF: engine.Write, Key: keys.Version(lockOfK, ts), Value: w.AppendTo(nil)}
}

// T22: a write that deletes a lock wakes the oldest waiter. If its client never returns, the next one
// follows.
func TestReleaseWakesTheWaiters(t *testing.T) {
	for name, tc := range map[string]struct {
		record storage.Modify
		want   string
	}{
		"commit":   {recordAt(20, keys.Write{Kind: keys.KindPut, StartTS: 1}), "released {1 20}"},
		"rollback": {recordAt(1, keys.Write{Kind: keys.KindRollback, StartTS: 1}), "released {1 0}"},
		"rollback noted in another's record": {
			recordAt(1, keys.Write{Kind: keys.KindPut, StartTS: 0, OverlappedRollback: true}), "released {1 0}",
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newWaits(t)
			x.lock(9, false)
			x.lock(3, false)
			x.lock(5, false)
			require.Zero(t, x.Holding(), "the owner needs the latch")
			x.write(lockBy(1))
			require.Empty(t, x.took(), "the owner changes its lock")
			x.write(tc.record, unlock)
			require.Equal(t, []string{"3 " + tc.want}, x.took())
			x.ring(lockwait.TurnDelay)
			require.Equal(t, []string{"5 " + tc.want}, x.took())
			x.ring(lockwait.TurnDelay)
			require.Equal(t, []string{"9 " + tc.want}, x.took())
			x.ring(lockwait.MaxWait)
			require.Empty(t, x.took())
			require.Equal(t, []string{"9-1 true", "3-1 true", "5-1 true", "5-1 false", "9-1 false", "3-1 false"}, x.edges)
		})
	}
}

// T22: when the lock is taken again, the other waiters wait for its new owner. The deadlock detector hears
// only of an owner that stays.
func TestWaitersStayForTheNextOwner(t *testing.T) {
	x := newWaits(t)
	for _, txn := range []uint64{3, 5, 7, 9} {
		x.lock(txn, false)
	}
	x.write(unlock)
	x.write(lockBy(3))
	x.edges = nil
	x.ring(lockwait.TurnDelay)
	require.Equal(t, []string{"3 released {1 0}"}, x.took())

	x.write(unlock)
	x.write(lockBy(5))
	require.Equal(t, []string{"5 released {3 0}"}, x.took())
	require.Empty(t, x.edges)
	x.ring(lockwait.ReportDelay)
	require.Equal(t, []string{"7-5 true", "9-5 true"}, x.edges)
	x.ring(lockwait.MaxWait)
	require.Equal(t, []string{"7 locked", "9 locked"}, x.took())
}

// T22: a waiter whose time is up while the lock is free has its turn at once.
func TestTimeIsUpWhileTheLockIsFree(t *testing.T) {
	x := newWaits(t)
	x.lock(3, false)
	x.lock(5, false)
	x.lock(7, true)
	x.write(unlock)
	x.ring(lockwait.MaxWait)
	require.Equal(t, []string{"3 released {1 0}", "5 released {1 0}", "7"}, x.took())
	require.Zero(t, x.locks.Len())
}

// T22: the waiter whose turn it is gets the latch before a request that arrived during the owner's write.
func TestTheTurnPassesNewcomers(t *testing.T) {
	x := newWaits(t)
	x.lock(3, true)
	owner, newcomer := x.task("owner", &Result{Writes: []storage.Modify{unlock}}), x.task("newcomer", &Result{})
	require.Equal(t, []Step{Read, Wait}, []Step{x.Start(owner), x.Start(newcomer)})
	x.run(owner, Write)
	x.Written(owner, nil)
	require.Equal(t, []string{"3"}, x.took())
}

// T22: a task that needs a timestamp keeps its turn while it waits, and passes it on if none arrives.
func TestATurnWaitsForATimestamp(t *testing.T) {
	for _, answers := range []bool{true, false} {
		x := newWaits(t)
		var fetched func(uint64)
		x.Timestamp = func(f func(uint64)) { fetched = f }
		first := x.lock(3, true)
		x.lock(5, true)
		x.alarms[lockwait.MaxWait] = nil // MaxUnanswered is as long
		x.write(unlock)
		first.command = scripted{&Result{Response: says("conflict"), Unissued: 21}}
		x.run(first, Wait)
		require.Equal(t, []string{"3"}, x.took())
		if answers {
			fetched(21)
			require.Equal(t, []string{"3"}, x.took())
			continue
		}
		x.ring(MaxUnanswered)
		require.Len(t, x.woken, 2)
		require.Equal(t, "5", x.woken[1])
	}
}

// A task that resumes takes the lock in the store. The others wait for it instead, until it ends without
// taking the lock.
func TestResumingTakesTheLock(t *testing.T) {
	x := newWaits(t)
	second, first := x.lock(5, true), x.lock(3, true)
	x.lock(7, false)
	x.write(unlock)
	require.Equal(t, []string{"3"}, x.took())
	x.edges = nil
	first.command = scripted{&Result{Response: says("got it"), Writes: []storage.Modify{lockBy(3)}}}
	x.run(first, Write)
	require.Equal(t, Answer, x.Written(first, nil))
	require.Empty(t, x.took())
	x.ring(lockwait.ReportDelay)
	require.Equal(t, []string{"5-1 false", "7-1 false", "5-3 true", "7-3 true"}, x.edges)

	x.write(unlock)
	require.Equal(t, []string{"5"}, x.took())
	second.command = scripted{&Result{Response: says("nothing to lock")}}
	x.run(second, Answer)
	require.Equal(t, []string{"7 released {3 0}"}, x.took())
}

// Whatever ends a task's turn, the next waiter gets the turn.
func TestTurnIsPassedOn(t *testing.T) {
	for name, end := range map[string]func(*waits, *Task){
		"caller gives up": func(x *waits, t *Task) { x.GiveUp(t, context.Canceled) },
		"write is rejected": func(x *waits, t *Task) {
			t.command = scripted{&Result{Writes: []storage.Modify{lockBy(3)}}}
			x.run(t, Write)
			x.Written(t, &region.NotLeaderError{})
		},
		"write has no known outcome": func(x *waits, t *Task) {
			t.command = scripted{&Result{Writes: []storage.Modify{lockBy(3)}}}
			x.run(t, Write)
			x.Written(t, region.ErrUndetermined)
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newWaits(t)
			first := x.lock(3, true)
			x.lock(5, true)
			x.write(unlock)
			require.Equal(t, []string{"3"}, x.took())
			end(x, first)
			require.Equal(t, []string{"5"}, x.took())
		})
	}
}

// The time limit covers all waits of a task together.
func TestLockWaitEnds(t *testing.T) {
	x := newWaits(t)
	x.lock(3, false)
	resumed := x.lock(2, true)
	x.write(unlock)
	require.Equal(t, []string{"2"}, x.took())
	x.ring(lockwait.MaxWait)
	require.Equal(t, []string{"3 locked"}, x.took())
	x.run(resumed, Answer)
	require.Equal(t, says("locked"), resumed.Result.Response)
	require.Zero(t, x.locks.Len())
}

func TestDeadlockEndsAWait(t *testing.T) {
	x := newWaits(t)
	x.lock(3, false)
	x.lock(5, false)
	x.Deadlock([]lockwait.Edge{{Txn: 1, Owner: 3}, {Txn: 3, Owner: 1, Key: b("k")}})
	require.Equal(t, []string{"3 cycle of 2"}, x.took())
	x.Deadlock([]lockwait.Edge{{Txn: 1, Owner: 3}, {Txn: 3, Owner: 1, Key: b("k")}})
	require.Empty(t, x.took(), "news that comes too late")
	first := x.lock(7, false)
	first.Result.Blocked.Deadlock = nil
	x.Deadlock([]lockwait.Edge{{Txn: 1, Owner: 7}, {Txn: 7, Owner: 1, Key: b("k")}})
	require.Empty(t, x.took(), "a request of the same transaction whose wait is not reported")
}

// These waits end because the caller gives up, the executor stops, or the queue is full.
func TestLockWaitsThatAreCutShort(t *testing.T) {
	x := newWaits(t)
	gone := x.lock(3, false)
	require.Equal(t, Answer, x.GiveUp(gone, context.DeadlineExceeded))
	x.lock(5, false)
	x.lock(4, false)
	x.Stop()
	require.Len(t, x.woken, 2)
	require.Contains(t, x.woken[0], "5 failed")
	require.Zero(t, x.locks.Len())
	require.Empty(t, x.blocked)

	x = newWaits(t)
	x.locks.Max = 0
	full := x.task("", &Result{Response: says("locked"), Blocked: &Blocked{Lock: lockOfK}})
	require.Equal(t, Read, x.Start(full))
	x.run(full, Answer)
	require.Zero(t, x.Holding())
}

// A request can be a chain of commands. Each has its own latches, and a failure ends the chain.
func TestNextCommand(t *testing.T) {
	x := newWaits(t)
	second := scripted{&Result{Response: says("second"), Writes: []storage.Modify{unlock}}}
	first := x.task("", &Result{Next: second})
	waits := x.task("other", &Result{Response: says("")})
	require.Equal(t, []Step{Read, Wait}, []Step{x.Start(first), x.Start(waits)})
	x.run(first, Wait)
	require.Equal(t, []string{"other"}, x.took())
	x.run(waits, Answer)
	require.Len(t, x.took(), 1)
	x.run(first, Write)
	require.Equal(t, Answer, x.Written(first, nil))
	require.Equal(t, says("second"), first.Result.Response)

	failing := x.task("", &Result{Writes: []storage.Modify{unlock}, Next: second})
	require.Equal(t, Read, x.Start(failing))
	x.run(failing, Write)
	require.Equal(t, Answer, x.Written(failing, region.ErrUndetermined))
}

// After the time limit, a client learns that the lock has a new owner, if the change is recent.
func TestTheAnswerTellsOfANewOwner(t *testing.T) {
	for _, recent := range []bool{true, false} {
		x := newWaits(t)
		resp := &kvrpcpb.PessimisticLockResponse{Errors: []*kvrpcpb.KeyError{{Locked: &kvrpcpb.LockInfo{LockVersion: 1}}}}
		blocked := &Blocked{Edge: lockwait.Edge{Txn: 9, Owner: 1, Key: b("k")}, Lock: lockOfK, Limit: lockwait.MaxWait}
		task := x.task("9", &Result{Response: resp, Blocked: blocked})
		answered := false
		task.Wake = func(Step) { answered = true }
		require.Equal(t, Read, x.Start(task))
		x.run(task, Wait)
		x.write(lockBy(2))
		if !recent {
			x.ring(lockwait.Recent)
		}
		x.ring(lockwait.MaxWait)
		require.True(t, answered)
		require.Equal(t, recent, resp.Errors[0].Locked.DurationToLastUpdateMs == 299)
		require.Equal(t, !recent, resp.Errors[0].Locked.DurationToLastUpdateMs == 0)
	}
}
