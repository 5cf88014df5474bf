package txn

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/gap"
)

// gc visits a region page by page, and a key with many versions in several steps.
func TestCollect(t *testing.T) {
	d := newKVData(t)
	const versions = 2*collectRecords + 100
	for i := range uint64(versions) {
		d.given(write(10*i+10, 10*i+15, "many", "v"))
	}
	for i := range collectVisits {
		d.given(write(10, 15, fmt.Sprintf("k%04d", i), "old"), write(20, 25, fmt.Sprintf("k%04d", i), "new"))
	}
	d.given(write(10, 15, "p", "old"), write(20, 25, "p", ""))
	pages, deleted := 0, 0
	for req := (&GCPageRequest{SafePoint: 10*versions + 10}); ; pages++ {
		resp := d.do(req).(*GCPage)
		require.Nil(t, resp.Error)
		deleted += resp.Deleted
		if req.From = resp.Next; req.From == nil {
			break
		}
	}
	require.Equal(t, versions-1+collectVisits+2, deleted)
	require.Equal(t, 3, pages, "two begin with the key of many versions")
	state := d.state()
	require.Equal(t, 1+collectVisits, len(strings.Fields(state)))
	require.Contains(t, state, fmt.Sprintf("many:P%d@%d", 10*versions, 10*versions+5))
	require.NotContains(t, state, "p:")
}

// gc marks the deletions that it removes, and a batch get with LastChanges reports the resulting gaps.
func TestLastChangesOutliveGC(t *testing.T) {
	s := synced(t)
	s.given(write(10, 15, "gone", "v"), write(20, 25, "gone", ""), write(10, 15, "kept", "v"), write(40, 45, "late", ""))
	task, step := s.ready(&GCPageRequest{SafePoint: 30})
	require.Equal(t, request.Write, step)
	var marked []string
	for _, m := range task.Result.Writes {
		if string(m.Value) == gap.OfDeletion {
			marked = append(marked, string(m.Key))
		}
	}
	require.Equal(t, []string{string(keys.Version(encodeBound(b("gone")), 25))}, marked)
	s.write(task)

	gaps := gap.List{{Start: encodeBound(b("g")), End: encodeBound(b("m")), Cause: gap.Collected, Timestamp: 25}}
	s.apply([]storage.Modify{{Op: storage.Put, CF: engine.Local, Key: keys.Gaps(s.region.Id), Value: gaps.Encode()}})
	var got []string
	for _, p := range s.run(&kvrpcpb.BatchGetRequest{
		Context: &kvrpcpb.Context{TxnSource: atomicpb.LastChanges}, Version: 50,
		Keys: [][]byte{b("gone"), b("kept"), b("late"), b("never")},
	}).(*kvrpcpb.BatchGetResponse).Pairs {
		got = append(got, fmt.Sprintf("%s %d %s", p.Key, p.CommitTs, p.Value))
	}
	require.Equal(t, []string{"gone 25 unrecorded", "kept 15 ", "late 45 ", "never 0 unrecorded"}, got)
}

