package test_raftstore

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
)

func TestOnePartition2B(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, stores, config.NewTestConfig())
		c.Start()
		defer c.Shutdown()
		r := c.GetRegion([]byte("k"))
		peer := func(store uint64) { c.MustTransferLeader(r.Id, region.FindPeerOn(r, store)) }

		// The leader is in the majority: writes continue, and do not reach the engines of the minority.
		peer(1)
		c.AddFilter(&PartitionFilter{[]uint64{1, 2, 3}, []uint64{4, 5}})
		c.MustPut([]byte("k1"), []byte("v1"))
		c.MustGet([]byte("k1"), []byte("v1"))
		require.Nil(t, c.engineValue(4, []byte("k1")))
		require.Nil(t, c.engineValue(5, []byte("k1")))
		c.ClearFilters()
		c.Eventually(func() bool {
			return string(c.engineValue(4, []byte("k1"))) == "v1" && string(c.engineValue(5, []byte("k1"))) == "v1"
		}, "the minority catches up")
		for _, store := range []uint64{1, 2} { // they must have applied the write before the next partition
			c.MustHaveValue(store, "k1", "v1")
		}

		// The leader is in the minority: the others elect another leader, and the data of the minority does not
		// change.
		peer(1)
		c.AddFilter(&PartitionFilter{[]uint64{1, 2}, []uint64{3, 4, 5}})
		c.Eventually(func() bool {
			l := c.LeaderOfRegion(r.Id)
			return l != nil && l.StoreId >= 3
		}, "the majority has a leader")
		c.MustPut([]byte("k1"), []byte("changed"))
		require.Equal(t, "v1", string(c.engineValue(1, []byte("k1"))))
		require.Equal(t, "v1", string(c.engineValue(2, []byte("k1"))))
		c.ClearFilters()
		c.Eventually(func() bool {
			return string(c.engineValue(1, []byte("k1"))) == "changed" && string(c.engineValue(2, []byte("k1"))) == "changed"
		}, "the old leader follows")
	})
}

// S15: logs are compacted. If a store could not be reached for so long that the log no longer has the entries
// that it needs, it catches up with a snapshot.
func TestOneSnapshot2C(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config.NewTestConfig()
		cfg.Raftstore.RaftLogGcCountLimit, cfg.Raftstore.RaftLogGcThreshold = 10, 5
		c := newCluster(t, 3, cfg)
		c.Start()
		defer c.Shutdown()

		c.MustPutCF(engine.Lock, []byte("k1"), []byte("v1"))
		c.MustPutCF(engine.Lock, []byte("k2"), []byte("v2"))
		r := c.GetRegion([]byte("k1"))
		c.MustTransferLeader(r.Id, region.FindPeerOn(r, 2))
		c.AddFilter(&PartitionFilter{[]uint64{1}, []uint64{2, 3}})
		for i := range 60 {
			c.MustPut(fmt.Appendf(nil, "key%03d", i), []byte("v"))
		}
		c.MustDelete([]byte("key000"))
		c.checkCompacted(r.Id, 2, 40)
		require.Nil(t, c.engineValue(1, []byte("key030")))
		c.ClearFilters()
		c.Eventually(func() bool { return c.engineValue(1, []byte("key059")) != nil }, "store 1 catches up")
		c.Eventually(func() bool { return c.engineValue(1, []byte("key000")) == nil }, "also with what was deleted")

		c.StopServer(1)
		c.StartServer(1)
		c.Eventually(func() bool { return c.engineValue(1, []byte("key059")) != nil }, "a restart keeps it")
		c.checkLogsBounded(10)
	})
}

// checkCompacted waits until a store has compacted its log of the region up to index.
func (c *Cluster) checkCompacted(regionID, storeID, index uint64) {
	c.Eventually(func() bool {
		v := c.node(storeID).store.View(regionID)
		return v != nil && v.Log.Truncated >= index
	}, "the log of store %d is compacted", storeID)
}

// checkLogsBounded checks that no replica keeps more applied entries than twice the limit.
func (c *Cluster) checkLogsBounded(limit uint64) {
	c.t.Helper()
	c.Eventually(func() bool {
		bounded := true
		for id := range c.engines {
			if n := c.node(id); n != nil {
				n.store.Views(func(_ uint64, v *machine.RegionView) bool {
					bounded = bounded && v.Log.Applied-v.Log.Truncated <= 2*limit
					return true
				})
			}
		}
		return bounded
	}, "raft logs hold at most %d applied entries", 2*limit)
}

// awaitLeader returns a region's leader. It waits while the region has none, as during an election.
func (c *Cluster) awaitLeader(regionID uint64) (leader *metapb.Peer) {
	c.t.Helper()
	c.Eventually(func() bool {
		leader = c.LeaderOfRegion(regionID)
		return leader != nil
	}, "region %d has a leader", regionID)
	return leader
}
