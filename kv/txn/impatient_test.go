package txn

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/request/lockwait"
	"github.com/shoal-kv/shoal/proto/errtext"
)

// T27: a commit between for_update_ts and the start is a conflict, whether or not the leader remembers it.
func TestALockFromBeforeTheStart(t *testing.T) {
	for _, s := range []*leading{newLeading(t), synced(t), synced(t).caching().inMemory()} {
		s.runAll(plan(write(6, 7, "c", "100"), write(11, 12, "c", "150"))...)
		req := lockOf(20, 10, "c")
		require.Equal(t, "conflict 11@12 PessimisticRetry", told(s.run(req)))
		req.WakeUpMode = forceLock
		s.issued(20)
		require.Equal(t, `LockedWithConflict, "150" true 12`, told(s.run(req)))
		require.Equal(t, `"" false`, told(s.run(lockOf(20, 10, "d"))))

		s.rules.SafePoint = func() uint64 { return 15 }
		require.Contains(t, told(s.run(lockOf(20, 10, "e"))), errtext.GCTooEarly, "gc may have removed a deletion")
	}
}

// T27: a prewrite that does not rely on a lock gets the same answer with and without that lock.
func TestAnUnknownLockChangesNoPrewrite(t *testing.T) {
	refused := 0
	for _, action := range []kvrpcpb.PrewriteRequest_PessimisticAction{
		kvrpcpb.PrewriteRequest_SKIP_PESSIMISTIC_CHECK, kvrpcpb.PrewriteRequest_DO_CONSTRAINT_CHECK,
	} {
		for _, op := range []kvrpcpb.Op{kvrpcpb.Op_Put, kvrpcpb.Op_Insert, kvrpcpb.Op_CheckNotExists} {
			for _, committed := range []uint64{5, 15, 25} {
				req := pessimisticPrewrite(10, 20, action)
				req.Mutations[0].Op = op
				unlocked, locked := newKVData(t), newKVData(t)
				unlocked.given(write(4, committed, "c", "other"))
				locked.given(write(4, committed, "c", "other"), lockOf(10, 30, "c"))
				want := unlocked.do(req).(*kvrpcpb.PrewriteResponse)
				require.Equal(t, want, locked.do(req), "%s, %s, a commit at %d", action, op, committed)
				refused += len(want.Errors)
			}
		}
	}
	require.Equal(t, 15, refused)
}

// T27: a client that has overlooked a failed prewrite is not told that it has committed.
func TestACommitWithoutAPrewrite(t *testing.T) {
	d := newKVData(t)
	d.given(lockOf(10, 10, "c", "p"), lockedPrewrite(10, 10, "c"))
	resp := d.do(commitOf(10, 20, "c", "p")).(*kvrpcpb.CommitResponse)
	require.Contains(t, resp.Error.GetRetryable(), errtext.TxnLockNotFound)
	require.Equal(t, "c:P10 p:S10", d.state())
}

// afterTTL is a timestamp at which the locks of these tests have expired.
const afterTTL = 101 << keys.LogicalBits

// stepOf begins a request, and returns the step at which it stops.
func (s *leading) stepOf(req request.Request) request.Step {
	_, step := s.begin("", req)
	return step
}

// T28: each transaction hears of an expired lock at once, and then waits for a period.
func TestAnExpiredLockIsNamedAtOnce(t *testing.T) {
	s := synced(t).timed()
	s.run(lockOf(10, 10, "c"))
	require.Equal(t, request.Wait, s.stepOf(lockOf(11, afterTTL-1, "c")))
	for range 11 {
		require.Zero(t, s.x.ExpiredLockOwner())
		for _, txn := range []uint64{12, 13} {
			require.Equal(t, "c locked by 10", told(s.run(lockOf(txn, afterTTL, "c"))))
			require.Equal(t, request.Wait, s.stepOf(lockOf(txn, afterTTL, "c")))
		}
		s.pass(lockwait.MaxWait)
	}
	require.EqualValues(t, 10, s.x.ExpiredLockOwner())
	s.pass(time.Minute)
	require.Zero(t, s.x.ExpiredLockOwner())
	require.Empty(t, s.rings)
}

