package txn

import (
	"context"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/request/lockwait"
	"github.com/shoal-kv/shoal/proto/region"
)

// waitFairly begins a request that waits for the lock on c, and forces its own.
func (s *leading) waitFairly(name string, start uint64) *request.Task {
	req := lockOf(start, start, "c")
	req.WakeUpMode = forceLock
	task, step := s.begin(name, req)
	require.Equal(s.t, request.Wait, step)
	return task
}

// propose runs a request until it is about to write.
func (s *leading) propose(req request.Request) *request.Task {
	task, step := s.ready(req)
	require.Equal(s.t, request.Write, step)
	return task
}

// withNextWaiter returns a store on which 10 has prewritten c, and 15 and 16 wait for it.
func withNextWaiter(t *testing.T) (s *leading, next, second *request.Task) {
	s = synced(t).timed().caching()
	s.issued(20)
	s.run(prewriteOf(10, put("c", "v")))
	return s, s.waitFairly("next waiter", 15), s.waitFairly("second", 16)
}

// T26: the commit's write has the lock of the oldest waiter, which needs no write of its own.
func TestACommitHandsTheLockOver(t *testing.T) {
	s, next, _ := withNextWaiter(t)
	commit := s.propose(commitOf(10, 20, "c"))
	require.Empty(t, s.woken)
	s.write(commit)
	require.Equal(t, []string{"next waiter"}, s.woken)
	require.Equal(t, request.Answer, s.read(next, request.Read))
	require.Equal(t, `LockedWithConflict, "v" true 20`, told(next.Result.Response))

	require.Equal(t, []string{"next waiter"}, s.woken)
	require.Equal(t, []lockwait.Edge{{Txn: 16, Owner: 15, Key: b("c")}}, s.x.LockWaits())
	newcomer := lockOf(30, 30, "c")
	newcomer.WaitTimeout = -1
	require.Equal(t, "c locked by 15", told(s.run(newcomer)))
}

// The next waiter gets the latch before a request that arrived during the commit.
func TestTheNextWaiterPassesNewcomers(t *testing.T) {
	s, _, _ := withNextWaiter(t)
	commit := s.propose(commitOf(10, 20, "c"))
	s.begin("newcomer", lockOf(30, 30, "c"))
	s.write(commit)
	require.Equal(t, []string{"next waiter"}, s.woken)
}

// A transaction may not know that it has a lock, forced or not. If it locks the key again as of an older
// timestamp, it must not read the older value: it would overwrite the commit in between.
func TestAnUnknownLockHidesNoConflict(t *testing.T) {
	for _, forced := range []bool{true, false} {
		s, next, _ := withNextWaiter(t)
		if !forced {
			s = synced(t)
			s.run(prewriteOf(10, put("c", "v")))
		}
		if s.run(commitOf(10, 20, "c")); forced {
			s.read(next, request.Read)
		} else {
			s.run(lockOf(15, 30, "c"))
		}
		require.Equal(t, "conflict 10@20 PessimisticRetry", told(s.run(lockOf(15, 15, "c"))))
		require.Equal(t, `"v" true`, told(s.run(lockOf(15, 21, "c"))))
	}
}

// T22: after a commit in one phase, the next waiter is answered only when the scheduler has issued its
// timestamp. The store asks for one while the write is in progress.
func TestTheNextWaiterWaitsForATimestamp(t *testing.T) {
	for _, early := range []bool{true, false} {
		s := synced(t).timed().caching()
		s.run(lockOf(10, 10, "c"))
		next := s.waitFairly("next waiter", 15)
		req := lockedPrewrite(10, 10, "c")
		req.TryOnePc = true
		s.issued(15)
		commit := s.propose(req)
		if early {
			s.answer(16)
		}
		require.EqualValues(t, 16, s.write(commit).(*kvrpcpb.PrewriteResponse).OnePcCommitTs)
		if !early {
			require.Equal(t, request.Wait, s.read(next, request.Read))
			s.answer(16)
		}
		require.Equal(t, request.Answer, s.read(next, request.Read))
		require.EqualValues(t, 16, next.Result.Response.(*kvrpcpb.PessimisticLockResponse).Results[0].LockedWithConflictTs)
	}
}

