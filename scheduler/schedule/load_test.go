package schedule_test

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// withCores returns a cluster with the default configuration, whose stores have one core each. Store i+1
// leads region i, counted modulo the stores.
func withCores(stores, regions int) *schedsim.Cluster {
	return spread(schedsim.Config{Schedule: schedule.DefaultConfig(), Cores: 1}, stores, regions)
}

// demand spreads requests per second evenly over some keys in each of the regions.
func demand(keys int, gets, puts uint64, regions ...int) (list []schedsim.Demand) {
	for _, region := range regions {
		for i := range keys {
			key := fmt.Appendf(nil, "%08d/%04d", region, i)
			list = append(list, schedsim.Demand{Key: key, Gets: gets / uint64(keys), Puts: puts / uint64(keys)})
		}
	}
	return list
}

func balanceText(c *schedsim.Cluster) string {
	return fmt.Sprint(c.Term.Schedule.ExplainBalance(c.Now()).Findings)
}

func TestLeadersOfWriteHotRegionsAreSpread(t *testing.T) {
	c := withCores(3, 9)
	c.SetDemand(demand(1, 0, 100, 0, 3, 6))
	s := c.Watch(15 * time.Minute)
	require.InDelta(t, 1, c.Imbalance(), 0.01)
	require.Equal(t, 2, s.Changes)
	require.Less(t, s.Last, time.Minute)
	require.True(t, even(c, 0), "idle regions even out the numbers of leaders")
	require.False(t, c.Term.Schedule.ExplainBalance(c.Now()).LoadUneven)
}

// The stores report no cores and no busiest regions, like those of an earlier release.
func TestLargeReadsDoNotHideSmallOnes(t *testing.T) {
	for name, large := range map[string]cluster.Load{
		"large values":                     {KeysRead: 20, BytesRead: mebibyte, Seconds: 1},
		"long scans":                       {Reads: 2, KeysRead: 2000, Seconds: 1},
		"a busier region that cannot move": {KeysRead: 5000, Seconds: 1},
	} {
		c := spread(schedsim.Config{RegionHeartbeat: time.Second}, 3, 9)
		c.Regions()[1].Load = large
		for _, i := range []int{0, 3, 6} {
			c.Regions()[i].Load = cluster.Load{KeysRead: 300, BytesRead: 60_000, Seconds: 1}
		}
		c.Run(5*time.Minute, nil)
		require.Less(t, c.Term.Cluster.Tally(1).Read.Keys, int64(601), name)
	}
}

func TestATransferIsPreferredToAMove(t *testing.T) {
	c := withCores(6, 60)
	c.SetDemand(demand(1, 5000, 0, 0, 6))
	require.Equal(t, 1, c.Watch(5*time.Minute).Changes)
	require.Zero(t, c.Orders["add"])
}

func TestAMoveThatHangsDelaysNoOther(t *testing.T) {
	var hanging uint64
	c := spread(schedsim.Config{Cores: 1, LoseOrder: func(o *operator.Order) bool {
		if hanging == 0 {
			hanging = o.Region
		}
		return o.Region == hanging
	}}, 3, 9)
	c.SetDemand(demand(1, 5000, 0, 0, 3, 6))
	require.True(t, c.Run(time.Minute, func() bool { return c.Orders["transfer"] > 0 }))
	require.True(t, c.Term.Schedule.Operators().Has(hanging))
}

func TestAStoreWithMoreCoresGetsMoreLoad(t *testing.T) {
	c := withCores(3, 6)
	c.Store(3).Self.Load.Cores = 4
	c.SetDemand(demand(1, 5000, 0, 0, 1, 2, 3, 4, 5))
	require.Zero(t, c.Watch(15*time.Minute).Returns)
	require.Equal(t, 4, c.Term.Cluster.Tally(3).Leaders)
	require.Contains(t, balanceText(c), "Hot regions stay where they are")
}

func TestANewClusterSplitsForLoadAndMergesAgain(t *testing.T) {
	c := withCores(6, 1)
	c.Regions()[0].Load.Size = 250 * mebibyte // its parts are not small
	c.SetDemand(demand(256, 100_000, 60_000, 0))
	s := c.Watch(70 * time.Minute)
	require.Less(t, c.Imbalance(), 1.3)
	require.Less(t, len(c.Regions()), 20)
	require.Zero(t, s.Returns)
	require.Zero(t, c.Orders["merge"])

	c.SetDemand(nil)
	require.True(t, c.Run(time.Hour, func() bool { return len(c.Regions()) == 1 }), "%d regions", len(c.Regions()))
}

