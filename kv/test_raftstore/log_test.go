package test_raftstore

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
)

// S15: while one of three stores cannot be reached, the raft log of the others stays within its size limit.
// When the store can be reached again, it needs one snapshot at most.
func TestLogStaysWithinItsSizeLimit2C(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 64 << 10
		cfg := config.NewTestConfig()
		cfg.Raftstore.RaftLogGcSizeLimit, cfg.Raftstore.RaftLogGcThreshold = limit, 10
		c := newCluster(t, 3, cfg)
		c.Start()
		defer c.Shutdown()
		c.MustPut([]byte("a"), []byte("first"))
		lead := c.awaitLeader(c.GetRegion(nil).Id)
		away := lead.StoreId%3 + 1
		var snapshots snapshotCounter
		c.AddFilter(&PartitionFilter{[]uint64{lead.StoreId, away%3 + 1}, []uint64{away}})
		value, region := bytes.Repeat([]byte("v"), 2<<10), c.GetRegion(nil).Id
		logBytes := func() uint64 { return c.node(lead.StoreId).store.View(region).Log.Bytes }
		for i := range 300 {
			c.MustPut(fmt.Appendf(nil, "k%03d", i), value)
			if i%50 == 0 {
				c.Eventually(func() bool { return logBytes() <= limit }, "the log is compacted below its limit")
			}
		}
		v := c.node(lead.StoreId).store.View(region)
		require.Positive(t, v.Log.Truncated)
		c.ClearFilters()
		c.AddFilter(&snapshots)
		c.Eventually(func() bool { return bytes.Equal(c.engineValue(away, []byte("k299")), value) }, "the store has caught up")
		require.LessOrEqual(t, snapshots.Load(), int32(1), "none, when the leader still had the entries in memory")
	})
}

// snapshotCounter counts the messages that send a snapshot. It drops no message.
type snapshotCounter struct{ atomic.Int32 }

func (n *snapshotCounter) Before(msg *raft_serverpb.RaftMessage) bool {
	if msg.Message.GetMsgType() == eraftpb.MessageType_MsgSnapshot {
		n.Add(1)
	}
	return true
}

// S2, S22: if a received snapshot file is damaged before it is installed, the store does not stop. It deletes
// the file and requests the snapshot again, for a new peer and for a peer that already has data.
func TestRottenSnapshotIsFetchedAgain2C(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config.NewTestConfig()
		cfg.Raftstore.RaftLogGcCountLimit, cfg.Raftstore.RaftLogGcThreshold = 50, 10
		cfg.Raftstore.RaftEntryCacheBytes = config.KiB // the leader needs no snapshot for entries in memory
		c := newCluster(t, 3, cfg)
		c.Scheduler.setReplicas(1)
		c.Start()
		defer c.Shutdown()
		c.net.rot.Store(true)
		c.Scheduler.setReplicas(3)
		c.Eventually(func() bool { return len(c.GetRegion(nil).Peers) == 3 }, "the region has three replicas")
		c.MustPut([]byte("k"), []byte("v"))
		for id := range c.engines {
			c.MustHaveValue(id, "k", "v")
		}
		require.False(t, c.net.rot.Load())
		region := c.GetRegion(nil).Id
		lead := c.awaitLeader(region)
		away := lead.StoreId%3 + 1
		for round := range 3 {
			c.AddFilter(&PartitionFilter{[]uint64{lead.StoreId, away%3 + 1}, []uint64{away}})
			for i := range 120 {
				c.MustPut(fmt.Appendf(nil, "k%d", i), fmt.Appendf(nil, "round %d", round))
			}
			c.Eventually(func() bool {
				return c.inspect(lead.StoreId, region).Log.Truncated > c.inspect(away, region).Log.Last
			}, "the log is compacted")
			c.net.rot.Store(true)
			c.ClearFilters()
			c.Eventually(func() bool { return string(c.engineValue(away, []byte("k119"))) == fmt.Sprintf("round %d", round) },
				"the store has caught up")
			require.False(t, c.net.rot.Load())
			c.MustPut([]byte("more"), fmt.Appendf(nil, "%d", round))
			c.Eventually(func() bool { return string(c.engineValue(away, []byte("more"))) == fmt.Sprint(round) },
				"the store goes on")
		}
	})
}
