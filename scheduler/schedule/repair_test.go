//go:build sim

package schedule_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

// P8: one of four stores is permanently lost. Nothing happens while it may come back. Afterwards every region
// gets its replica, and its quorum never becomes weaker on the way.
func TestLostStoreIsReplaced(t *testing.T) {
	for _, joint := range []bool{true, false} {
		cfg := configured(func(c *schedule.Config) {
			c.EnableJointConsensus, c.EnableRaftLearner = joint, joint
			c.MaxStoreDownTime = schedule.Duration(5 * time.Minute)
		})
		c := spread(schedsim.Config{Schedule: cfg}, 4, 80)
		c.Run(2*time.Minute, nil)
		c.Kill(4)
		adds := c.Orders["add"]
		c.Run(4*time.Minute, nil)
		require.Equal(t, adds, c.Orders["add"], "it may still come back")
		require.True(t, c.Run(10*time.Minute, func() bool {
			for _, r := range c.Regions() {
				alive := 0
				for _, p := range r.Meta.Peers {
					if c.Store(p.StoreId).Alive && p.Role != metapb.PeerRole_Learner {
						alive++
					}
				}
				require.GreaterOrEqual(t, alive, 2)
				require.NotZero(t, r.Leader)
			}
			return lacking(c, 3) == ""
		}), lacking(c, 3))
		requireRest(t, c)
		require.Zero(t, c.Term.Cluster.Tally(4).Regions)
		require.True(t, even(c, 0.1), "%+v", tallies(c))
	}
}

// P8: repair continues through failovers, even if they come at shorter intervals than the time after which a
// store counts as down.
func TestLostStoreIsReplacedThroughFailovers(t *testing.T) {
	cfg := configured(func(c *schedule.Config) { c.MaxStoreDownTime = schedule.Duration(time.Minute) })
	c := spread(schedsim.Config{Schedule: cfg}, 4, 60)
	c.Run(time.Minute, nil)
	c.Kill(2)
	for range 30 {
		c.Run(20*time.Second, nil)
		c.Fall()
	}
	requireWhole(t, c, 3)
}

// withDefaultLimits returns a configuration in which a store is lost after a minute.
func withDefaultLimits() schedule.Config {
	cfg := schedule.DefaultConfig()
	cfg.MaxStoreDownTime = schedule.Duration(time.Minute)
	return cfg
}

// Each living store takes 15 replicas a minute, so eleven of them rebuild 150 replicas in about a minute. The
// limit of the lost store would allow that in ten.
func TestRepairGrowsWithTheLivingStores(t *testing.T) {
	c := spread(schedsim.Config{Schedule: withDefaultLimits()}, 12, 600)
	c.Run(2*time.Minute, nil)
	c.Kill(4)
	c.Run(4*time.Minute, nil)
	requireWhole(t, c, 3)
}

// The limits of five stores would let 15 repairs begin in the same instant.
func TestRepairsBeginOneAfterAnother(t *testing.T) {
	c := spread(schedsim.Config{Schedule: withDefaultLimits()}, 6, 48)
	c.Run(2*time.Minute, nil)
	c.Kill(4)
	adds := c.Orders["add"]
	require.True(t, c.Run(5*time.Minute, func() bool { return c.Orders["add"] > adds }))
	c.Run(time.Second, nil)
	require.LessOrEqual(t, c.Orders["add"]-adds, 4)
	c.Run(15*time.Second, nil)
	require.Equal(t, 24, c.Orders["add"]-adds, "the stores' limits allow all of them by now")
}

func TestARegionWhoseCopyRunsWaitsForNothing(t *testing.T) {
	c := spread(schedsim.Config{Schedule: withDefaultLimits()}, 6, 12)
	c.Run(2*time.Minute, nil)
	c.SetBandwidth(1 << 10)
	c.Kill(4)
	require.True(t, c.Run(5*time.Minute, func() bool { return len(c.Term.Schedule.Reasons()) > 0 }))
	c.Run(time.Minute, nil)
	require.Equal(t, 6, c.Term.Cluster.Tally(4).Regions, "no copy has ended")
	require.Empty(t, c.Term.Schedule.Reasons())
}

// The regions that have lost a replica come before those that only leave a drained store. Heartbeats
// arrive between the ticks, as in a large cluster, and must not take what the limits allow by then.
func TestTheWeakestRegionsAreRepairedFirst(t *testing.T) {
	c := spread(schedsim.Config{Schedule: withDefaultLimits(), RegionHeartbeat: 1030 * time.Millisecond}, 6, 600)
	c.Run(2*time.Minute, nil)
	require.NoError(t, c.Save(c.Term.DeleteStore(1, false)))
	c.Kill(4)
	c.Run(2*time.Minute+10*time.Second, nil) // all leaders have reported the loss
	var onlyDrained []uint64
	for _, r := range c.Term.Cluster.Scan(nil, nil, 600) {
		if r.OnStore(1) != nil && r.OnStore(4) == nil && !c.Term.Schedule.Operators().Has(r.ID()) {
			onlyDrained = append(onlyDrained, r.ID())
		}
	}
	require.Greater(t, len(onlyDrained), 50)
	require.True(t, c.Run(10*time.Minute, func() bool { return c.Term.Cluster.Tally(4).Regions < 100 }))
	for _, id := range onlyDrained {
		require.NotNil(t, c.Term.Cluster.Region(id).OnStore(1), "region %d was moved first", id)
	}
	require.True(t, c.Run(time.Hour, func() bool { return c.Term.Cluster.Tally(1).Regions == 0 }), "the drain continues")
}