// An even load can need uneven numbers of regions.
func TestTheBalanceOfDataDoesNotUndoThatOfLoad(t *testing.T) {
	for seed := range uint64(10) {
		c := spread(schedsim.Config{Schedule: schedule.DefaultConfig(), Cores: 1, Seed: seed}, 6, 1)
		c.Regions()[0].Load.Size = 250 * mebibyte
		c.SetDemand(demand(256, 100_000, 60_000, 0))
		require.Zero(t, c.Watch(45*time.Minute).Returns, "seed %d", seed)
	}
}

func TestANewStoreThatLeadsNothingGetsBusyRegions(t *testing.T) {
	c := withCores(3, 4)
	c.SetDemand(demand(1, 0, 3000, 0, 1, 2, 3))
	c.Run(2*time.Minute, nil)
	c.Join(4, nil)
	require.NoError(t, c.Save(c.Term.TuneStore(4, cluster.Tuning{RegionWeight: 1})))
	c.Run(2*time.Minute, nil)
	require.GreaterOrEqual(t, c.Term.Cluster.Tally(4).Regions, 2)
}

// A slow store is short of CPU at a traffic that would not prevent a merge.
func TestPartsAreNotMergedWhileTheirLoadLasts(t *testing.T) {
	cfg := configured(func(c *schedule.Config) { c.SplitMergeInterval = schedule.Duration(time.Minute) })
	c := spread(schedsim.Config{Schedule: cfg, Cores: 0.006}, 3, 1)
	c.SetDemand(demand(16, 800, 0, 0))
	c.Run(10*time.Minute, nil)
	require.Equal(t, 1, c.Orders["split"])
	require.Zero(t, c.Orders["merge"])
}

func TestOnlyManyStoresJustifyTwoPhases(t *testing.T) {
	run := func(stores int) *schedsim.Cluster {
		c := spread(schedsim.Config{Cores: 1, RandomTransactions: true}, stores, 1)
		c.SetDemand(demand(64, 0, 32_000, 0))
		c.Run(2*time.Minute, nil)
		return c
	}
	few := run(3)
	require.Len(t, few.Regions(), 1)
	require.Contains(t, balanceText(few), "would need two phases")
	require.NotZero(t, run(9).Orders["split"])
}

func TestASplitThatCutsTransactionsGivesEachStoreOnePart(t *testing.T) {
	c := spread(schedsim.Config{Schedule: schedule.DefaultConfig(), Cores: 1, RandomTransactions: true}, 6, 1)
	c.Regions()[0].Load.Size = 250 * mebibyte // its parts are not small
	c.SetDemand(demand(600, 60_000, 60_000, 0))
	require.Zero(t, c.Watch(70*time.Minute).Returns)
	require.Equal(t, 1, c.Orders["split"])
	require.Len(t, c.Regions(), 6)
	require.InDelta(t, 1, c.Imbalance(), 0.01)

	c.SetDemand(nil)
	require.True(t, c.Run(time.Hour, func() bool { return len(c.Regions()) == 1 }), "%d regions", len(c.Regions()))
}

// While slow copies run, some stores lead several parts and others none. That needs no further split. Nine
// moves are the fewest, and only very slow copies leave the time for two more.
func TestThePartsOfASplitWaitForTheirMoves(t *testing.T) {
	for seed := range uint64(10) {
		for bandwidth, moves := range map[float64]int{4 * mebibyte: 9, mebibyte / 2: 11} {
			c := spread(schedsim.Config{
				Schedule: schedule.DefaultConfig(), Seed: seed, Bandwidth: bandwidth, Cores: 0.9, RandomTransactions: true,
			}, 6, 1)
			c.Regions()[0].Load.Size = 60 * mebibyte
			c.SetDemand(demand(600, 0, 48_000, 0))
			c.Run(5*time.Minute, nil)
			require.Len(t, c.Regions(), 6)
			require.LessOrEqual(t, c.Orders["add"], moves)
			require.InDelta(t, 1, c.Imbalance(), 0.01)
		}
	}
}

func TestASplitWaitsForAMoveThatIsDelayed(t *testing.T) {
	c := withCores(4, 8)
	c.Run(time.Minute, nil)
	c.SetBandwidth(mebibyte / 32)
	delayed := c.Regions()[4] // on the stores 1, 3 and 4
	require.NoError(t, c.Term.Schedule.PlacePeer("by hand", delayed.Meta.Id, 3, 2, metapb.PeerRole_Voter, c.Now()))
	c.SetDemand(append(demand(64, 160_000, 0, 0), demand(1, 20_000, 0, 4)...))
	c.Run(3*time.Minute, nil)
	require.Zero(t, c.Orders["split"])
	require.Contains(t, balanceText(c), "another hot region can soon leave")
	require.True(t, c.Run(5*time.Minute, func() bool { return c.Orders["split"] > 0 }))
	require.NotEqual(t, uint64(1), c.Term.Cluster.Region(delayed.Meta.Id).LeaderStore())
}