// T9: a transaction below the txn safe point can read nothing and lock nothing, but it can end. A transaction
// at the safe point continues.
func TestSafePointRefuses(t *testing.T) {
	point := uint64(0)
	d := newKVData(t)
	d.rules.SafePoint = func() uint64 { return point }
	d.given(write(5, 6, "c", "old"), prewriteOf(9, put("p", "1"), put("d", "1")), pessimistic("l", 9, 9),
		commitOf(9, 12, "p"))
	point = 10
	lockOf := func(start uint64) request.Request {
		return &kvrpcpb.PessimisticLockRequest{
			StartVersion: start, ForUpdateTs: start, PrimaryLock: b("x"),
			Mutations: []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_PessimisticLock, Key: b("x")}},
		}
	}
	own := prewriteOf(9, put("l", "1"))
	own.ForUpdateTs = 9
	for _, c := range []struct {
		name    string
		req     request.Request
		refused bool
	}{
		{"get", &kvrpcpb.GetRequest{Key: b("c"), Version: 9}, true},
		{"get at the safe point", &kvrpcpb.GetRequest{Key: b("c"), Version: 10}, false},
		{"batch get", &kvrpcpb.BatchGetRequest{Keys: [][]byte{b("c")}, Version: 9}, true},
		{"scan", &kvrpcpb.ScanRequest{StartKey: b("b"), Limit: 1, Version: 9}, true},
		{"new lock", prewriteOf(9, put("c", "1")), true},
		{"new lock that meets another", prewriteOf(8, put("d", "1")), true},
		{"new lock at the safe point", prewriteOf(10, put("c", "1")), false},
		{"repeated prewrite", prewriteOf(9, put("d", "1")), false},
		{"repeated prewrite after the commit", prewriteOf(9, put("p", "1")), false},
		{"own pessimistic lock", own, false},
		{"pessimistic lock", lockOf(9), true},
		{"pessimistic lock at the safe point", lockOf(10), false},
		{"heartbeat", &kvrpcpb.TxnHeartBeatRequest{PrimaryLock: b("d"), StartVersion: 9}, false},
		{"status", &kvrpcpb.CheckTxnStatusRequest{PrimaryKey: b("p"), LockTs: 9}, false},
		{"scan of locks", &kvrpcpb.ScanLockRequest{StartKey: b("b"), MaxVersion: 9}, false},
		{"commit", commitOf(9, 12, "d"), false},
		{"resolve", &kvrpcpb.ResolveLockRequest{StartVersion: 9}, false},
		{"rollback", &kvrpcpb.BatchRollbackRequest{StartVersion: 4, Keys: [][]byte{b("c")}}, false},
	} {
		x, task := request.NewExecutor(64, 8), newTask(d.rules, c.req)
		require.Equal(t, request.Read, x.Start(task))
		task.Execute(context.Background(), snapshot{d.db.NewSnapshot(), d.region}, nil, time.Time{})
		step := x.Executed(task)
		if !c.refused {
			require.Empty(t, task.Failure, c.name)
			continue
		}
		require.Contains(t, task.Failure.Text, "below the txn safe point 10", c.name)
		require.Contains(t, fmt.Sprint(task.Result.Response), task.Failure.Text, c.name)
		require.Equal(t, request.Answer, step, "it writes nothing")
	}
}

func TestADryRunOfGC(t *testing.T) {
	d := newKVData(t)
	d.given(write(10, 15, "k", "old"), write(20, 25, "k", "new"))
	before := d.state()
	require.False(t, d.do(&GCPageRequest{SafePoint: 20, DryRun: true}).(*GCPage).HasGarbage)
	require.True(t, d.do(&GCPageRequest{SafePoint: 30, DryRun: true}).(*GCPage).HasGarbage)
	require.Equal(t, before, d.state())

	d.rules.Closed = func(storage.Target) (uint64, bool, error) { return 30, true, nil }
	needsLeader := func(point uint64, dry bool) bool {
		req := &GCPageRequest{Context: &kvrpcpb.Context{StaleRead: true}, SafePoint: point, DryRun: dry}
		return newTask(d.rules, req).Target.Closed == 0
	}
	require.False(t, needsLeader(30, true))
	require.True(t, needsLeader(31, true), "the replica may lack a commit")
	require.True(t, needsLeader(30, false))
}

func TestGCIsUpkeep(t *testing.T) {
	require.True(t, newTask(plain, &GCPageRequest{SafePoint: 30}).Target.Upkeep)
	require.True(t, newTask(plain, &GCPageRequest{SafePoint: 30, DryRun: true}).Target.Upkeep)
	require.False(t, newTask(plain, &kvrpcpb.GetRequest{Key: []byte("k"), Version: 30}).Target.Upkeep)
}
