package schedule_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// P7: during ten minutes of a steady, balanced cluster the scheduler does nothing, although the reported
// sizes vary a little.
func TestSteadyClusterIsLeftAlone(t *testing.T) {
	for _, stores := range []int{3, 5, 7} {
		c := spread(schedsim.Config{}, stores, 60*stores)
		c.Run(2*time.Minute, nil)
		before := c.Term.Schedule.Operators().Ended(operator.Success)
		orders := len(c.Orders)
		for minute := range 10 {
			for i, r := range c.Regions() {
				r.Load.Size = uint64(10*mebibyte + (i*7919+minute*104729)%(1<<19))
			}
			c.Run(time.Minute, nil)
		}
		require.Equal(t, before, c.Term.Schedule.Operators().Ended(operator.Success), "%v %v", c.Orders,
			c.Term.Schedule.Operators().History(3))
		require.Len(t, c.Orders, orders)
		require.Zero(t, c.Term.Schedule.Operators().Count())
	}
}

// P7: new stores get their share with no unnecessary moves, and afterwards nothing moves.
func TestJoinedStoresAreFilled(t *testing.T) {
	c := spread(schedsim.Config{}, 3, 120)
	c.Run(time.Minute, nil)
	c.Join(4, nil)
	c.Join(5, nil)
	require.True(t, c.Run(10*time.Minute, func() bool { return even(c, 0.1) }), "%+v", tallies(c))
	requireRest(t, c)
	least := 120 * 3 * 2 / 5
	require.LessOrEqual(t, c.Orders["add"], least+8, "more moves than it takes: %v", c.Orders)
	requireWhole(t, c, 3)
	moved := fmt.Sprint(c.Orders)
	c.Run(10*time.Minute, nil)
	require.Equal(t, moved, fmt.Sprint(c.Orders), "%v", c.Term.Schedule.Operators().History(4))
}

// Stores get their share by weight.
func TestWeightsDecideTheShare(t *testing.T) {
	c := spread(schedsim.Config{}, 5, 100)
	require.NoError(t, c.Save(c.Term.TuneStore(1, cluster.Tuning{LeaderWeight: 2, RegionWeight: 0.5})))
	c.Run(5*time.Minute, nil)
	requireRest(t, c)
	one, two := c.Term.Cluster.Tally(1), c.Term.Cluster.Tally(2)
	require.InDelta(t, 0.5*float64(two.Regions), one.Regions, 4)
	require.InDelta(t, min(float64(one.Regions), 2*float64(two.Leaders)), one.Leaders, 8)
}

// P6: a new leader moves regions within seconds after most of them have reported.
func TestNewTermIsUsefulAtOnce(t *testing.T) {
	c := spread(schedsim.Config{}, 3, 60)
	c.Run(time.Minute, nil)
	c.Join(4, nil)
	c.Fall()
	adds := c.Orders["add"]
	c.Run(3*time.Second, nil)
	require.Greater(t, c.Orders["add"], adds)
}

// P5: orders and reports are lost, repeated and late, and the scheduler fails over repeatedly. At the end
// every region has exactly its peers, and no operator has acted twice.
func TestOperatorsSurviveLossAndFailover(t *testing.T) {
	for seed := uint64(1); seed <= 6; seed++ {
		state := seed
		lose := func() bool {
			state = state*6364136223846793005 + 1442695040888963407
			return state>>33%3 == 0
		}
		losing := true
		c := spread(schedsim.Config{
			Seed: seed, RegionHeartbeat: 5 * time.Second,
			LoseOrder:  func(*operator.Order) bool { return losing && lose() },
			LoseReport: func(uint64) bool { return losing && lose() },
		}, 3, 40)
		c.Join(4, nil)
		c.Join(5, nil)
		for range 20 {
			c.Run(7*time.Second, nil)
			c.Fall()
		}
		losing = false
		require.True(t, c.Run(20*time.Minute, func() bool { return even(c, 0.1) && lacking(c, 3) == "" }), "%s %+v",
			lacking(c, 3), tallies(c))
		requireRest(t, c)
		requireWhole(t, c, 3)
	}
}

// The leaders of the parts of a region are spread, but not immediately after the split: clients are learning
// of the new regions then.
func TestLeadersRestAfterASplit(t *testing.T) {
	c := spread(schedsim.Config{}, 3, 3)
	c.Run(time.Minute, nil)
	var keys [][]byte
	for i := range 9 {
		keys = append(keys, fmt.Appendf(nil, "00000001-%02d", i))
	}
	_, err := c.Term.Schedule.Split(keys, c.Now())
	require.NoError(t, err)
	require.True(t, c.Run(time.Minute, func() bool { return len(c.Regions()) == 12 }))
	again := schedule.BalancerConfig{Name: api.BalanceLeader} // without the long pause of an idle balancer
	require.NoError(t, c.Term.Schedule.SetBalancer(again, c.Now()))
	c.Run(time.Minute, nil)
	moved := 0
	for _, op := range c.Term.Schedule.Operators().History(0) {
		if at, split := c.Term.Schedule.SplitAt(op.Region); split && op.Desc == "balance-leader" && op.Started.After(at) {
			moved++
			require.GreaterOrEqual(t, op.Started.Sub(at), time.Second)
		}
	}
	require.NotZero(t, moved)
}

