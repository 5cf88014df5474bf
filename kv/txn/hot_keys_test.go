package txn

import (
	"context"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
)

// T3: a rollback writes no record where the transaction's prewrite fails anyway, now and later.
func TestRollbacksThatNeedNoRecord(t *testing.T) {
	rollback := func(start uint64) request.Request {
		return &kvrpcpb.BatchRollbackRequest{StartVersion: start, Keys: [][]byte{b("c")}}
	}
	unlock := &kvrpcpb.PessimisticRollbackRequest{StartVersion: 20, ForUpdateTs: 20, Keys: [][]byte{b("c")}}
	younger, older := prewriteOf(20, put("c", "v")), prewriteOf(5, put("c", "v"))
	for name, tc := range map[string]struct {
		before, after []any
		record        bool
	}{
		"newer commit":              {before: []any{write(5, 20, "c", "v")}},
		"newer rollback":            {before: []any{rollback(20)}, after: []any{rollback(30)}},
		"younger lock, committed":   {before: []any{younger}, after: []any{commitOf(20, 30, "c")}},
		"younger lock, rolled back": {before: []any{younger}, after: []any{rollback(20)}},
		"younger pessimistic lock":  {before: []any{lockOf(20, 20, "c")}, after: []any{unlock}, record: true},
		"older lock":                {before: []any{older}, after: []any{rollback(5)}, record: true},
		"older commit":              {before: []any{write(5, 9, "c", "v")}, record: true},
	} {
		t.Run(name, func(t *testing.T) {
			d := newKVData(t)
			d.given(tc.before...)
			require.Equal(t, &kvrpcpb.BatchRollbackResponse{}, d.do(rollback(10)))
			require.Equal(t, tc.record, strings.Contains(d.state(), "c:R10"), d.state())
			d.given(tc.after...)
			for _, late := range []request.Request{prewriteOf(10, put("c", "v")), lockedPrewrite(10, 10, "c")} {
				require.NotEmpty(t, d.do(late).(*kvrpcpb.PrewriteResponse).Errors)
			}
		})
	}
}

// T3: without the record, late requests of a pessimistic transaction can lock the key again. They cannot
// revive the transaction, and the next client removes their lock.
func TestLateLockAfterARollbackWithoutRecord(t *testing.T) {
	d := newKVData(t)
	d.given(write(5, 15, "c", "v"), lockOf(10, 20, "p"), rollbacks(10, "c", "p"))
	require.Equal(t, "c:P5@15 p:R10!", d.state())

	d.given(lockOf(10, 20, "c"), lockedPrewrite(10, 20, "c"))
	require.Equal(t, "c:P10 c:P5@15 p:R10!", d.state())
	require.NotEmpty(t, d.do(lockOf(10, 20, "p")).(*kvrpcpb.PessimisticLockResponse).Errors)
	require.NotEmpty(t, d.do(lockedPrewrite(10, 20, "p")).(*kvrpcpb.PrewriteResponse).Errors)
	require.Equal(t, &kvrpcpb.CheckTxnStatusResponse{}, d.do(status(1)), "rolled back")

	d.given(&kvrpcpb.ResolveLockRequest{StartVersion: 10, Keys: [][]byte{b("c")}})
	require.Equal(t, "c:P5@15 c:R10 p:R10!", d.state())
}

// T3: a client that learns of a rollback relies on it, so its record is written beside a newer one too.
func TestDecisionsAlwaysLeaveARecord(t *testing.T) {
	for _, decide := range []request.Request{
		&kvrpcpb.CheckTxnStatusRequest{PrimaryKey: b("c"), LockTs: 10, RollbackIfNotExist: true},
		&kvrpcpb.CheckSecondaryLocksRequest{Keys: [][]byte{b("c")}, StartVersion: 10},
		&kvrpcpb.CleanupRequest{Key: b("c"), StartVersion: 10},
	} {
		d := newKVData(t)
		d.given(write(5, 20, "c", "v"), decide)
		require.Equal(t, "c:P5@20 c:R10!", d.state(), "%T", decide)
	}
}

// T23: readers and optimistic prewrites wait for a prewritten lock, and run again after its end.
func TestWaitingForACommit(t *testing.T) {
	s := synced(t).timed()
	s.run(prewriteOf(10, put("c", "v")))
	waits := func(name string, req request.Request) *request.Task {
		task, step := s.begin(name, req)
		require.Equal(t, request.Wait, step)
		return task
	}
	get, gone := waits("get", getAtVersion("c", 30)), waits("gone", getAtVersion("c", 30))
	batch := waits("batch", &kvrpcpb.BatchGetRequest{Keys: [][]byte{b("d"), b("c")}, Version: 15})
	prewrite := waits("prewrite", prewriteOf(15, put("c", "w")))
	require.Zero(t, s.x.Holding(), "the owner needs the latch")
	s.x.GiveUp(gone, context.Canceled)

	s.run(commitOf(10, 20, "c"))
	require.Equal(t, []string{"get", "batch", "prewrite"}, s.woken)
	for _, task := range []*request.Task{get, batch, prewrite} {
		require.Equal(t, request.Answer, s.read(task, request.Read))
	}
	require.Equal(t, &kvrpcpb.GetResponse{Value: b("v")}, get.Result.Response)
	require.Equal(t, &kvrpcpb.BatchGetResponse{}, batch.Result.Response)
	require.NotNil(t, prewrite.Result.Response.(*kvrpcpb.PrewriteResponse).Errors[0].Conflict)
	s.pass(request.MaxCommitWait)
	require.Len(t, s.woken, 3)
}

