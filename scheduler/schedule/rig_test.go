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

const mebibyte = 1 << 20

// configured returns the default configuration without limits per minute, after the given changes.
func configured(change ...func(*schedule.Config)) schedule.Config {
	cfg := schedule.DefaultConfig()
	cfg.StoreLimitAddPeer, cfg.StoreLimitRemovePeer = 10_000, 10_000
	cfg.EnableJointConsensus, cfg.EnableRaftLearner = true, true
	for _, c := range change {
		c(&cfg)
	}
	return cfg
}

// spread returns a cluster of n stores with evenly distributed regions of 10 MiB and three replicas each.
func spread(cfg schedsim.Config, n, regions int) *schedsim.Cluster {
	if cfg.Schedule.MaxReplicas == 0 {
		cfg.Schedule = configured()
	}
	c := schedsim.New(cfg, n)
	c.Split(regions, 10*mebibyte, func(i int) []uint64 {
		return []uint64{uint64(i%n) + 1, uint64((i+1+i/n%(n-1))%n) + 1, uint64((i+1+(i/n+1)%(n-1))%n) + 1}
	})
	return c
}

func tallies(c *schedsim.Cluster) (list []cluster.Tally) {
	for _, s := range c.Term.Cluster.Stores() {
		list = append(list, c.Term.Cluster.Tally(s.ID()))
	}
	return list
}

// requireWhole checks that every region has exactly its voters, all on running stores.
func requireWhole(t *testing.T, c *schedsim.Cluster, replicas int) {
	t.Helper()
	require.Empty(t, lacking(c, replicas))
}

func lacking(c *schedsim.Cluster, replicas int) string {
	for _, r := range c.Regions() {
		if r.Leader == 0 || len(r.Meta.Peers) != replicas {
			return fmt.Sprintf("region %d: %v, led by %d", r.Meta.Id, r.Meta.Peers, r.Leader)
		}
		for _, p := range r.Meta.Peers {
			if p.Role != metapb.PeerRole_Voter || !c.Store(p.StoreId).Alive {
				return fmt.Sprintf("region %d: %v", r.Meta.Id, r.Meta.Peers)
			}
		}
	}
	return ""
}

func even(c *schedsim.Cluster, share float64) bool {
	var least, most, leastLed, mostLed, n, sum, led int
	for _, s := range c.Term.Cluster.Stores() {
		if s.Meta.State != metapb.StoreState_Up || !c.Store(s.ID()).Alive {
			continue
		}
		t := c.Term.Cluster.Tally(s.ID())
		if n == 0 {
			least, most, leastLed, mostLed = t.Regions, t.Regions, t.Leaders, t.Leaders
		}
		least, most = min(least, t.Regions), max(most, t.Regions)
		leastLed, mostLed = min(leastLed, t.Leaders), max(mostLed, t.Leaders)
		sum, led, n = sum+t.Regions, led+t.Leaders, n+1
	}
	near := func(least, most, sum int) bool {
		return float64(most-least) <= max(2, 2*share*float64(sum)/float64(n))
	}
	return near(least, most, sum) && near(leastLed, mostLed, led)
}

// requireRest runs until no operator is in flight.
func requireRest(t *testing.T, c *schedsim.Cluster) {
	t.Helper()
	rests := 0
	require.True(t, c.Run(30*time.Minute, func() bool {
		if c.Term.Schedule.Operators().Count() > 0 {
			rests = 0
		}
		rests++
		return rests > 100
	}), "%v", c.Term.Schedule.Operators().Running())
}
