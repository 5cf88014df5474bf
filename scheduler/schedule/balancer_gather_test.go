package schedule_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

func TestLeadersStayTogetherUntilTheirStoreIsShortOfCPU(t *testing.T) {
	c := spread(schedsim.Config{}, 3, 60)
	useCPU(c, 30, 30, 30) // an administrator may add the balancer under load
	c.Run(15*time.Second, nil)
	require.NoError(t, c.Save(c.Term.SetBalancer(schedule.BalancerConfig{Name: api.GatherLeader})))
	require.True(t, c.Run(5*time.Minute, leadsAll(c, 1)))
	useCPU(c, 70, 20, 20)
	require.False(t, c.Run(time.Minute, func() bool { return !leadsAll(c, 1)() }), "no other balancer spreads them")

	useCPU(c, 90, 30, 30)
	require.True(t, c.Run(5*time.Minute, func() bool { return even(c, 0.2) }))
	useCPU(c, 55, 55, 55)
	require.False(t, c.Run(12*time.Minute, leadsAll(c, 1)), "the same load keeps them spread")

	useCPU(c, 10, 10, 10)
	require.True(t, c.Run(5*time.Minute, leadsAll(c, 1)))
	c.Kill(1)
	require.True(t, c.Run(5*time.Minute, leadsAll(c, 2)))
}

// gathered returns three stores, of which store 1 leads all twelve regions.
func gathered(t *testing.T) *schedsim.Cluster {
	t.Helper()
	c := spread(schedsim.Config{}, 3, 12)
	require.NoError(t, c.Save(c.Term.SetBalancer(schedule.BalancerConfig{Name: api.GatherLeader})))
	require.True(t, c.Run(time.Minute, leadsAll(c, 1)))
	return c
}

func leadsAll(c *schedsim.Cluster, store uint64) func() bool {
	return func() bool { return c.Term.Cluster.Tally(store).Leaders == c.Term.Cluster.RegionCount() }
}

func useCPU(c *schedsim.Cluster, percent ...uint64) {
	for i, each := range percent {
		c.Store(uint64(i + 1)).Stats.CPU = each
	}
}

func TestGatheringDoesNotOverloadAStoreAfterAFailover(t *testing.T) {
	c := gathered(t)
	c.Fall()
	require.False(t, c.Run(time.Minute, func() bool { return !leadsAll(c, 1)() }), "a light load stays together")

	useCPU(c, 90, 30, 30)
	c.Run(time.Minute, nil)
	useCPU(c, 55, 55, 55)
	c.Store(2).Alive, c.Store(3).Alive = false, false // they report late to the new scheduler
	c.Fall()
	c.Store(2).Alive, c.Store(3).Alive = true, true
	require.False(t, c.Run(2*time.Minute, leadsAll(c, 1)))
	require.NotContains(t, fmt.Sprint(c.Term.Schedule.ExplainBalance(c.Now()).Findings), "stay together")

	useCPU(c, 10, 10, 10)
	require.True(t, c.Run(time.Minute, leadsAll(c, 1)))
}

func TestGatheringDoesNotOverloadAStoreAfterAPause(t *testing.T) {
	c := gathered(t)
	require.True(t, c.Term.Schedule.Pause(api.GatherLeader, c.Now().Add(time.Minute)))
	useCPU(c, 55, 55, 55)
	c.Run(30*time.Second, nil)
	require.False(t, c.Run(2*time.Minute, leadsAll(c, 1)))
}

func TestLeadersGatherOnTheStoreWithTheHighestWeight(t *testing.T) {
	c := gathered(t)
	require.NoError(t, c.Save(c.Term.TuneStore(1, cluster.Tuning{RegionWeight: 1})))
	require.True(t, c.Run(time.Minute, leadsAll(c, 2)))
	require.NoError(t, c.Save(c.Term.TuneStore(3, cluster.Tuning{LeaderWeight: 2, RegionWeight: 1})))
	require.True(t, c.Run(time.Minute, leadsAll(c, 3)))
	require.False(t, c.Run(time.Minute, func() bool { return !leadsAll(c, 3)() }))
	require.Contains(t, fmt.Sprint(c.Term.Schedule.Balancers()), "store 3 leads 12 of 12 regions")
}
