package watch

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/watchprogress"
	"github.com/shoal-kv/shoal/internal/watchsort"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/gap"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
)

// rig is a watcher that has begun at timestamp 10, with a store that has one region.
type rig struct {
	cdcpb.ChangeData_EventFeedV2Client
	*Watcher
	t        *testing.T
	to       *storeStream
	warnings []string
	demands  []uint64
}

func (r *rig) Send(req *cdcpb.ChangeDataRequest) error {
	if req.GetNotifyTxnStatus() != nil {
		r.demands = append(r.demands, req.CheckpointTs)
	}
	return nil
}

func newRig(t *testing.T, o Options) *rig {
	r := &rig{t: t}
	o.Warn = func(text string) { r.warnings = append(r.warnings, text) }
	r.to = &storeStream{id: 1, stream: r, feeds: make(map[feedKey]*registration)}
	r.Watcher = &Watcher{
		options: o, ranges: watchprogress.New(nil, nil, 10), first: 10, unsure: !o.Txn, pd: new(pdgrpc.Client),
		stores: map[uint64]*storeStream{1: r.to}, ctx: context.Background(), named: map[uint64]*metapb.Peer{},
		sorter: watchsort.Sorter{Memory: o.Memory, Backlog: o.Held},
	}
	r.room, r.ranges.Limit = sync.NewCond(&r.mu), o.Memory
	r.ranges.Await(o.Until)
	r.feed()
	return r
}

func (r *rig) feed() {
	require.NoError(r.t, r.request(r.to, client.Region{Meta: &metapb.Region{Id: 2}}, false))
}

func (r *rig) rows(rows ...*cdcpb.Event_Row) {
	r.handle(r.to, &cdcpb.ChangeDataEvent{Events: []*cdcpb.Event{
		{RegionId: 2, RequestId: 1, Event: &cdcpb.Event_Entries_{Entries: &cdcpb.Event_Entries{Entries: rows}}},
	}})
}

func (r *rig) end(why *cdcpb.Error) {
	r.handle(r.to, &cdcpb.ChangeDataEvent{Events: []*cdcpb.Event{
		{RegionId: 2, RequestId: 1, Event: &cdcpb.Event_Error{Error: why}},
	}})
}

func (r *rig) resolve(ts uint64) {
	r.handle(r.to, &cdcpb.ChangeDataEvent{ResolvedTs: &cdcpb.ResolvedTs{Ts: ts, RequestId: 1, Regions: []uint64{2}}})
}

// next returns the next batch, or nil if Next would wait.
func (r *rig) next() *Batch {
	b, ok, err := r.take()
	require.NoError(r.t, err)
	if !ok {
		return nil
	}
	return &b
}

var initialized = &cdcpb.Event_Row{Type: cdcpb.Event_INITIALIZED}

func committed(key string, ts uint64) *cdcpb.Event_Row {
	return &cdcpb.Event_Row{Type: cdcpb.Event_COMMITTED, Key: []byte(key), CommitTs: ts}
}

func TestFirstBatch(t *testing.T) {
	t.Run("of transactions has no changes", func(t *testing.T) {
		r := newRig(t, Options{})
		require.Nil(t, r.next())
		r.rows(committed("a", 15), initialized)
		r.resolve(20)
		require.Equal(t, &Batch{Resolved: 10}, r.next())
		require.Len(t, r.next().Changes, 1)
	})
	t.Run("of an empty cluster does not wait", func(t *testing.T) {
		r := newRig(t, Options{})
		r.end(&cdcpb.Error{ServerIsBusy: &errorpb.ServerIsBusy{Reason: "busy: " + errtext.HoldsNothing}})
		require.Equal(t, &Batch{Resolved: 10}, r.next())
	})
	t.Run("of raw keys is not resolved before the values", func(t *testing.T) {
		r := newRig(t, Options{Old: true})
		r.end(&cdcpb.Error{Compatibility: new(cdcpb.Compatibility)})
		require.Nil(t, r.next())
		r.feed()
		r.rows(committed("a", 0))
		require.Equal(t, &Batch{Reset: []Range{{}}, Changes: []Change{{Key: []byte("a")}}}, r.next())
		require.Equal(t, []string{"the cluster holds raw keys, whose changes have no old values"}, r.warnings)
	})
}

// The store of the next feed may have an earlier resolved timestamp than that of the last one.
func TestRawFeedBeginsAgain(t *testing.T) {
	r := newRig(t, Options{})
	r.end(&cdcpb.Error{Compatibility: new(cdcpb.Compatibility)})
	for _, ts := range []uint64{30, 25} {
		r.feed()
		r.rows(initialized)
		r.resolve(ts)
		require.EqualValues(t, 30, r.next().Resolved)
		r.end(&cdcpb.Error{NotLeader: new(errorpb.NotLeader)})
	}
}

func TestGapIsReturned(t *testing.T) {
	r := newRig(t, Options{Txn: true})
	r.next()
	r.rows((&gap.Gap{Start: []byte("a"), Cause: gap.Ingest, Timestamp: 15}).Row(), initialized)
	r.resolve(20)
	require.Equal(t, &Batch{Resolved: 20, Gaps: []Gap{{Range{Start: []byte("a")}, 10, "a bulk load"}}}, r.next())
	require.Len(t, r.warnings, 1)
	require.Contains(t, r.warnings[0], `the changes from key "a" on have a gap`)
}

