package schedule_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

// In a small cluster, disks that other programs have filled still get regions, as long as some gigabytes are
// free. In a cluster with many regions, or with little free space, they do not.
func TestFullDisks(t *testing.T) {
	const gibibyte = 1 << 30
	for _, tc := range []struct {
		regions   int
		available uint64
		replicas  int
	}{{10, 20 * gibibyte, 2}, {10, 2 * gibibyte, 1}, {60, 20 * gibibyte, 1}} {
		c := schedsim.New(schedsim.Config{Schedule: configured(func(c *schedule.Config) { c.MaxReplicas = 1 })}, 2)
		for _, s := range c.Term.Cluster.Stores() {
			c.Store(s.ID()).Stats.Capacity, c.Store(s.ID()).Stats.Available = 200*gibibyte, tc.available
		}
		c.Split(tc.regions, mebibyte, func(i int) []uint64 { return []uint64{uint64(i%2) + 1} })
		c.Run(time.Minute, nil)
		require.NoError(t, c.Save(c.Term.SetConfig(map[string]string{"max-replicas": "2"})))
		c.Run(2*time.Minute, nil)
		for _, r := range c.Regions() {
			require.Len(t, r.Meta.Peers, tc.replicas, "%+v", tc)
		}
	}
}

// A store whose disk is full rejects writes. It leads no region that another store can lead, gets no new
// regions, and gives regions away.
func TestFullStoreIsRelieved(t *testing.T) {
	c := spread(schedsim.Config{}, 4, 60)
	for id := uint64(1); id <= 4; id++ {
		c.Store(id).Stats.Capacity, c.Store(id).Stats.Available = 100<<30, 90<<30
	}
	c.Run(2*time.Minute, nil)
	full := func() cluster.Tally { return c.Term.Cluster.Tally(2) }
	held := full().Regions
	c.Store(2).Stats.Available = 0
	require.True(t, c.Run(3*time.Minute, func() bool { return full().Leaders == 0 }), "%+v", tallies(c))
	require.True(t, c.Run(10*time.Minute, func() bool { return full().Regions < held/3 }), "%+v", tallies(c))
	c.Run(time.Minute, nil)
	require.Zero(t, full().Leaders, "balance gives it none")
	c.Store(2).Stats.Available = 90 << 30
	require.True(t, c.Run(20*time.Minute, func() bool { return even(c, 0.1) }), "%+v", tallies(c))
}

// A store with a full disk rejects snapshots, so it gets no peer whatever the configured ratios allow.
func TestFullStoreGetsNoPeer(t *testing.T) {
	cfg := configured(func(c *schedule.Config) { c.LowSpaceRatio, c.HighSpaceRatio = 1, 1 })
	c := spread(schedsim.Config{Schedule: cfg}, 3, 40)
	c.Join(4, nil)
	c.Store(4).Stats.Capacity, c.Store(4).Stats.Available = 100<<30, 0
	c.Run(10*time.Minute, nil)
	require.Zero(t, c.Term.Cluster.Tally(4).Regions)
}
