package txn

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/region"
)

// lockedInMemory returns a store on which transaction 10 has locked the key p, in memory only.
func lockedInMemory(t *testing.T) *leading {
	s := synced(t).caching().inMemory()
	_, step := s.begin("", lockOf(10, 10, "p"))
	require.Equal(t, request.Answer, step)
	require.Empty(t, s.state())
	return s
}

// owners returns the transactions of all locks, by a scan.
func (s *leading) owners() (all []uint64) {
	for _, l := range s.run(&kvrpcpb.ScanLockRequest{StartKey: b("b"), MaxVersion: 1000}).(*kvrpcpb.ScanLockResponse).Locks {
		all = append(all, l.LockVersion)
	}
	return all
}

// lockedPrewrite returns the prewrite of a key that the transaction has locked.
func lockedPrewrite(start, forUpdate uint64, key string) *kvrpcpb.PrewriteRequest {
	req := prewriteOf(start, put(key, "v"))
	req.ForUpdateTs = forUpdate
	req.PessimisticActions = append(req.PessimisticActions, kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK)
	return req
}

// T25: every command that looks for locks sees those in memory.
func TestLocksInMemoryAreSeen(t *testing.T) {
	s := lockedInMemory(t)
	require.Equal(t, "p locked by 10", told(s.run(lockOf(11, 11, "p"))))
	require.NotNil(t, s.run(prewriteOf(11, put("p", "v"))).(*kvrpcpb.PrewriteResponse).Errors[0].Locked)
	status := s.run(&kvrpcpb.CheckTxnStatusRequest{PrimaryKey: b("p"), LockTs: 10})
	require.EqualValues(t, 100, status.(*kvrpcpb.CheckTxnStatusResponse).LockTtl)
	history := s.run(&kvrpcpb.MvccGetByKeyRequest{Key: b("p")}).(*kvrpcpb.MvccGetByKeyResponse)
	require.EqualValues(t, 10, history.Info.Lock.GetStartTs())

	s.runAll(prewriteOf(12, put("e", "v")), lockOf(13, 13, "c"), prewriteOf(14, put("r", "v")), lockOf(15, 15, "s"))
	require.Equal(t, []uint64{13, 12, 10, 14, 15}, s.owners())
	page := s.run(&kvrpcpb.ScanLockRequest{StartKey: b("d"), MaxVersion: 1000, Limit: 2}).(*kvrpcpb.ScanLockResponse)
	require.Len(t, page.Locks, 2)
	require.Equal(t, b("p"), page.Locks[1].Key)

	s.run(&kvrpcpb.TxnHeartBeatRequest{PrimaryLock: b("p"), StartVersion: 10, AdviseLockTtl: 200})
	require.Equal(t, "e:P12 p:S10 r:P14", s.state(), "a heartbeat stores the lock")
}

// T25: each end of a lock removes it from memory, unless the write is rejected.
func TestLocksInMemoryEnd(t *testing.T) {
	onePhase := lockedPrewrite(10, 10, "p")
	onePhase.TryOnePc = true
	for name, end := range map[string][]request.Request{
		"commit":            {lockedPrewrite(10, 10, "p"), commitOf(10, 20, "p")},
		"one phase":         {onePhase},
		"rollback":          {&kvrpcpb.BatchRollbackRequest{StartVersion: 10, Keys: [][]byte{b("p")}}},
		"unlock":            {&kvrpcpb.PessimisticRollbackRequest{StartVersion: 10, ForUpdateTs: 10, Keys: [][]byte{b("p")}}},
		"unlock the region": {&kvrpcpb.PessimisticRollbackRequest{StartVersion: 10, ForUpdateTs: 10}},
		"resolve":           {&kvrpcpb.ResolveLockRequest{StartVersion: 10}},
		"expiry":            {&kvrpcpb.CheckTxnStatusRequest{PrimaryKey: b("p"), LockTs: 10, CurrentTs: keys.MaxTimestamp}},
		"deleted range":     {&kvrpcpb.DeleteRangeRequest{StartKey: b("b"), EndKey: b("q")}},
	} {
		t.Run(name, func(t *testing.T) {
			s := lockedInMemory(t)
			task, _ := s.begin("", end[0])
			s.x.Written(task, &region.ServerIsBusyError{})
			require.Equal(t, []uint64{10}, s.owners())
			s.runAll(end...)
			require.Empty(t, s.owners())
			require.Empty(t, s.x.StopLocksInMemory())
		})
	}
}