// T28: however an expired lock ends, the key is free for a new request.
func TestAnExpiredLockIsNotHandedOver(t *testing.T) {
	for _, end := range []request.Request{
		&kvrpcpb.CheckTxnStatusRequest{PrimaryKey: b("c"), LockTs: 10, CurrentTs: afterTTL},
		&kvrpcpb.ResolveLockRequest{StartVersion: 10, CommitVersion: 20, Keys: [][]byte{b("c")}},
		commitOf(10, 20, "c"), rollbacks(10, "c"),
	} {
		s, next, _ := withNextWaiter(t)
		newcomer := lockOf(afterTTL, afterTTL, "c")
		require.Equal(t, "c locked by 10", told(s.run(newcomer)))
		s.run(end)
		require.Empty(t, s.run(newcomer).(*kvrpcpb.PessimisticLockResponse).Errors, "%T", end)
		s.run(rollbacks(afterTTL, "c"))
		require.Empty(t, s.woken)
		s.pass(lockwait.MaxWait)
		require.Equal(t, []string{"next waiter", "second"}, s.woken)
		require.Equal(t, "c locked by 10, Failed", told(next.Result.Response))
		require.Zero(t, s.x.Blocked())
	}
}

func TestAnExtendedLockIsHandedOver(t *testing.T) {
	s, _, _ := withNextWaiter(t)
	s.run(&kvrpcpb.TxnHeartBeatRequest{PrimaryLock: b("c"), StartVersion: 10, AdviseLockTtl: 200})
	s.get("d", afterTTL)
	s.run(commitOf(10, afterTTL+1, "c"))
	require.Equal(t, []string{"next waiter"}, s.woken)
}

// T28: a rollback ends the waits of the requests that it covers.
func TestARollbackEndsAWait(t *testing.T) {
	s, next, _ := withNextWaiter(t)
	rollback := &kvrpcpb.PessimisticRollbackRequest{StartVersion: 15, ForUpdateTs: 14, Keys: [][]byte{b("c")}}
	s.run(rollback)
	require.Empty(t, s.woken, "the rollback of an earlier attempt")
	rollback.ForUpdateTs = 15
	s.run(rollback)
	require.Equal(t, []string{"next waiter"}, s.woken)
	require.Equal(t, "c locked by 10, Failed", told(next.Result.Response))
	s.run(commitOf(10, 20, "c"))
	require.EqualValues(t, 16, s.lock("c").StartTS)
}

// T28: the repetition would otherwise wait for a second, or get the lock again after its transaction's end.
func TestARequestDoesNotWaitForItsOwnTransaction(t *testing.T) {
	s, _, _ := withNextWaiter(t)
	s.waitFairly("repetition", 15)
	s.run(commitOf(10, 20, "c"))
	require.Equal(t, []string{"repetition", "next waiter"}, s.woken)
	require.Equal(t, []lockwait.Edge{{Txn: 16, Owner: 15, Key: b("c")}}, s.x.LockWaits())
}

// T28: after an abandoned lock, only a waiter that asks again gets the key.
func TestWaitersAskAgainAfterAnAbandonedLock(t *testing.T) {
	s, _, _ := withNextWaiter(t)
	s.run(&kvrpcpb.CheckTxnStatusRequest{PrimaryKey: b("c"), LockTs: 10, CurrentTs: afterTTL})
	commitBeforeAWaiter := func(start uint64) *request.Task {
		s.run(prewriteOf(start, put("c", "v")))
		waiter := s.waitFairly("waiter", start+1)
		s.run(commitOf(start, start+2, "c"))
		return waiter
	}
	resp := commitBeforeAWaiter(afterTTL).Result.Response.(*kvrpcpb.PessimisticLockResponse)
	require.Nil(t, s.lock("c"))
	require.Equal(t, []string{"waiter"}, s.woken)
	require.NotZero(t, resp.Errors[0].GetLocked().GetDurationToLastUpdateMs(), "the client repeats the request at once")

	s.pass(s.x.AskAgainFor)
	commitBeforeAWaiter(afterTTL + 10)
	require.EqualValues(t, afterTTL+11, s.lock("c").StartTS)
}
