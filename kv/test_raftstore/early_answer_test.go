package test_raftstore

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/closed"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// S29: a replica that has reached the index of a closed timestamp has every raw write that was acknowledged
// before that timestamp, also if the leader itself has not applied the write yet.
func TestAClosedTimestampCoversEarlyAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config.NewTestConfig()
		cfg.Raftstore.HibernateRegions = false
		c := newCluster(t, 1, cfg)
		c.Start()
		defer c.Shutdown()
		var boundaries []string
		for i := range 400 { // enough for thrifty replication on each raft worker
			boundaries = append(boundaries, fmt.Sprintf("m%03d", i))
		}
		c.split(boundaries...)
		n, key := c.node(1), []byte("a")
		n.store.SetShortOfCPU(true)
		c.Eventually(func() bool {
			c.MustPut(key, []byte("1"))
			id := c.GetRegion(key).Id
			c.MustPut(key, []byte("2")) // this answer publishes no new view
			snap, led := n.storage.LedOf([]uint64{id})
			require.Len(t, led, 1)
			defer func() { require.NoError(t, snap.Close()) }()
			pairs := closed.NewLeader(1).TickOnDemand(&closed.Tick{Timestamp: 7, Snapshot: snap, Led: led, Raw: true})
			require.Len(t, pairs, 1, "a leader with a lease needs no confirmation")
			last := make(chan uint64, 1)
			n.store.Inspect(id, func(r *machine.PeerReport) { last <- r.Log.Last })
			require.Equal(t, <-last, pairs[0].Index)
			return led[0].Ahead >= 2
		}, "early answers")
		c.MustGet(key, []byte("2"))
	})
}
