package schedule_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

func firstRegions(n int) (list []int) {
	for i := range n {
		list = append(list, i)
	}
	return list
}

// P7: the costs of the regions follow such a load at different times.
func TestAnEvenLoadThatComesAndGoesMovesNothing(t *testing.T) {
	all := firstRegions(36)
	for seed := range uint64(5) {
		c := spread(schedsim.Config{Seed: seed, Schedule: schedule.DefaultConfig(), Cores: 1}, 9, len(all))
		c.Run(time.Minute, nil)
		before := succeeded(c)
		for _, pause := range []time.Duration{33 * time.Second, 47 * time.Second, 2 * time.Minute} {
			c.SetDemand(demand(1, 200, 200, all...))
			c.Run(time.Minute, nil)
			c.SetDemand(nil)
			c.Run(pause, nil)
		}
		require.Equal(t, before, succeeded(c), "%v", c.Term.Schedule.Operators().History(3))
	}
}

func TestAStoreThatTakesNoLoadCausesNoMovesBetweenOthers(t *testing.T) {
	c := withCores(6, 30)
	evict := schedule.BalancerConfig{Name: api.EvictLeader, Stores: []uint64{1}}
	require.NoError(t, c.Term.Schedule.SetBalancer(evict, c.Now()))
	c.Run(2*time.Minute, nil)
	before := succeeded(c)
	for range 5 {
		for _, gets := range []uint64{2000, 50} {
			c.SetDemand(demand(1, gets, 0, firstRegions(30)...))
			c.Run(2*time.Minute, nil)
		}
	}
	require.LessOrEqual(t, succeeded(c)-before, 10)
}

func TestTheBurstsOfAHotSpotAddUp(t *testing.T) {
	c := withCores(6, 60)
	for range 6 {
		c.SetDemand(demand(1, 5000, 0, 0, 6))
		c.Run(15*time.Second, nil)
		c.SetDemand(nil)
		c.Run(15*time.Second, nil)
	}
	leader := func(i int) uint64 { return c.Term.Cluster.Region(c.Regions()[i].Meta.Id).LeaderStore() }
	require.NotEqual(t, leader(0), leader(6))
}

func TestAPausedBalancerDoesNotWaitForADifferenceToLast(t *testing.T) {
	c := withCores(6, 60)
	require.True(t, c.Term.Schedule.Pause(api.HotRegion, c.Now().Add(time.Hour)))
	c.SetDemand(demand(1, 5000, 0, 0, 6))
	c.Run(2*time.Minute, nil)
	require.Contains(t, balanceText(c), "can move to store")
}

func TestHaltedSchedulingDoesNotWaitForADifferenceToLast(t *testing.T) {
	halted := configured(func(cfg *schedule.Config) { cfg.HaltScheduling = true })
	c := spread(schedsim.Config{Schedule: halted, Cores: 1}, 6, 60)
	c.SetDemand(demand(1, 5000, 0, 0, 6))
	c.Run(2*time.Minute, nil)
	require.Contains(t, balanceText(c), "can move to store")
}

func TestTheBalancerSaysThatItWaitsForADifferenceToLast(t *testing.T) {
	c := withCores(6, 60)
	c.SetDemand(demand(1, 5000, 0, 0, 6))
	waits := func(b schedule.BalancerState) bool { return strings.Contains(b.Why, "has not lasted long enough") }
	require.True(t, c.Run(time.Minute, func() bool { return slices.ContainsFunc(c.Term.Schedule.Balancers(), waits) }))
}