// T26: while its lock is being written, the next waiter is not told that it has none.
func TestTheNextWaiterStaysForTheOutcome(t *testing.T) {
	s, next, _ := withNextWaiter(t)
	commit := s.propose(commitOf(10, 20, "c"))
	s.pass(lockwait.MaxWait)
	require.Equal(t, []string{"second"}, s.woken)
	s.write(commit)
	require.Equal(t, request.Answer, s.read(next, request.Read))
	require.Equal(t, `LockedWithConflict, "v" true 20`, told(next.Result.Response))

	s, next, _ = withNextWaiter(t)
	commit = s.propose(commitOf(10, 20, "c"))
	s.x.GiveUp(next, context.DeadlineExceeded)
	require.True(t, next.Undetermined)
	s.write(commit)
	require.Empty(t, s.woken)
}

// If the commit is not applied, the next waiter waits again. If it has given up, the next waiter has the
// turn.
func TestAHandoverThatFails(t *testing.T) {
	for _, failure := range []error{&region.ServerIsBusyError{}, region.ErrUndetermined} {
		s, next, _ := withNextWaiter(t)
		s.x.Written(s.propose(commitOf(10, 20, "c")), failure)
		require.Equal(t, []string{"next waiter"}, s.woken)
		require.Equal(t, request.Wait, s.read(next, request.Read))
		require.Equal(t, []lockwait.Edge{{Txn: 15, Owner: 10, Key: b("c")}, {Txn: 16, Owner: 10, Key: b("c")}},
			s.x.LockWaits())

		s, next, _ = withNextWaiter(t)
		commit := s.propose(commitOf(10, 20, "c"))
		s.x.GiveUp(next, context.Canceled)
		s.x.Written(commit, failure)
		require.Equal(t, []string{"second"}, s.woken)
	}
}

// T26: in these cases the commit writes no lock, and the waiter has an ordinary turn.
func TestWhatIsNotHandedOver(t *testing.T) {
	commit := commitOf(10, 20, "c")
	rollback := func(start uint64) request.Request {
		return &kvrpcpb.BatchRollbackRequest{StartVersion: start, Keys: [][]byte{b("c")}}
	}
	long := lockedPrewrite(10, 10, "c")
	long.TryOnePc, long.Mutations[0].Value = true, b(strings.Repeat("v", 1000))
	for name, tc := range map[string]struct {
		// waiter begins to wait after first, and before meanwhile.
		waiter                uint64
		first, meanwhile, end request.Request
		inMemory              bool
		maxEntry              int
		refusal               string
	}{
		"next waiter rolled back":              {waiter: 15, meanwhile: rollback(15), end: commit, refusal: "RolledBack"},
		"next waiter rolled back above commit": {waiter: 25, meanwhile: rollback(25), end: commit, refusal: "RolledBack"},
		"owner rolled back":                    {waiter: 15, end: rollback(10)},
		"value not in the snapshot":            {waiter: 15, first: lockOf(10, 10, "c"), end: long},
		"locks in memory":                      {waiter: 15, end: commit, inMemory: true},
		"no room in the entry":                 {waiter: 15, end: commit, maxEntry: 70},
	} {
		t.Run(name, func(t *testing.T) {
			s := synced(t).timed().caching()
			s.issued(25)
			if tc.inMemory {
				s.inMemory()
			}
			if tc.first == nil {
				tc.first = prewriteOf(10, put("c", "v"))
			}
			s.run(tc.first)
			waiter := s.waitFairly("waiter", tc.waiter)
			if tc.meanwhile != nil {
				s.run(tc.meanwhile)
			}
			if tc.maxEntry > 0 {
				s.rules.Limits.MaxEntrySize = tc.maxEntry
			}
			s.write(s.propose(tc.end))
			require.Equal(t, []string{"waiter"}, s.woken)
			locks := s.do(&kvrpcpb.ScanLockRequest{MaxVersion: 100}).(*kvrpcpb.ScanLockResponse).Locks
			require.Empty(t, locks)
			if tc.refusal != "" {
				require.Equal(t, request.Answer, s.read(waiter, request.Read))
				require.Contains(t, told(waiter.Result.Response), tc.refusal)
			}
		})
	}
}
