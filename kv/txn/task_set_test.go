package txn

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/region"
)

// message returns the task sets of some requests.
func (d *kvData) message(reqs ...request.Request) []*request.TaskSet {
	var sets request.TaskSets
	for _, req := range reqs {
		t := newTask(d.rules, req)
		t.Wake = func(request.Step) {}
		sets.Add(t, req.(interface{ Size() int }).Size())
	}
	return sets.All
}

// read performs the task set's step Read.
func (d *kvData) read(x *request.Executor, set *request.TaskSet) request.Parted {
	require.Equal(d.t, request.Read, set.Step())
	require.True(d.t, set.Execute(context.Background(), snapshot{d.db.NewSnapshot(), d.region}, nil, time.Time{}))
	return x.SetExecuted(set)
}

// write performs the task set's step Write.
func (d *kvData) write(x *request.Executor, set *request.TaskSet) request.Parted {
	require.Equal(d.t, request.Write, set.Step())
	writes, _ := set.Writes()
	d.apply(writes)
	return x.SetWritten(set, nil)
}

func responses(p request.Parted) (all []request.Response) {
	for _, t := range p.Answered {
		all = append(all, t.Result.Response)
	}
	return all
}

// searched returns an executor that knows all locks of the region, so that no task must search for them.
func searched(d *kvData) *request.Executor {
	x := request.NewExecutor(64, 8)
	set := d.message(&kvrpcpb.GetRequest{Key: b("x"), Version: 1})[0]
	x.StartSet(set)
	d.read(x, set)
	return x
}

// The commands of a task set share a snapshot and a write. One that meets a lock is answered at once, and one
// that must wait for another's latch continues alone.
func TestTaskSet(t *testing.T) {
	d := newKVData(t)
	d.do(prewriteOf(5, put("e", "1")))
	x := searched(d)
	sets := d.message(prewriteOf(10, put("c", "1")), prewriteOf(20, put("c", "2")), prewriteOf(11, put("d", "2")),
		prewriteOf(12, put("e", "3")))
	require.Len(t, sets, 1)
	set := sets[0]
	p := x.StartSet(set)
	require.Empty(t, p.Answered)
	require.Len(t, p.Alone, 1, "another one changes its key")
	require.Equal(t, request.Wait, p.Alone[0].Step())
	require.Equal(t, []request.Response{
		&kvrpcpb.PrewriteResponse{Errors: []*kvrpcpb.KeyError{lockedKey("e", 5)}},
	}, responses(d.read(x, set)))
	done := &kvrpcpb.PrewriteResponse{}
	require.Equal(t, []request.Response{done, done}, responses(d.write(x, set)))
	require.Equal(t, request.Answer, set.Step())

	alone := p.Alone[0]
	require.Empty(t, alone.Continue(request.Read))
	require.Equal(t, []request.Response{
		&kvrpcpb.PrewriteResponse{Errors: []*kvrpcpb.KeyError{lockedKey("c", 10)}},
	}, responses(d.read(x, alone)))
	require.Zero(t, x.Holding())
}

// Requests share a task set only if they have the same region and the same time limit, and are short. Readers
// and writers are in different task sets, and so are writers that a full disk rejects and writers that it
// accepts.
func TestTaskSets(t *testing.T) {
	get := func(limit, regionID, version uint64) *kvrpcpb.GetRequest {
		return &kvrpcpb.GetRequest{Key: b("c"), Version: 7, Context: &kvrpcpb.Context{
			MaxExecutionDurationMs: limit, RegionId: regionID, RegionEpoch: &metapb.RegionEpoch{Version: version},
		}}
	}
	long := prewriteOf(8, put("c", string(make([]byte, 8<<10))))
	var sizes []int
	for _, set := range newKVData(t).message(get(0, 1, 1), get(0, 1, 1), get(5, 1, 1), get(0, 2, 1), get(0, 1, 2),
		prewriteOf(8, put("c", "1")), prewriteOf(9, put("c", "1")), commitOf(8, 9, "c"), long, &kvrpcpb.ScanRequest{}, &kvrpcpb.ScanRequest{}, get(5, 1, 1)) {
		sizes = append(sizes, len(set.Tasks))
	}
	require.Equal(t, []int{2, 2, 1, 1, 2, 1, 1, 1, 1}, sizes)
}

// Large answers are sent before more is read.
func TestLargeAnswersOfATaskSet(t *testing.T) {
	d := newKVData(t)
	var gets []request.Request
	for _, key := range []string{"c", "d", "e"} {
		d.do(write(10, 12, key, key+string(make([]byte, 1<<19)))...)
		gets = append(gets, &kvrpcpb.GetRequest{Key: b(key), Version: 20})
	}
	x := searched(d)
	set, snap := d.message(gets...)[0], snapshot{d.db.NewSnapshot(), d.region}
	x.StartSet(set)
	require.False(t, set.Execute(context.Background(), snap, nil, time.Time{}))
	require.Len(t, x.SetExecuted(set).Answered, 2)
	require.True(t, set.Execute(context.Background(), snap, nil, time.Time{}))
	last := x.SetExecuted(set).Answered
	require.Equal(t, "e", string(last[0].Result.Response.(*kvrpcpb.GetResponse).Value[:1]))
}

// The callers of a task set give up during its write: the outcome is unknown to them, and the latches are
// kept until the write has ended. No caller is answered twice.
func TestGivingUpATaskSet(t *testing.T) {
	d := newKVData(t)
	x := searched(d)
	set := d.message(prewriteOf(10, put("c", "1")), prewriteOf(11, put("d", "1")))[0]
	x.StartSet(set)
	d.read(x, set)
	late := x.GiveUpSet(set, context.DeadlineExceeded)
	require.Len(t, late, 2)
	require.True(t, late[0].Undetermined)
	require.Equal(t, 2, x.Holding())
	require.Empty(t, x.GiveUpSet(set, context.Canceled))
	require.Empty(t, x.SetWritten(set, nil))
	require.Equal(t, request.Answer, set.Step())
	require.Zero(t, x.Holding())
}

// A write that would be too large for one entry is divided between commands.
func TestCut(t *testing.T) {
	d := newKVData(t)
	x := searched(d)
	set := d.message(prewriteOf(10, put("c", "1")), prewriteOf(11, put("d", "1")), prewriteOf(12, put("e", "1")))[0]
	x.StartSet(set)
	d.read(x, set)
	rest := set.Cut(2 * request.SizeOf(set.Tasks[0].Result.Writes))
	require.Nil(t, rest.Cut(1), "a single command is never divided")
	d.write(x, set)
	require.Equal(t, "c:P10 d:P11", d.state())
	require.Len(t, x.SetWritten(rest, &region.StaleCommandError{}).Answered, 1)
	require.Zero(t, x.Holding())
}

// The common write of a message is rejected just when its stream closes, so nobody proposes its parts again.
func TestAnAbandonedTaskSetLeavesNoLatch(t *testing.T) {
	d := newKVData(t)
	x := searched(d)
	set := d.message(prewriteOf(10, put("c", "1")), prewriteOf(11, put("d", "1")))[0]
	x.StartSet(set)
	d.read(x, set)
	parts := x.SetWritten(set, &region.KeyNotInRegionError{}).Alone
	require.Len(t, parts, 2)
	for _, part := range parts {
		x.AbandonSet(part)
	}
	require.Zero(t, x.Holding())
}
