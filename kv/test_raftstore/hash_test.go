package test_raftstore

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// compare starts a consistency check of a region's replicas, and returns the result that each store has, by
// store.
func (c *Cluster) compare(region uint64) map[uint64]machine.HashCheck {
	lead := c.awaitLeader(region)
	earlier := c.inspect(lead.StoreId, region).Check.Asked
	done := make(chan error, 1)
	c.node(lead.StoreId).store.Admin(&machine.AdminRequest{
		RegionID: region, Op: machine.CheckConsistency{}, Done: func(err error) { done <- err },
	})
	require.NoError(c.t, <-done)
	asked := earlier
	c.Eventually(func() bool { // the apply worker answers before the peer has its results
		asked = c.inspect(lead.StoreId, region).Check.Asked
		return asked > earlier
	}, "the leader has begun the comparison")
	checks := make(map[uint64]machine.HashCheck)
	c.Eventually(func() bool {
		for id := range c.engines {
			check := c.inspect(id, region).Check
			if check.Index < asked || check.LeaderIndex < asked {
				return false
			}
			checks[id] = check
		}
		return true
	}, "every replica has compared")
	return checks
}

func (c *Cluster) inspect(store, region uint64) *machine.PeerReport {
	told := make(chan *machine.PeerReport, 1)
	c.node(store).store.Inspect(region, func(r *machine.PeerReport) { told <- r })
	report := <-told
	require.NotNil(c.t, report)
	return report
}

// Replicas with equal data have equal hashes, also while clients write. If the data of one replica was
// changed directly in its engine, the check finds the difference, on a follower and on the leader.
func TestReplicasAreCompared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config.NewTestConfig()
		cfg.Raftstore.ConsistencyAutoRepair = false
		c := newCluster(t, 3, cfg)
		c.Start()
		defer c.Shutdown()
		region := c.GetRegion(nil).Id
		for i := range 200 {
			c.MustPut(fmt.Appendf(nil, "k%d", i%37), fmt.Appendf(nil, "v%d", i))
			if i%60 == 0 {
				for id, check := range c.compare(region) {
					require.False(t, check.Differs, "store %d: %+v", id, check)
				}
			}
		}
		lead := c.awaitLeader(region)
		odd := lead.StoreId%3 + 1
		batch := c.engines[odd].Kv.NewBatch()
		batch.Put(engine.Default, []byte("nobody wrote it"), []byte("rotten"))
		require.NoError(t, batch.Commit(true))
		require.NoError(t, batch.Close())
		for id, check := range c.compare(region) {
			require.Equal(t, id == odd, check.Differs, "store %d: %+v", id, check)
		}
		for _, p := range c.GetRegion(nil).Peers {
			if p.StoreId == odd {
				c.MustTransferLeader(region, p)
			}
		}
		for id, check := range c.compare(region) {
			require.Equal(t, id != odd, check.Differs, "store %d: %+v", id, check)
		}
	})
}