func TestSortedReturnsWholeTransactions(t *testing.T) {
	r := newRig(t, Options{Txn: true, Sorted: true, Memory: 1000})
	r.next()
	r.rows(committed("b", 25), committed("c", 15), committed("d", 12), initialized)
	require.Nil(t, r.next())
	r.resolve(20)
	require.Equal(t, []Change{{Key: []byte("d"), CommitTS: 12}, {Key: []byte("c"), CommitTS: 15}}, r.next().Changes)
	r.rows(committed("a", 25))
	r.resolve(25)
	require.Equal(t, []Change{{Key: []byte("a"), CommitTS: 25}, {Key: []byte("b"), CommitTS: 25}}, r.next().Changes)
}

func TestUnresolvedChangesHaveALimit(t *testing.T) {
	for _, sorted := range []bool{true, false} {
		r := newRig(t, Options{Txn: true, Sorted: sorted, Memory: 1000})
		r.next()
		for i := range byte(100) {
			r.rows(committed(string([]byte{i}), 20))
		}
		if b := r.next(); !sorted { // only the next feed could repeat changes
			require.Len(t, b.Changes, 100)
			r.end(&cdcpb.Error{NotLeader: new(errorpb.NotLeader)})
			r.feed()
		}
		_, _, err := r.take()
		require.Equal(t, &LimitError{1000}, err)
	}
}

// A watcher with Until does not wait for the stores' next tick, and outlasts a new feed beyond its memory.
func TestUntil(t *testing.T) {
	r := newRig(t, Options{Txn: true, Until: 30, Memory: 1000})
	r.next()
	r.rows(initialized)
	r.demand()
	require.Equal(t, []uint64{30}, r.demands)
	for i := range byte(100) {
		r.rows(committed(string([]byte{i}), 30), committed("later", 31+uint64(i)))
	}
	r.end(&cdcpb.Error{NotLeader: new(errorpb.NotLeader)})
	r.feed()
	require.Len(t, r.next().Changes, 100)
}

func TestWatcherThatDoesNotAdvanceIsStuck(t *testing.T) {
	w, began := new(Watcher), time.Unix(1000, 0)
	require.False(t, w.stuck(10, began))
	require.False(t, w.stuck(10, began.Add(maxStuck)))
	require.True(t, w.stuck(10, began.Add(maxStuck+time.Minute)))
	require.False(t, w.stuck(11, began.Add(2*maxStuck)))
}

// A watcher demands the timestamp of its newest change, one at a time, and nothing while all are resolved.
func TestUnresolvedChangesAreDemanded(t *testing.T) {
	r := newRig(t, Options{Txn: true})
	r.look = make(chan struct{}, 1)
	expect := func(want ...uint64) {
		t.Helper()
		require.Len(t, r.look, len(want), "whether the sender is woken")
		if r.demands = nil; len(want) > 0 {
			<-r.look
		}
		r.demand()
		require.Equal(t, want, r.demands)
	}
	r.rows(initialized)
	expect()
	r.rows(committed("a", 20))
	expect(20)
	r.rows(committed("b", 30), committed("c", 25))
	expect()
	r.rows(committed("secondary", 20))
	expect(20)
	r.resolve(22)
	expect(30)
	ts, _ := r.ranges.Demand(r.demand())
	require.EqualValues(t, 30, ts, "a demand that is not met is repeated")
	r.resolve(30)
	expect()
	require.Zero(t, r.demand())
}

func TestTheNextFeedGoesToTheLeaderThatAStoreNames(t *testing.T) {
	r, named := newRig(t, Options{Txn: true}), &metapb.Peer{StoreId: 5}
	known := client.Region{Meta: &metapb.Region{Id: 2}, Leader: &metapb.Peer{StoreId: 1}}
	r.end(&cdcpb.Error{NotLeader: &errorpb.NotLeader{Leader: named}})
	require.Same(t, named, r.leaderOf(known))
	require.Same(t, known.Leader, r.leaderOf(known))
}

func TestReservedKeysAreHiddenUnlessAsked(t *testing.T) {
	const row, inKeyspace = "\xff\xffshoal/lease/id/1", "x\x00\x00\x01\xff\xffshoal/1"
	for name, tc := range map[string]struct {
		Options
		want []string
	}{
		"default":  {Options{}, []string{"a"}},
		"option":   {Options{Reserved: true}, []string{"a", inKeyspace, row}},
		"prefix":   {Options{Prefix: []byte("\xff\xffshoal/")}, []string{row}},
		"a little": {Options{Prefix: []byte("\xff")}, nil},
	} {
		tc.Txn = true
		r := newRig(t, tc.Options)
		r.next()
		r.rows(committed("a", 15), committed(inKeyspace, 15), committed(row, 15), initialized)
		r.resolve(20)
		var got []string
		for _, c := range r.next().Changes {
			got = append(got, string(c.Key))
		}
		require.Equal(t, tc.want, got, name)
	}
}