// T25: a lock of an earlier leadership counts only if nothing has happened to its key since.
func TestInheritedLocks(t *testing.T) {
	rollback := func(start uint64) request.Request {
		return &kvrpcpb.BatchRollbackRequest{StartVersion: start, Keys: [][]byte{b("p")}}
	}
	for name, tc := range map[string]struct {
		elsewhere []any
		safePoint uint64
		owners    []uint64
	}{
		"nothing, as in a split":  {owners: []uint64{10}},
		"rollback of another":     {elsewhere: []any{rollback(30)}, owners: []uint64{10}},
		"commit of another":       {elsewhere: []any{write(30, 40, "p", "new")}},
		"own rollback":            {elsewhere: []any{rollback(10)}},
		"stored lock of another":  {elsewhere: []any{pessimistic("p", 30, 30)}, owners: []uint64{30}},
		"gc may have removed all": {safePoint: 11},
	} {
		t.Run(name, func(t *testing.T) {
			s := lockedInMemory(t)
			s.term++
			s.given(tc.elsewhere...)
			s.rules.SafePoint = func() uint64 { return tc.safePoint }
			require.Equal(t, tc.owners, s.owners())
			refused := s.run(lockedPrewrite(10, 10, "p")).(*kvrpcpb.PrewriteResponse).Errors
			require.Equal(t, len(tc.owners) == 1 && tc.owners[0] == 10, len(refused) == 0, "%v", refused)
		})
	}
}

// T11: a forced lock that is lost, and taken again by a duplicate after another commit, loses no update.
func TestAReplayedForcedLock(t *testing.T) {
	s := synced(t).caching().inMemory()
	forced := lockOf(10, 10, "p")
	forced.WakeUpMode = forceLock
	s.run(forced)
	s.term++
	s.given(write(30, 40, "p", "new"))
	s.issued(50)
	s.run(forced)
	require.Equal(t, []uint64{10}, s.owners())
	req := lockedPrewrite(10, 10, "p")
	req.ForUpdateTsConstraints = []*kvrpcpb.PrewriteRequest_ForUpdateTSConstraint{{ExpectedForUpdateTs: 10}}
	require.Contains(t, s.run(req).(*kvrpcpb.PrewriteResponse).Errors[0].Abort, errtext.PessimisticLockNotFound)
}

// Before a transfer or a merge the locks are stored, and so are new ones for some time.
func TestSavingLocks(t *testing.T) {
	s := lockedInMemory(t).timed()
	s.runAll(lockOf(11, 11, "c"), &SaveLocksRequest{}, lockOf(12, 12, "d"))
	require.Equal(t, "c:S11 d:S12 p:S10", s.state())
	s.pass(10 * time.Second)
	s.run(lockOf(13, 13, "e"))
	require.Equal(t, [][]byte{keys.EncodeBytes(nil, b("e"))}, s.x.StopLocksInMemory())
	s.run(lockOf(14, 14, "f"))
	require.Equal(t, "c:S11 d:S12 f:S14 p:S10", s.state())
}

// A lock goes through raft if memory is full, or if it replaces another one. A full table drops what is
// forgotten.
func TestLocksThatAreStored(t *testing.T) {
	s := synced(t)
	s.x.KeepLocksInMemory(800) // two locks
	s.runAll(lockOf(10, 10, "c"), lockOf(10, 12, "c"), lockOf(11, 11, "d"), lockOf(12, 12, "e"), lockOf(13, 13, "f"))
	require.Equal(t, "c:S10 f:S13", s.state())
	later := uint64(time.Hour.Milliseconds()) << keys.LogicalBits
	s.runAll(lockOf(later, later, "g"), lockOf(later, later, "h"))
	require.Equal(t, [][]byte{keys.EncodeBytes(nil, b("h"))}, s.x.StopLocksInMemory())
}

// Only a leader may grant a lock that no other store learns of.
func TestAFollowerGrantsNoLock(t *testing.T) {
	req := lockOf(10, 10, "p")
	req.Context = &kvrpcpb.Context{ReplicaRead: true}
	require.False(t, newTask(newKVData(t).rules, req).Target.Replica)
}
