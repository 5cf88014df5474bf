package test_raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

func TestARegionThatRefusesAllRequestsIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, config.NewTestConfig())
		core, logged := observer.New(zap.WarnLevel)
		c.logger = zap.New(core)
		c.Start()
		defer c.Shutdown()
		r := c.GetRegion([]byte("k"))
		c.MustTransferLeader(r.Id, region.FindPeerOn(r, 1))
		// ask reads at all stores, and returns the lines that they have logged meanwhile.
		ask := func(seconds int, at storage.Target) []observer.LoggedEntry {
			for range 2 * seconds {
				for store := range uint64(3) {
					c.node(store+1).storage.Read(t.Context(), at, func(snap storage.Snapshot, err error) {
						if err == nil {
							_ = snap.Close()
						}
					})
				}
				time.Sleep(time.Second / 2)
			}
			defer logged.TakeAll()
			return logged.FilterMessageSnippet("refuses all requests").All()
		}
		current := storage.Target{RegionID: r.Id, Epoch: r.RegionEpoch}
		require.Empty(t, ask(13, current), "followers redirect to a leader that works")
		require.Empty(t, ask(13, storage.Target{RegionID: r.Id}), "the client has a wrong epoch")

		c.AddFilter(&PartitionFilter{[]uint64{1}, []uint64{2, 3}})
		c.AddFilter(&PartitionFilter{[]uint64{2}, []uint64{3}})
		require.Empty(t, ask(9, current))
		var peers []uint64
		for _, line := range ask(20, current) {
			fields := line.ContextMap()
			peers = append(peers, fields["peer"].(uint64))
			state := fields["state"].(*machine.PeerReport)
			require.Contains(t, state.Role, "Candidate")
			require.Len(t, state.Silent, 2)
		}
		require.ElementsMatch(t, []uint64{r.Peers[0].Id, r.Peers[1].Id, r.Peers[2].Id}, peers, "one line of each replica")

		c.ClearFilters()
		require.Empty(t, ask(60, current))
	})
}
