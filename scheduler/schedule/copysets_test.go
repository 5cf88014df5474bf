package schedule_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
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

// copysets counts the regions by their stores.
func copysets(c *schedsim.Cluster) map[string]int {
	count := make(map[string]int)
	for _, r := range c.Regions() {
		var stores []uint64
		for _, p := range r.Meta.Peers {
			stores = append(stores, p.StoreId)
		}
		slices.Sort(stores)
		count[fmt.Sprint(stores)]++
	}
	return count
}

// greatestShare returns the greatest share of one store's data that another store has too.
func greatestShare(c *schedsim.Cluster) (most float64) {
	cl := c.Term.Cluster
	for _, a := range cl.Stores() {
		for _, b := range cl.Stores() {
			most = max(most, float64(cl.SharedWeight(a.ID(), b.ID()))/float64(cl.Tally(a.ID()).RegionWeight))
		}
	}
	return most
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

func TestNewStoresAreFilledInCopysets(t *testing.T) {
	for _, size := range []uint64{0, 64 * mebibyte} { // the stores' limits apply only to the second
		c := onThreeOf(9, 0, 36, size)
		usual := cluster.Tuning{LeaderWeight: 1, RegionWeight: 1, AddPeer: schedule.DefaultConfig().StoreLimitAddPeer}
		require.NoError(t, c.Save(c.Term.TuneStore(5, usual)))
		c.Run(5*time.Minute, nil)
		require.Equal(t, map[string]int{"[1 2 3]": 12, "[4 5 6]": 12, "[7 8 9]": 12}, copysets(c))
		require.Equal(t, 72, c.Orders["add"], "no more than single moves need")
		require.True(t, even(c, 0), "%+v", tallies(c))
		requireNoFurtherMove(t, c)
	}
}

func TestCopysetsFormAlthoughTheDisksDifferSlightly(t *testing.T) {
	for seed := range uint64(10) {
		c := onThreeOf(9, 0, 36, 0)
		rng := rand.New(rand.NewPCG(seed, 0))
		for id := uint64(1); id <= 9; id++ {
			c.Store(id).Stats.Capacity, c.Store(id).Stats.Available = 1000<<30, 240<<30+rng.Uint64N(3<<30)
		}
		c.Run(time.Minute, nil)
		require.Len(t, copysets(c), 3, "seed %d: %v", seed, copysets(c))
	}
}

// The parts of a split for load have about equal sizes, and are few.
func TestCopysetsFormAlthoughTheRegionsDifferSlightly(t *testing.T) {
	for seed := range uint64(10) {
		c := onThreeOf(6, 0, 6, 0)
		rng := rand.New(rand.NewPCG(seed, 0))
		for _, r := range c.Regions() {
			r.Load.Size = (11 + rng.Uint64N(3)) * mebibyte
			known := *c.Term.Cluster.Region(r.Meta.Id)
			known.Load = r.Load
			require.NoError(t, c.Report(&known))
		}
		c.Run(2*time.Minute, nil)
		require.Equal(t, map[string]int{"[1 2 3]": 3, "[4 5 6]": 3}, copysets(c), "seed %d", seed)
		requireNoFurtherMove(t, c)
	}
}

func TestARegionThatMovesWholeStaysInAllZones(t *testing.T) {
	c := onThreeOf(9, 3, 36, 10*mebibyte)
	for store, zone := range []int{4: 0, 5: 0, 6: 2, 7: 2, 8: 1, 9: 1} {
		if store >= 4 {
			putInZone(c, store, zone)
		}
	}
	runInZones(t, c, 5*time.Minute)
	require.Equal(t, map[string]int{"[1 2 3]": 12, "[4 6 8]": 12, "[5 7 9]": 12}, copysets(c))
}

// With more zones than replicas, a peer may go to the zone that another one has just left.
func TestARegionThatMovesWholeIsNeverTwiceInOneZone(t *testing.T) {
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

func TestCopysetsFormUnderLoad(t *testing.T) {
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
	require.GreaterOrEqual(t, copysets(c)["[4 5 6]"], 15, "%v", copysets(c))
	require.Less(t, c.Imbalance(), 1.1)
}

func TestAStoreWithALowLimitDelaysNoOther(t *testing.T) {
	c := onThreeOf(6, 0, 36, 50*mebibyte)
	require.NoError(t, c.Save(c.Term.TuneStore(5, cluster.Tuning{LeaderWeight: 1, RegionWeight: 1, AddPeer: 0.1})))
	c.Run(3*time.Minute, nil)
	require.GreaterOrEqual(t, c.Term.Cluster.Tally(4).Regions, 18)
}

func TestLargeStoresAreFilledPeerByPeer(t *testing.T) {
	for regions, size := range map[int]uint64{48: 256 * mebibyte, 144: 0} {
		c := onThreeOf(6, 0, regions, size)
		c.Run(5*time.Minute, nil)
		require.True(t, even(c, 0), "%+v", tallies(c))
		for _, op := range c.Term.Schedule.Operators().History(0) {
			require.NotRegexp(t, `\[\d+ \d+`, op.Brief)
		}
		require.Equal(t, 3*regions/2, c.Orders["add"])
	}
}

func TestWholeRegionsCauseNoMoreMovesBetweenUnequalStores(t *testing.T) {
	c := onThreeOf(9, 0, 60, 0)
	for id, weight := range map[uint64]float64{7: 2, 8: 3, 9: 4} {
		require.NoError(t, c.Save(c.Term.TuneStore(id, cluster.Tuning{LeaderWeight: 1, RegionWeight: weight})))
	}
	c.Run(3*time.Minute, nil)
	require.InDelta(t, 144, c.Orders["add"], 4, "each of the first stores keeps 12 regions")
}

func TestNoRegionMovesWholeToStoresThatShouldNotLead(t *testing.T) {
	c := onThreeOf(6, 0, 36, 0)
	require.NoError(t, c.Save(c.Term.SetBalancer(schedule.BalancerConfig{Name: api.EvictLeader, Stores: []uint64{4}})))
	require.NoError(t, c.Save(c.Term.TuneStore(5, cluster.Tuning{RegionWeight: 1})))
	c.Run(5*time.Minute, nil)
	require.Greater(t, len(copysets(c)), 2)
	require.Equal(t, 9, c.Term.Cluster.Tally(6).Leaders)
}

func TestCopysetsWidenWhileTheyGrow(t *testing.T) {
	for _, shape := range []struct{ stores, zones int }{{6, 0}, {9, 0}, {9, 3}, {12, 0}} {
		c := onThreeOf(shape.stores, shape.zones, 16*shape.stores/3, 0)
		c.SetBandwidth(1024 * mebibyte)
		c.Run(time.Minute, nil)
		require.Len(t, copysets(c), shape.stores/3)
		filled := c.Orders["add"]
		growTo := func(size uint64) {
			for _, r := range c.Regions() {
				r.Load.Size = size
				known := *c.Term.Cluster.Region(r.Meta.Id) // staggered reports of this growth would cause moves
				known.Load.Size = size
				require.NoError(t, c.Report(&known))
			}
			runInZones(t, c, 6*time.Minute)
		}
		growTo(256 * mebibyte)
		require.Equal(t, filled, c.Orders["add"], "16 such regions just reach the limit")

		growTo(900 * mebibyte)
		require.LessOrEqual(t, greatestShare(c), 4/float64(shape.stores-1), "twice the even share, in %v", shape)
		require.Less(t, c.Orders["add"]-filled, 3*len(c.Regions()), "fewer moves than replicas")
		require.True(t, even(c, 0), "%+v", tallies(c))
		requireWhole(t, c, 3)
		requireNoFurtherMove(t, c)
	}
}

// Every store must share much with the only store of a zone, or with a store that has a great weight.
func TestSharesThatCannotFallCauseNoMoves(t *testing.T) {
	for name, change := range map[string]func(*schedsim.Cluster){
		"one store in a zone": func(c *schedsim.Cluster) { putInZone(c, 6, 1); putInZone(c, 9, 2) },
		"a great weight": func(c *schedsim.Cluster) {
			require.NoError(t, c.Save(c.Term.TuneStore(3, cluster.Tuning{LeaderWeight: 1, RegionWeight: 8})))
		},
	} {
		c := onThreeOf(9, 3, 60, 600*mebibyte)
		c.SetBandwidth(1024 * mebibyte)
		change(c)
		c.Run(10*time.Minute, nil)
		require.Greater(t, greatestShare(c), 0.7, name)
		requireNoFurtherMove(t, c)
	}
}