// T23: the time limit covers all waits of a request, and then the answer has the lock.
func TestTheWaitForACommitEnds(t *testing.T) {
	s := synced(t).timed()
	s.runAll(prewriteOf(10, put("c", "v")), prewriteOf(25, put("d", "v")))
	reader, _ := s.begin("reader", &kvrpcpb.BatchGetRequest{Keys: [][]byte{b("c"), b("d")}, Version: 30})
	s.pass(request.MaxCommitWait - 1)
	s.run(commitOf(10, 20, "c"))
	require.Equal(t, request.Wait, s.read(reader, request.Read))
	s.pass(1)
	require.Equal(t, []string{"reader", "reader"}, s.woken)
	require.EqualValues(t, 25, reader.Result.Response.(*kvrpcpb.BatchGetResponse).Pairs[1].Error.Locked.LockVersion)
}

// T23: no request waits for a lock that may stay, or that has already ended.
func TestWhoDoesNotWaitForACommit(t *testing.T) {
	at := func(ms uint64) uint64 { return ms << keys.LogicalBits }
	lock := func(change func(*kvrpcpb.PrewriteRequest)) request.Request {
		req := prewriteOf(10, put("c", "v"))
		change(req)
		return req
	}
	small, pessimisticPrewrite := prewriteOf(10, put("c", "v")), prewriteOf(30, put("c", "w"))
	pessimisticPrewrite.ForUpdateTs = 30
	for name, tc := range map[string][2]request.Request{
		"expired":              {small, getAtVersion("c", at(101))},
		"old":                  {lock(func(r *kvrpcpb.PrewriteRequest) { r.LockTtl = 3000 }), getAtVersion("c", at(1000))},
		"large":                {lock(func(r *kvrpcpb.PrewriteRequest) { r.TxnSize = 16 }), getAtVersion("c", 30)},
		"younger":              {small, prewriteOf(9, put("c", "w"))},
		"pessimistic lock":     {lockOf(10, 10, "c"), prewriteOf(30, put("c", "w"))},
		"pessimistic prewrite": {small, pessimisticPrewrite},
	} {
		s := synced(t).timed()
		s.run(tc[0])
		_, step := s.begin("", tc[1])
		require.Equal(t, request.Answer, step, name)
	}

	s := synced(t).timed().caching()
	s.run(small)
	reader := newTask(s.rules, getAtVersion("c", 30))
	s.x.Start(reader)
	s.run(commitOf(10, 20, "c"))
	require.Equal(t, request.Answer, s.read(reader, request.Read), "the lock ended before the wait")
}

// T23: a batch get does not keep large values while it waits.
func TestALargeAnswerDoesNotWait(t *testing.T) {
	s := synced(t).timed()
	s.runAll(write(6, 7, "d", strings.Repeat("v", maxShortAnswer+1))...)
	s.run(prewriteOf(10, put("c", "v")))
	task, step := s.begin("", &kvrpcpb.BatchGetRequest{Keys: [][]byte{b("c"), b("d")}, Version: 30})
	require.Equal(t, request.Answer, step)
	pairs := task.Result.Response.(*kvrpcpb.BatchGetResponse).Pairs
	require.EqualValues(t, 10, pairs[0].Error.GetLocked().GetLockVersion())
	require.Len(t, pairs[1].Value, maxShortAnswer+1)
}

// T22: a forced lock above a commit in one phase waits until the scheduler has issued that timestamp.
func TestAForcedLockFetchesATimestamp(t *testing.T) {
	s := synced(t).timed()
	require.EqualValues(t, 11, s.run(onePCOf(10, "c")).(*kvrpcpb.PrewriteResponse).OnePcCommitTs)
	req := lockOf(9, 9, "c")
	req.WakeUpMode = forceLock
	task, step := s.begin("lock", req)
	require.Equal(t, request.Wait, step)
	require.Zero(t, s.x.Holding())
	s.answer(11)
	require.Equal(t, request.Write, s.read(task, request.Read))
	require.EqualValues(t, 11, s.write(task).(*kvrpcpb.PessimisticLockResponse).Results[0].LockedWithConflictTs)
}

// Batch gets of few keys share a task set. One with large values leaves it, and is still answered completely.
func TestLargeValuesLeaveTheTaskSet(t *testing.T) {
	d := newKVData(t)
	large := strings.Repeat("v", maxShortAnswer+1)
	d.given(write(1, 2, "c", large), write(3, 4, "d", "v"))
	x := searched(d)
	sets := d.message(
		&kvrpcpb.BatchGetRequest{Keys: [][]byte{b("c"), b("d")}, Version: 9},
		&kvrpcpb.BatchGetRequest{Keys: [][]byte{b("d"), b("e")}, Version: 9})
	require.Len(t, sets, 1)
	x.StartSet(sets[0])
	p := d.read(x, sets[0])
	require.Equal(t, []request.Response{&kvrpcpb.BatchGetResponse{Pairs: []*kvrpcpb.KvPair{pair("d", "v")}}}, responses(p))
	require.Len(t, p.Alone, 1)
	require.True(t, p.Alone[0].TakesLong())
	whole := &kvrpcpb.BatchGetResponse{Pairs: []*kvrpcpb.KvPair{pair("c", large), pair("d", "v")}}
	require.Equal(t, []request.Response{whole}, responses(d.read(x, p.Alone[0])))
}