// A store that has just taken over a busy region still reports the spare CPU time that it had before.
func TestASplitWaitsUntilItsTargetsHaveMeasuredTheirNewLoad(t *testing.T) {
	c := withCores(3, 9)
	c.SetDemand(append(demand(64, 160_000, 0, 0), demand(1, 20_000, 0, 3, 6)...))
	require.True(t, c.Run(time.Minute, func() bool { return c.Orders["transfer"] == 2 }))
	c.Run(25*time.Second, nil)
	require.Zero(t, c.Orders["split"])
	require.Contains(t, balanceText(c), "have just taken over other hot regions")
	require.True(t, c.Run(15*time.Second, func() bool { return c.Orders["split"] > 0 }))
}

func TestThePartsOfASplitThatCutsTransactions(t *testing.T) {
	// shares returns the percentage of the puts in each part, for 600 keys of which one gets further puts.
	shares := func(stores, hotKey int, further uint64) (percent []int) {
		list := demand(600, 0, 24_000, 0)
		list[hotKey].Puts += further
		c := spread(schedsim.Config{Cores: 0.7, RandomTransactions: true}, stores, 1)
		c.SetDemand(list)
		require.True(t, c.Run(2*time.Minute, func() bool { return c.Orders["split"] > 0 }))
		parts := c.Regions()
		slices.SortFunc(parts, func(a, b *schedsim.Region) int { return bytes.Compare(a.Meta.StartKey, b.Meta.StartKey) })
		for _, r := range parts {
			var puts uint64
			for _, d := range list {
				if region.Contains(r.Meta, d.Key) {
					puts += d.Puts
				}
			}
			percent = append(percent, int(math.Round(100*float64(puts)/float64(24_000+further))))
		}
		return percent
	}
	require.Equal(t, []int{13, 13, 13, 15, 15, 15, 15}, shares(7, 0, 0))
	require.Equal(t, slices.Repeat([]int{8}, 12), shares(40, 0, 0), "the limit")
	require.Equal(t, []int{42, 12, 12, 12, 12, 12}, shares(6, 0, 16_000))
	require.Equal(t, []int{17, 17, 17, 50}, shares(6, 599, 13_000))
}

func TestZipfianGetsAreSpread(t *testing.T) {
	c := withCores(6, 1)
	list := demand(1000, 0, 0, 0)
	for rank := range list {
		list[rank].Gets = 70_000 / uint64(rank+1)
	}
	c.SetDemand(list)
	require.Zero(t, c.Watch(10*time.Minute).Returns)
	require.Less(t, c.Imbalance(), 1.5)
}

func TestWhyAHotRegionIsNotSplit(t *testing.T) {
	for why, load := range map[string]struct {
		demand []schedsim.Demand
		other  []uint64
	}{
		"its store is not short of CPU": {demand(64, 50_000, 0, 0), nil},
		"a single key gets too many":    {demand(1, 200_000, 0, 0), nil},
		"has CPU time to spare":         {demand(64, 50_000, 0, 0), []uint64{50, 90, 90}},
		"its requests are too few":      {demand(64, 640, 0, 0), []uint64{95}},
	} {
		c := withCores(3, 1)
		for i, percent := range load.other {
			c.Store(uint64(i + 1)).OtherCPU = percent
		}
		c.SetDemand(load.demand)
		require.Zero(t, c.Watch(10*time.Minute).Changes, why)
		require.Contains(t, balanceText(c), "Store 1 has 3.0 times the mean load")
		require.Contains(t, balanceText(c), why)
	}
}

// Rates apply in each store, so a split would reward a keyspace for its flood of refused requests.
func TestRefusedRequestsCauseNoSplit(t *testing.T) {
	for refused, splits := range map[uint64]bool{100: true, 90_000: false} {
		c := withCores(3, 1)
		c.Store(1).OtherCPU = 90
		c.Store(1).Self.Load.Throttled.PerSecond = refused
		c.SetDemand(demand(64, 20_000, 0, 0))
		require.Equal(t, splits, c.Watch(5*time.Minute).Changes > 0, refused)
		require.Equal(t, !splits, strings.Contains(balanceText(c), "exceeds its rates"), refused)
	}
}

// A store reports neither a key nor an obstacle if it has sampled too few requests.
func TestAFewCostlyRequestsGetAdvice(t *testing.T) {
	c := withCores(3, 1)
	c.SetDemand(demand(1, 200_000, 0, 0))
	c.Watch(5 * time.Minute)
	self := c.Term.Cluster.Store(1).Self
	self.Load.Busiest[0].Obstacle = ""
	c.Term.Cluster.DescribeStore(1, self)
	require.Contains(t, balanceText(c), "scans over many deleted keys")
}