// Two stores are lost. No operator can repair the regions that were on both, so no other one waits for them.
func TestRegionsWithoutAMajorityDelayNoRepair(t *testing.T) {
	c := spread(schedsim.Config{Schedule: withDefaultLimits(), RegionHeartbeat: 1030 * time.Millisecond}, 6, 600)
	c.Run(time.Minute, nil)
	c.Kill(1)
	c.Run(70*time.Second, nil) // the leaders have reported the loss, and its repair has begun
	c.Kill(2)
	isOn := func(r *schedsim.Region, store uint64) bool {
		return slices.ContainsFunc(r.Meta.Peers, func(p *metapb.Peer) bool { return p.StoreId == store })
	}
	for _, r := range c.Regions() {
		if isOn(r, 1) && isOn(r, 2) {
			r.Leader = 0 // it steps down, and the scheduler does not hear of that
		}
	}
	c.Run(9*time.Minute, nil)
	for _, r := range c.Regions() {
		require.Equal(t, isOn(r, 1), isOn(r, 2), "region %d is not repaired", r.Meta.Id)
	}
}

// One store is lost, and another one is cut off from the scheduler alone. The region still has its majority.
func TestALeaderVouchesForAStoreThatDoesNotReport(t *testing.T) {
	c := schedsim.New(schedsim.Config{Schedule: withDefaultLimits(), LoseReport: func(uint64) bool { return true }}, 4)
	c.Split(1, 10*mebibyte, func(int) []uint64 { return []uint64{1, 2, 3} })
	c.Kill(2)
	c.Kill(3)
	c.Run(5*time.Minute, nil)
	meta := c.Regions()[0].Meta
	isRepaired := func(down ...*metapb.Peer) bool {
		r := &cluster.Region{Meta: meta, Leader: meta.Peers[0], Term: 100}
		for _, p := range down {
			r.Down = append(r.Down, cluster.DownPeer{Peer: p, Seconds: 300})
		}
		require.NoError(t, c.Report(r))
		return c.Term.Schedule.Operators().Has(meta.Id)
	}
	require.False(t, isRepaired(meta.Peers[1:]...))
	require.True(t, isRepaired(meta.Peers[1]))
}

// A deleted store is drained and then becomes a tombstone. If too few other stores remain, it waits, and the
// scheduler explains why.
func TestDeletedStoreIsDrained(t *testing.T) {
	c := spread(schedsim.Config{}, 4, 60)
	c.Run(time.Minute, nil)
	require.NoError(t, c.Save(c.Term.DeleteStore(3, false)))
	require.True(t, c.Run(10*time.Minute, func() bool {
		return c.Term.Cluster.Store(3).Meta.State == metapb.StoreState_Tombstone
	}))
	requireRest(t, c)
	requireWhole(t, c, 3)
	require.NoError(t, c.Save(c.Term.DeleteStore(2, false)))
	c.Run(5*time.Minute, nil)
	requireWhole(t, c, 3)
	require.Equal(t, metapb.StoreState_Offline, c.Term.Cluster.Store(2).Meta.State)
	reasons := c.Term.Schedule.Reasons()
	require.NotEmpty(t, reasons)
	require.Contains(t, reasons[0].Text, "no store can take one")
	c.Join(5, nil)
	require.True(t, c.Run(10*time.Minute, func() bool {
		return c.Term.Cluster.Store(2).Meta.State == metapb.StoreState_Tombstone
	}))
	require.Empty(t, c.Term.Schedule.Reasons())
}

// P8: a region with a single replica moves away from a store that is drained.
func TestSingleReplicaMoves(t *testing.T) {
	for _, joint := range []bool{true, false} {
		cfg := configured(func(c *schedule.Config) { c.MaxReplicas, c.EnableJointConsensus = 1, joint })
		c := schedsim.New(schedsim.Config{Schedule: cfg}, 2)
		c.Run(time.Minute, nil)
		require.NoError(t, c.Save(c.Term.DeleteStore(1, false)))
		require.True(t, c.Run(5*time.Minute,
			func() bool { return c.Term.Cluster.Store(1).Meta.State == metapb.StoreState_Tombstone }))
		requireWhole(t, c, 1)
	}
}

// The number of replicas may be changed while the cluster runs.
func TestReplicasFollowTheConfiguration(t *testing.T) {
	c := spread(schedsim.Config{}, 6, 30)
	c.Run(time.Minute, nil)
	for _, n := range []int{5, 3, 1, 4} {
		require.NoError(t, c.Save(c.Term.SetConfig(map[string]string{"max-replicas": fmt.Sprint(n)})))
		require.True(t, c.Run(10*time.Minute, func() bool { return lacking(c, n) == "" }), lacking(c, n))
		requireRest(t, c)
	}
}

// P6: after a restart 30 % of the regions do not report, and one region has an extra peer. The scheduler
// neither removes nor moves anything until they report or a timeout has passed.
func TestNothingIsRemovedOnAnIncompletePicture(t *testing.T) {
	silent := map[uint64]bool{}
	c := spread(schedsim.Config{LoseReport: func(id uint64) bool { return silent[id] }}, 5, 100)
	c.Run(2*time.Minute, nil)
	requireRest(t, c)
	for i, r := range c.Regions() {
		silent[r.Meta.Id] = i%10 < 3
	}
	require.NoError(t, c.Save(c.Term.SetConfig(map[string]string{"max-replicas": "2"})))
	require.NoError(t, c.Save(c.Term.DeleteStore(5, false)))
	c.Fall()
	orders := fmt.Sprint(c.Orders)
	c.Run(100*time.Second, nil)
	require.Equal(t, orders, fmt.Sprint(c.Orders))
	require.Contains(t, c.Term.Schedule.Reasons()[0].Text, "waits for the first reports")
	clear(silent)
	require.True(t, c.Run(5*time.Minute, func() bool { return lacking(c, 2) == "" }), lacking(c, 2))
}
