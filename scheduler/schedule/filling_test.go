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
)

// onThreeOf returns a cluster of some stores, whose regions are all on the first three. With zones, store i
// is in the zone i modulo their number.
func onThreeOf(stores, zones, regions int, size uint64) *schedsim.Cluster {
	cfg := schedule.DefaultConfig()
	if zones > 0 {
		cfg.LocationLabels = schedule.Labels{"zone"}
	}
	c := schedsim.New(schedsim.Config{Schedule: cfg}, stores)
	for id := 1; id <= stores && zones > 0; id++ {
		putInZone(c, id, id%zones)
	}
	c.Split(regions, size, func(int) []uint64 { return []uint64{1, 2, 3} })
	return c
}

func putInZone(c *schedsim.Cluster, store, zone int) {
	err := c.Save(c.Term.LabelStore(uint64(store), map[string]string{"zone": fmt.Sprint("z", zone)}, true))
	if err != nil {
		panic(err)
	}
}

// runInZones runs for a time, in which no region may be in fewer zones than at the beginning.
func runInZones(t *testing.T, c *schedsim.Cluster, d time.Duration) {
	t.Helper()
	zonesOf := func(r *schedsim.Region) int {
		zones := make(map[string]bool)
		for _, p := range r.Meta.Peers {
			if p.Role != metapb.PeerRole_Learner {
				zones[c.Term.Cluster.Store(p.StoreId).Label("zone")] = true
			}
		}
		return len(zones)
	}
	least := zonesOf(c.Regions()[0])
	c.Run(d, func() bool {
		for _, op := range c.Term.Schedule.Operators().Running() {
			if r := c.Region(op.Region); r != nil && zonesOf(r) < least {
				t.Fatalf("the region has left a zone: %v", op)
			}
		}
		return false
	})
}

func requireNoFurtherMove(t *testing.T, c *schedsim.Cluster) {
	t.Helper()
	moves := c.Orders["add"]
	c.Run(3*time.Minute, nil)
	require.Equal(t, moves, c.Orders["add"], "%v", c.Term.Schedule.Operators().History(3))
}

func TestNewStoresAreFilledEvenly(t *testing.T) {
	for _, size := range []uint64{0, 64 * mebibyte} { // the stores' limits apply only to the second
		c := onThreeOf(9, 0, 36, size)
		usual := cluster.Tuning{LeaderWeight: 1, RegionWeight: 1, AddPeer: schedule.DefaultConfig().StoreLimitAddPeer}
		require.NoError(t, c.Save(c.Term.TuneStore(5, usual)))
		c.Run(5*time.Minute, nil)
		require.Equal(t, 72, c.Orders["add"])
		require.True(t, even(c, 0), "%+v", tallies(c))
		requireNoFurtherMove(t, c)
	}
}

// With more zones than replicas, a peer may go to the zone that another one has just left.
func TestARegionThatMovesIsNeverTwiceInOneZone(t *testing.T) {
	for _, zones := range []int{4, 5} {
		for _, stores := range []int{6, 7, 9} {
			runInZones(t, onThreeOf(stores, zones, 36, 50*mebibyte), 3*time.Minute)
		}
	}
}

func TestARegionStaysInItsZonesWhileItMovesForAMerge(t *testing.T) {
	c := onThreeOf(7, 4, 2, 50*mebibyte)
	c.Split(2, 50*mebibyte, func(i int) []uint64 { return [][]uint64{{6, 4, 5}, {1, 2, 3}}[i] })
	c.Run(time.Minute, nil)
	require.NoError(t, c.Term.Schedule.MergeRegions(c.Regions()[0].Meta.Id, c.Regions()[1].Meta.Id, c.Now()))
	runInZones(t, c, time.Minute)
	require.Len(t, c.Regions(), 1)
}

func TestNewStoresTakeTheirShareOfTheLoad(t *testing.T) {
	c := onThreeOf(3, 0, 36, 50*mebibyte)
	var all []int
	for region := range 36 {
		all = append(all, region)
	}
	c.SetDemand(demand(1, 200, 200, all...))
	c.Run(2*time.Minute, nil)
	for id := range uint64(3) {
		c.Join(4+id, nil)
	}
	c.Run(5*time.Minute, nil)
	require.Less(t, c.Imbalance(), 1.1)
}

func TestAStoreWithALowLimitDelaysNoOther(t *testing.T) {
	c := onThreeOf(6, 0, 36, 50*mebibyte)
	require.NoError(t, c.Save(c.Term.TuneStore(5, cluster.Tuning{LeaderWeight: 1, RegionWeight: 1, AddPeer: 0.1})))
	c.Run(3*time.Minute, nil)
	require.GreaterOrEqual(t, c.Term.Cluster.Tally(4).Regions, 18)
}

func TestLargeStoresAreFilledWithTheFewestMoves(t *testing.T) {
	for regions, size := range map[int]uint64{48: 256 * mebibyte, 144: 0} {
		c := onThreeOf(6, 0, regions, size)
		c.Run(5*time.Minute, nil)
		require.True(t, even(c, 0), "%+v", tallies(c))
		require.Equal(t, 3*regions/2, c.Orders["add"])
	}
}

func TestUnequalStoresAreFilledWithFewMoves(t *testing.T) {
	c := onThreeOf(9, 0, 60, 0)
	for id, weight := range map[uint64]float64{7: 2, 8: 3, 9: 4} {
		require.NoError(t, c.Save(c.Term.TuneStore(id, cluster.Tuning{LeaderWeight: 1, RegionWeight: weight})))
	}
	c.Run(3*time.Minute, nil)
	require.InDelta(t, 144, c.Orders["add"], 4, "each of the first stores keeps 12 regions")
}