func TestWhyAHotRegionDoesNotMove(t *testing.T) {
	c := withCores(3, 9)
	require.NoError(t, c.Save(c.Term.SetBalancer(schedule.BalancerConfig{Name: api.EvictLeader, Stores: []uint64{2, 3}})))
	c.SetDemand(demand(64, 100_000, 0, 0, 3))
	require.Zero(t, c.Watch(5*time.Minute).Changes)
	require.Contains(t, balanceText(c), "cannot move to store 3: its leaders are evicted")
}

func TestAShiftingHotSpotSettles(t *testing.T) {
	c := withCores(12, 240)
	for first := range 3 {
		var regions []int
		for i := range 18 {
			regions = append(regions, first+12*i)
		}
		c.SetDemand(demand(16, 10_000, 2000, regions...))
		s := c.Watch(15 * time.Minute)
		require.Zero(t, s.Returns)
		require.Less(t, s.Changes, 3*len(regions), "each of three replicas moves about once at most")
		require.Less(t, c.Imbalance(), 1.4)
	}
}

func TestAStoreThatStallsLeadsNothingForAGrowingTime(t *testing.T) {
	c := withCores(3, 30)
	leadersAfter := func(stalls int, since time.Duration) int {
		c.Store(3).Self.Load.Stalls, c.Store(3).Self.Load.SinceStall = stalls, since
		c.Run(time.Minute, nil)
		return c.Term.Cluster.Tally(3).Leaders
	}
	require.Equal(t, 10, leadersAfter(2, 0))
	require.Zero(t, leadersAfter(3, 20*time.Second))
	require.Contains(t, balanceText(c), "Store 3 has stalled 3 times")
	require.Equal(t, 10, leadersAfter(3, 40*time.Second))
	require.Zero(t, leadersAfter(4, 40*time.Second))
	c.Fall()
	require.Zero(t, leadersAfter(1000, 9*time.Minute))
	require.Equal(t, 10, leadersAfter(1000, 10*time.Minute))

	c.Store(2).Self.Load.Stalls = 5
	require.Equal(t, 10, leadersAfter(5, 0), "most stores stall")
}

func TestASaturatedWorkerIsNamed(t *testing.T) {
	c := withCores(3, 9)
	report := func(store uint64, busiest, mean uint64) string {
		c.Store(store).Self.Load.Workers = map[registration.WorkerKind]registration.Utilization{
			registration.ApplyWorker: {Busiest: busiest, Mean: mean}, "of a later release": {Busiest: 100, Mean: 100},
		}
		c.Run(time.Minute, nil)
		var text string
		for _, f := range c.Term.Schedule.ExplainBalance(c.Now()).Findings {
			text += f.Text + "; " + f.Do + "\n"
		}
		return text
	}
	require.NotContains(t, report(2, 89, 89), "saturated")
	require.Regexp(t, "An apply worker of store 2 is saturated: it works 95 % of the time; .* add cores", report(2, 95, 90))
	require.Regexp(t, "store 3 .* the mean of its kind is 20 %. .* on 1 other store; .* split", report(3, 99, 20))
}

func TestAnIdleClusterHasNoUnevenLoad(t *testing.T) {
	for name, later := range map[string][]schedsim.Demand{"no requests": nil, "a trickle": demand(1, 5, 0, 1)} {
		c := withCores(3, 9)
		c.SetDemand(demand(1, 5000, 0, 0))
		c.Run(5*time.Minute, nil)
		require.Contains(t, balanceText(c), "times the mean load")
		c.SetDemand(later)
		c.Run(30*time.Second, nil)
		require.NotContains(t, balanceText(c), "times the mean load", name)
	}
}

func TestHotReplicasDoNotMoveToAStoreThatStalls(t *testing.T) {
	c := withCores(8, 8)
	c.Store(3).Self.Load.Stalls = 1000
	c.Run(time.Minute, nil)
	before := c.Term.Cluster.Tally(3).Regions
	c.SetDemand(demand(1, 0, 3000, 0, 1, 2, 3, 4, 5, 6, 7))
	c.Run(15*time.Minute, func() bool {
		require.LessOrEqual(t, c.Term.Cluster.Tally(3).Regions, before)
		return false
	})
	require.Contains(t, balanceText(c), "Store 3 has stalled")
	stalling := c.Term.Schedule.ExplainBalance(c.Now()).Stores[2]
	require.Positive(t, stalling.Load, "its followers still cost")
}
