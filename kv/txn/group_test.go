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

// message returns the groups of some requests.
func (d *kvData) message(reqs ...request.Request) []*request.Group {
	var groups request.Groups
	for _, req := range reqs {
		t := newTask(d.rules, req)
		t.Wake = func(request.Step) {}
		groups.Add(t, req.(interface{ Size() int }).Size())
	}
	return groups.All
}

// read performs the group's step Read.
func (d *kvData) read(x *request.Executor, g *request.Group) request.Parted {
	require.Equal(d.t, request.Read, g.Step())
	require.True(d.t, g.Execute(context.Background(), snapshot{d.db.NewSnapshot(), d.region}, nil, time.Time{}))
	return x.GroupExecuted(g)
}

// write performs the group's step Write.
func (d *kvData) write(x *request.Executor, g *request.Group) request.Parted {
	require.Equal(d.t, request.Write, g.Step())
	writes, _ := g.Writes()
	d.apply(writes)
	return x.GroupWritten(g, nil)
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
	g := d.message(&kvrpcpb.GetRequest{Key: b("x"), Version: 1})[0]
	x.StartGroup(g)
	d.read(x, g)
	return x
}

// The commands of a group share a snapshot and a write. One that meets a lock is answered at once, and one
// that must wait for another's latch continues alone.
func TestGroup(t *testing.T) {
	d := newKVData(t)
	d.do(prewriteOf(5, put("e", "1")))
	x := searched(d)
	groups := d.message(prewriteOf(10, put("c", "1")), prewriteOf(20, put("c", "2")), prewriteOf(11, put("d", "2")),
		prewriteOf(12, put("e", "3")))
	require.Len(t, groups, 1)
	g := groups[0]
	p := x.StartGroup(g)
	require.Empty(t, p.Answered)
	require.Len(t, p.Alone, 1, "another one changes its key")
	require.Equal(t, request.Wait, p.Alone[0].Step())
	require.Equal(t, []request.Response{
		&kvrpcpb.PrewriteResponse{Errors: []*kvrpcpb.KeyError{lockedKey("e", 5)}},
	}, responses(d.read(x, g)))
	done := &kvrpcpb.PrewriteResponse{}
	require.Equal(t, []request.Response{done, done}, responses(d.write(x, g)))
	require.Equal(t, request.Answer, g.Step())

	alone := p.Alone[0]
	require.Empty(t, alone.Continue(request.Read))
	require.Equal(t, []request.Response{
		&kvrpcpb.PrewriteResponse{Errors: []*kvrpcpb.KeyError{lockedKey("c", 10)}},
	}, responses(d.read(x, alone)))
	require.Zero(t, x.Holding())
}

// Requests share a group only if they have the same region and the same time limit, and are short. Readers
// and writers are in different groups, and so are writers that a full disk rejects and writers that it
// accepts.
func TestGroups(t *testing.T) {
	get := func(limit, regionID, version uint64) *kvrpcpb.GetRequest {
		return &kvrpcpb.GetRequest{Key: b("c"), Version: 7, Context: &kvrpcpb.Context{
			MaxExecutionDurationMs: limit, RegionId: regionID, RegionEpoch: &metapb.RegionEpoch{Version: version},
		}}
	}
	long := prewriteOf(8, put("c", string(make([]byte, 8<<10))))
	var sizes []int
	for _, g := range newKVData(t).message(get(0, 1, 1), get(0, 1, 1), get(5, 1, 1), get(0, 2, 1), get(0, 1, 2),
		prewriteOf(8, put("c", "1")), prewriteOf(9, put("c", "1")), commitOf(8, 9, "c"), long, &kvrpcpb.ScanRequest{}, &kvrpcpb.ScanRequest{}, get(5, 1, 1)) {
		sizes = append(sizes, len(g.Tasks))
	}
	require.Equal(t, []int{2, 2, 1, 1, 2, 1, 1, 1, 1}, sizes)
}

// Large answers are sent before more is read.
func TestLargeAnswersOfAGroup(t *testing.T) {
	d := newKVData(t)
	var gets []request.Request
	for _, key := range []string{"c", "d", "e"} {
		d.do(write(10, 12, key, key+string(make([]byte, 1<<19)))...)
		gets = append(gets, &kvrpcpb.GetRequest{Key: b(key), Version: 20})
	}
	x := searched(d)
	g, snap := d.message(gets...)[0], snapshot{d.db.NewSnapshot(), d.region}
	x.StartGroup(g)
	require.False(t, g.Execute(context.Background(), snap, nil, time.Time{}))
	require.Len(t, x.GroupExecuted(g).Answered, 2)
	require.True(t, g.Execute(context.Background(), snap, nil, time.Time{}))
	last := x.GroupExecuted(g).Answered
	require.Equal(t, "e", string(last[0].Result.Response.(*kvrpcpb.GetResponse).Value[:1]))
}

// The callers of a group give up during its write: the outcome is unknown to them, and the latches are kept
// until the write has ended. No caller is answered twice.
func TestGivingUpAGroup(t *testing.T) {
	d := newKVData(t)
	x := searched(d)
	g := d.message(prewriteOf(10, put("c", "1")), prewriteOf(11, put("d", "1")))[0]
	x.StartGroup(g)
	d.read(x, g)
	late := x.GiveUpGroup(g, context.DeadlineExceeded)
	require.Len(t, late, 2)
	require.True(t, late[0].Undetermined)
	require.Equal(t, 2, x.Holding())
	require.Empty(t, x.GiveUpGroup(g, context.Canceled))
	require.Empty(t, x.GroupWritten(g, nil))
	require.Equal(t, request.Answer, g.Step())
	require.Zero(t, x.Holding())
}

// A write that would be too large for one entry is divided between commands.
func TestCut(t *testing.T) {
	d := newKVData(t)
	x := searched(d)
	g := d.message(prewriteOf(10, put("c", "1")), prewriteOf(11, put("d", "1")), prewriteOf(12, put("e", "1")))[0]
	x.StartGroup(g)
	d.read(x, g)
	rest := g.Cut(2 * request.SizeOf(g.Tasks[0].Result.Writes))
	require.Nil(t, rest.Cut(1), "a single command is never divided")
	d.write(x, g)
	require.Equal(t, "c:P10 d:P11", d.state())
	require.Len(t, x.GroupWritten(rest, &region.StaleCommandError{}).Answered, 1)
	require.Zero(t, x.Holding())
}

// The common write of a message is rejected just when its stream closes, so nobody proposes its parts again.
func TestAnAbandonedGroupLeavesNoLatch(t *testing.T) {
	d := newKVData(t)
	x := searched(d)
	g := d.message(prewriteOf(10, put("c", "1")), prewriteOf(11, put("d", "1")))[0]
	x.StartGroup(g)
	d.read(x, g)
	parts := x.GroupWritten(g, &region.KeyNotInRegionError{}).Alone
	require.Len(t, parts, 2)
	for _, part := range parts {
		x.AbandonGroup(part)
	}
	require.Zero(t, x.Holding())
}
