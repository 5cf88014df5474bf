package closed

import (
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

const milli = machine.Instant(time.Millisecond)

// demandRig is a store whose peer of region 7 gets demands.
type demandRig struct {
	*rig
	replicas *Replicas
	d        *Demands
	// ticks are the times of the extra ticks, sent the messages, and took the duration of a tick.
	ticks []machine.Instant
	sent  []Message
	took  machine.Instant
}

func newDemandRig(t *testing.T, store uint64) *demandRig {
	r := &demandRig{rig: newRig(t)}
	r.view, r.l = viewOn(store, r.view.Region, 6, 1000), NewLeader(store)
	r.view.IsLeader, r.view.Leader = store == 1, r.view.Region.Peers[0]
	r.replicas = NewReplicas(store, func(uint64) *machine.RegionView { return r.view })
	r.d = NewDemands(r.l, r.replicas)
	return r
}

// run performs the shell's part for some time. The scheduler's timestamp is 1000.
func (r *demandRig) run(d machine.Instant) {
	end := r.now + d
	for at, ok := r.d.Next(); ok && at <= end; at, ok = r.d.Next() {
		r.now = max(r.now, at)
		led, requests := r.d.Take(r.now)
		if r.sent = append(r.sent, requests...); len(led) == 0 {
			continue
		}
		r.ticks = append(r.ticks, r.now)
		pairs := r.l.TickOnDemand(&Tick{
			Timestamp: 1000, Writers: r.writers, Snapshot: r.db.NewSnapshot(), Now: r.now,
			Led: []machine.Led{{RegionView: r.view, Applied: r.applied, Leased: r.leased}},
		})
		r.publish(pairs)
		r.sent = append(r.sent, r.l.Messages(1000, func(uint64) (Pair, bool) { return Pair{}, false })...)
		r.d.Spent(r.now, r.now+r.took)
	}
	r.now = end
}

func (r *demandRig) publish(pairs []Closed) {
	r.replicas.Publish(pairs)
	r.sent = append(r.sent, r.d.Deliveries(pairs)...)
}

func (r *demandRig) closed() uint64 {
	p, _, _ := r.replicas.Pair(7)
	return p.Timestamp
}

// A demand causes one tick at once, which sends nothing. Afterwards the store has no work.
func TestADemandCausesOneTick(t *testing.T) {
	r := newDemandRig(t, 1)
	r.d.Add(7, 900, 0)
	r.run(second)
	require.Equal(t, []machine.Instant{0}, r.ticks)
	require.EqualValues(t, 1000, r.closed())
	require.Empty(t, r.sent)
	_, ok := r.d.Next()
	require.False(t, ok)
}

// T20: locks and writers limit an extra tick too. It is repeated with growing pauses, for a limited time.
func TestADemandIsRepeatedWhileItIsHeldBack(t *testing.T) {
	r := newDemandRig(t, 1)
	r.put("a", &keys.Lock{Kind: keys.KindPut, StartTS: 800})
	r.d.Add(7, 900, 0)
	r.run(3 * milli)
	require.EqualValues(t, 800, r.closed())
	r.put("a", nil)
	r.writers = map[uint64]uint64{7: 850}
	r.run(60 * second)
	require.EqualValues(t, 850, r.closed())
	require.Equal(t, []machine.Instant{0, 2 * milli, 6 * milli, 14 * milli, 30 * milli, 62 * milli, 126 * milli}, r.ticks)
}

func TestSteadyDemandsHaveALimit(t *testing.T) {
	for took, want := range map[machine.Instant]int{0: 111, 5 * milli: 12} {
		r := newDemandRig(t, 1)
		r.took = took
		for range 1000 {
			r.d.Add(7, 2000, r.now)
			r.run(milli)
		}
		require.Len(t, r.ticks, want)
	}
}

// T20: a region without a lease asks a majority at once, and keeps the question open while the answers
// travel.
func TestAnIdleRegionAsksOnce(t *testing.T) {
	r := newDemandRig(t, 1)
	r.leased = false
	r.d.Add(7, 900, 0)
	r.run(100 * milli)
	require.Len(t, r.ticks, 1)
	require.Len(t, r.sent, 3)
	require.Zero(t, r.closed())
	r.publish(r.l.Answered(2, &kvrpcpb.CheckLeaderResponse{Ts: 1000, Regions: []uint64{7}}))
	require.EqualValues(t, 1000, r.closed())
}

// The store of a feed gets the pair from the leader's store, even if that has closed the timestamp before.
func TestAFollowerPassesADemandOn(t *testing.T) {
	leader, follower := newDemandRig(t, 1), newDemandRig(t, 2)
	leader.replicas.Publish([]Closed{{7, 6, Pair{10, 950, 5}}})
	follower.d.Add(7, 900, 0)
	follower.run(milli)
	require.Len(t, follower.sent, 1)
	require.EqualValues(t, 1, follower.sent[0].StoreID)
	require.True(t, leader.d.Receive(follower.sent[0].Request, 0))
	leader.run(second)
	require.Len(t, leader.ticks, 1)
	require.EqualValues(t, 2, leader.sent[0].StoreID)
	require.False(t, follower.d.Receive(leader.sent[0].Request, 0))
	follower.replicas.Receive(leader.sent[0].Request)
	require.EqualValues(t, 1000, follower.closed())
	follower.run(second)
	require.Len(t, follower.sent, 1)
}

// An extra tick leaves the other regions, and long searches, to the regular ticks.
func TestAnExtraTickDoesLittle(t *testing.T) {
	r := newDemandRig(t, 1)
	for i := range maxLocks + 1 {
		r.put(fmt.Sprint(i), &keys.Lock{Kind: keys.KindPut, StartTS: 800})
	}
	r.d.Add(7, 900, 0)
	r.run(milli)
	require.Zero(t, r.closed())
	_, long, snap := r.tick(1100)
	require.Len(t, long, 1)
	r.l.Searched(long[0], long[0].Continue(snap), r.now)
	r.l.TickOnDemand(&Tick{Timestamp: 1200})
	require.Len(t, r.l.Held(), 1)
}

// An idle region gets its regular ticks while a watcher repeats its demand. Only they finish a long search.
func TestExtraTicksPostponeNoRegularTick(t *testing.T) {
	r := newDemandRig(t, 1)
	r.leased = false
	r.tick(100)
	require.False(t, r.l.Due(r.view, r.now+second))
	for range 2 {
		r.run(second)
		r.d.Add(7, 900, r.now)
		r.run(milli)
	}
	require.Len(t, r.ticks, 2)
	require.True(t, r.l.Due(r.view, r.now))
}
