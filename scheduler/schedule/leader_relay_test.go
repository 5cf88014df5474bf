package schedule_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// ring returns nine stores with twelve replicas each, in which each region lies on three neighbours. Store 1
// leads five regions, store 4 three, and the others four. Only store 3 shares regions with both of them.
func ring(cfg schedsim.Config) *schedsim.Cluster {
	cfg.Schedule = configured()
	c := schedsim.New(cfg, 9)
	c.Split(36, 10*mebibyte, func(i int) []uint64 {
		store, next, previous := uint64(i%9)+1, uint64((i+1)%9)+1, uint64((i+8)%9)+1
		if i >= 1 && i <= 3 {
			return []uint64{previous, store, next}
		}
		return []uint64{store, next, previous}
	})
	return c
}

func leaderCounts(c *schedsim.Cluster) (counts []int) {
	for _, t := range tallies(c) {
		counts = append(counts, t.Leaders)
	}
	return counts
}

func succeeded(c *schedsim.Cluster) int {
	return int(c.Term.Schedule.Operators().Ended(operator.Success))
}

func TestALeadershipIsRelayedThroughAThirdStore(t *testing.T) {
	c := ring(schedsim.Config{})
	require.Equal(t, []int{5, 4, 4, 3, 4, 4, 4, 4, 4}, leaderCounts(c))
	c.Run(10*time.Minute, nil)
	require.Equal(t, slices.Repeat([]int{4}, 9), leaderCounts(c))
	require.Equal(t, 2, succeeded(c))
}

// P7: the first transfer of a relay gains nothing alone, so it must not be repeated or undone.
func TestARelayWhoseSecondTransferFailsMovesNothingElse(t *testing.T) {
	c := ring(schedsim.Config{LoseOrder: func(o *operator.Order) bool {
		transfer, ok := o.Change.(operator.LeadBy)
		return ok && transfer.To.StoreId == 3
	}})
	c.Run(10*time.Minute, nil)
	require.Equal(t, []int{5, 4, 3, 4, 4, 4, 4, 4, 4}, leaderCounts(c))
	require.Equal(t, 1, succeeded(c))
}

func TestRelaysEndAlthoughTheLeadersMustStayUneven(t *testing.T) {
	for name, balancer := range map[string]schedule.BalancerConfig{
		"the busiest store keeps its leaders": {Name: api.GrantLeader, Stores: []uint64{1}},
		"the other store may lead nothing":    {Name: api.EvictLeader, Stores: []uint64{4}},
	} {
		t.Run(name, func(t *testing.T) {
			c := ring(schedsim.Config{})
			require.NoError(t, c.Term.Schedule.SetBalancer(balancer, c.Now()))
			c.Run(10*time.Minute, nil)
			before := succeeded(c)
			c.Run(20*time.Minute, nil)
			require.Equal(t, before, succeeded(c))
		})
	}
}

func TestFewRegionsOnManyStoresGetEvenLeaders(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		c := schedsim.New(schedsim.Config{Seed: seed, Schedule: configured()}, 9)
		c.Split(36, 10*mebibyte, func(int) []uint64 {
			order := random.Perm(9)
			return []uint64{uint64(order[0]) + 1, uint64(order[1]) + 1, uint64(order[2]) + 1}
		})
		c.Run(5*time.Minute, nil)
		require.Equal(t, slices.Repeat([]int{4}, 9), leaderCounts(c), "seed %d", seed)
		before := succeeded(c)
		c.Run(5*time.Minute, nil)
		require.Equal(t, before, succeeded(c), "seed %d", seed)
	}
}
