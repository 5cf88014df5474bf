package schedule_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

func TestLeadersStayTogetherUntilTheirStoreIsShortOfCPU(t *testing.T) {
	const regions = 60
	c := spread(schedsim.Config{}, 3, regions)
	allOn := func(store uint64) func() bool {
		return func() bool { return c.Term.Cluster.Tally(store).Leaders == regions }
	}
	use := func(percent ...uint64) {
		for i, each := range percent {
			c.Store(uint64(i + 1)).Stats.CPU = each
		}
	}
	require.NoError(t, c.Save(c.Term.SetBalancer(schedule.BalancerConfig{Name: api.GatherLeader})))
	require.True(t, c.Run(5*time.Minute, allOn(1)))
	use(70, 20, 20)
	require.False(t, c.Run(time.Minute, func() bool { return !allOn(1)() }), "no other balancer spreads them")

	use(90, 30, 30)
	require.True(t, c.Run(5*time.Minute, func() bool { return even(c, 0.2) }))
	use(55, 55, 55)
	require.False(t, c.Run(12*time.Minute, allOn(1)), "the same load keeps them spread")

	use(10, 10, 10)
	require.True(t, c.Run(5*time.Minute, allOn(1)))
	c.Kill(1)
	require.True(t, c.Run(5*time.Minute, allOn(2)))
}
