package schedule_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// short describes a region with fewer than want running voters that have their data; empty if there is none.
func short(c *schedsim.Cluster, want int) string {
	for _, r := range c.Regions() {
		known := c.Term.Cluster.Region(r.Meta.Id)
		whole := 0
		for _, p := range r.Meta.Peers {
			if p.Role == metapb.PeerRole_Voter && c.Store(p.StoreId).Alive && !known.IsPending(p.Id) {
				whole++
			}
		}
		if whole < want {
			reason, _ := c.Term.Schedule.Reason(r.Meta.Id)
			return fmt.Sprintf("region %d has %d voters with data, of %v: %s", r.Meta.Id, whole, r.Meta.Peers, reason.Text)
		}
	}
	return ""
}

// A store that is up but receives no snapshots delays the repair of a region for at most one operator's wait:
// 10 minutes, plus one second per MiB.
func TestStoreThatRefusesSnapshotsKeepsNoRegionShort(t *testing.T) {
	cfg := configured(func(c *schedule.Config) { c.MaxStoreDownTime = schedule.Duration(2 * time.Minute) })
	c := spread(schedsim.Config{Schedule: cfg}, 6, 40)
	c.Run(time.Minute, nil)
	c.Store(5).RefusesSnapshots = true
	c.Kill(1)
	require.True(t, c.Run(16*time.Minute, func() bool {
		return c.Term.Cluster.Tally(1).Regions == 0 &&
			short(c, 3) == ""
	}), short(c, 3))
}

// refusing returns a cluster of this many stores. The first store is dead, and the given ones receive no
// snapshots.
func refusing(stores int, which ...uint64) *schedsim.Cluster {
	cfg := configured(func(c *schedule.Config) { c.MaxStoreDownTime = schedule.Duration(2 * time.Minute) })
	c := spread(schedsim.Config{Schedule: cfg}, stores, 12)
	c.Run(time.Minute, nil)
	for _, id := range which {
		c.Store(id).RefusesSnapshots = true
	}
	c.Kill(1)
	return c
}

// The balancers do not repeatedly move regions to a store that receives no snapshots, although it looks
// empty.
func TestBalanceAvoidsStoresThatRefuseSnapshots(t *testing.T) {
	c := spread(schedsim.Config{}, 4, 40)
	c.Run(time.Minute, nil)
	c.Join(5, nil)
	c.Store(5).RefusesSnapshots = true
	before := c.Orders["add"]
	c.Run(2*time.Hour, nil)
	requireWhole(t, c, 3)
	require.LessOrEqual(t, c.Orders["add"]-before, 120, "a wave in forty minutes")
	c.Store(5).RefusesSnapshots = false
	require.True(t, c.Run(time.Hour, func() bool { return even(c, 0.1) && lacking(c, 3) == "" }), "%+v", tallies(c))
}

// A voter that needs a snapshot and does not get it is replaced like a lost one. If its store does not
// report, the scheduler first waits for max-store-down-time.
func TestStuckVoterIsReplaced(t *testing.T) {
	for _, dead := range []bool{false, true} {
		c := schedsim.New(schedsim.Config{Schedule: configured()}, 4)
		c.Split(1, 10*mebibyte, func(int) []uint64 { return []uint64{1, 2, 3} })
		id := c.Regions()[0].Meta.Id
		c.Run(time.Minute, nil)
		c.Store(3).RefusesSnapshots = true
		c.CompactLog(id, 3)
		if dead {
			c.Kill(3)
		}
		c.Run(10*time.Minute, nil)
		require.Empty(t, c.Term.Schedule.Operators().History(0), "it may still catch up")
		c.Run(5*time.Minute, nil)
		done := c.Term.Schedule.Operators().History(0)
		if dead {
			require.Empty(t, done)
			continue
		}
		require.Len(t, done, 1)
		require.Equal(t, "replace-rule-stuck-peer", done[0].Desc)
		require.Empty(t, short(c, 3))
		requireWhole(t, c, 3)
	}
}

// A slow snapshot of a large region is not abandoned.
func TestSlowSnapshotIsWaitedFor(t *testing.T) {
	cfg := configured(func(c *schedule.Config) { c.MaxStoreDownTime = schedule.Duration(2 * time.Minute) })
	c := schedsim.New(schedsim.Config{Schedule: cfg, Bandwidth: 1.2 * mebibyte}, 6)
	c.Split(1, 2048*mebibyte, func(int) []uint64 { return []uint64{1, 2, 3} })
	c.Run(time.Minute, nil)
	c.Kill(3)
	require.True(t, c.Run(40*time.Minute, func() bool { return lacking(c, 3) == "" }), lacking(c, 3))
	require.Equal(t, 1, c.Orders["add"])
}

// A failover of the schedulers causes at most one more wait.
func TestStuckPeerOutlivesASchedulersTerm(t *testing.T) {
	c := refusing(6, 5)
	c.Run(9*time.Minute, nil)
	c.Fall()
	require.True(t, c.Run(16*time.Minute, func() bool {
		return c.Term.Cluster.Tally(1).Regions == 0 &&
			short(c, 3) == ""
	}), short(c, 3))
}

// A peer that does not answer its leader is replaced after max-store-down-time, even if its store reports to
// the scheduler. A broken link between two stores can cause this.
func TestPeerThatOnlyItsLeaderMissesIsReplaced(t *testing.T) {
	c := schedsim.New(schedsim.Config{Schedule: configured()}, 4)
	c.Split(1, 10*mebibyte, func(int) []uint64 { return []uint64{1, 2, 3} })
	c.Run(time.Minute, nil)
	report := func(down time.Duration) []operator.Record {
		r := c.Regions()[0]
		hb := &cluster.Region{
			Meta: r.Meta, Term: r.Term, Leader: r.Meta.Peers[0],
			Down: []cluster.DownPeer{{Peer: r.Meta.Peers[2], Seconds: uint64(down.Seconds())}},
		}
		require.NoError(t, c.Report(hb))
		return c.Term.Schedule.Operators().Running()
	}
	require.Empty(t, report(29*time.Minute))
	require.Len(t, report(31*time.Minute), 1)
}