// P7: each of these regions is reported at another time, and its weight then doubles or grows by half.
func TestSmallRegionsThatGrowTogetherStay(t *testing.T) {
	c := spread(schedsim.Config{}, 9, 36)
	resize := func(size uint64) {
		for _, r := range c.Regions() {
			r.Load.Size = size
		}
		c.Run(2*time.Minute, nil)
	}
	for size := uint64(10); size > 0; size-- {
		resize(size * mebibyte)
	}
	for size := uint64(2); size <= 5; size++ {
		resize(size * mebibyte)
	}
	require.Zero(t, c.Orders["add"])
}

func TestEqualNumbersOfRegionsDoNotHideUnequalSizes(t *testing.T) {
	c := spread(schedsim.Config{}, 9, 36)
	for _, r := range c.Regions() {
		if region.FindPeerOn(r.Meta, 1) != nil {
			r.Load.Size = 20 * mebibyte
		}
	}
	c.Run(10*time.Minute, nil)
	mean := (12*20 + 24*10) * 3 / 9
	require.LessOrEqual(t, c.Term.Cluster.Tally(1).RegionWeight, int64(mean+2*20))
}

func TestALeaderWeightOfZeroLeavesNoLeader(t *testing.T) {
	c := spread(schedsim.Config{}, 5, 20)
	require.NoError(t, c.Save(c.Term.TuneStore(1, cluster.Tuning{RegionWeight: 1})))
	c.Run(time.Minute, nil)
	require.Equal(t, []int{0, 5, 5, 5, 5}, leaderCounts(c))
}

// P7: by its score, a weight of 0 is no less than a tiny one.
func TestALeaderWeightOfZeroIsLessThanAnyOther(t *testing.T) {
	c := spread(schedsim.Config{}, 5, 20)
	for id := uint64(1); id <= 5; id++ {
		weight := min(float64(id-1), 1e-6)
		require.NoError(t, c.Save(c.Term.TuneStore(id, cluster.Tuning{LeaderWeight: weight, RegionWeight: 1})))
	}
	c.Run(time.Minute, nil)
	require.Zero(t, leaderCounts(c)[0])
	require.Less(t, succeeded(c), 10)
}

func TestTheLeadersThatAWeightOfZeroLeavesAreExplained(t *testing.T) {
	c := spread(schedsim.Config{}, 5, 20)
	for id := uint64(1); id <= 4; id++ {
		require.NoError(t, c.Save(c.Term.TuneStore(id, cluster.Tuning{RegionWeight: 1})))
	}
	c.Run(time.Minute, nil)
	require.Contains(t, balanceText(c), "has a leader weight of 0, and is to keep only")
}

func TestAnEmptyStoreWithAWeightOfZeroHidesNoUnevenLeaders(t *testing.T) {
	stuck := configured(func(cfg *schedule.Config) { cfg.LeaderScheduleLimit = 0 })
	c := schedsim.New(schedsim.Config{Schedule: stuck}, 3)
	c.Split(9, 10*mebibyte, func(int) []uint64 { return []uint64{1, 2, 3} })
	require.NoError(t, c.Save(c.Term.TuneStore(3, cluster.Tuning{RegionWeight: 1})))
	c.Run(time.Minute, nil)
	require.Contains(t, balanceText(c), "store 1 leads 9 regions, store 2 leads 0")
}

func TestTinyRegionsAreExplainedByTheirNumber(t *testing.T) {
	stuck := configured(func(cfg *schedule.Config) { cfg.RegionScheduleLimit = 0 })
	c := schedsim.New(schedsim.Config{Schedule: stuck}, 4)
	c.Split(12, 1024, func(int) []uint64 { return []uint64{1, 2, 3} })
	c.Run(time.Minute, nil)
	require.Contains(t, balanceText(c), "Data is uneven: store 1 has 12 small regions, store 4 has 0")
}

func TestLeadersThatCannotMoveAreNotCalledBalanced(t *testing.T) {
	stuck := configured(func(cfg *schedule.Config) { cfg.RegionScheduleLimit = 0 })
	c := schedsim.New(schedsim.Config{Schedule: stuck}, 4)
	c.Split(30, 10*mebibyte, func(int) []uint64 { return []uint64{1, 2, 3} })
	c.Run(5*time.Minute, nil)
	require.Contains(t, balanceText(c), "Leaders are uneven")
	require.Contains(t, balanceText(c), "it found no transfer that makes the leaders more even")
	require.NotContains(t, balanceText(c), "are balanced")
}

func TestEqualWeightsOfZeroExplainNoUnevenLeaders(t *testing.T) {
	stuck := configured(func(cfg *schedule.Config) { cfg.LeaderScheduleLimit = 0 })
	c := schedsim.New(schedsim.Config{Schedule: stuck}, 3)
	c.Split(9, 10*mebibyte, func(int) []uint64 { return []uint64{1, 2, 3} })
	for id := uint64(1); id <= 3; id++ {
		require.NoError(t, c.Save(c.Term.TuneStore(id, cluster.Tuning{RegionWeight: 1})))
	}
	c.Run(time.Minute, nil)
	require.Contains(t, balanceText(c), "Leaders are uneven")
	require.NotContains(t, balanceText(c), "leader weight of 0")
}
