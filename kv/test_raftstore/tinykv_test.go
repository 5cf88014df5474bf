package test_raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
)

// This test uses a cluster like TinyKV's tests: it passes no testing.T to the cluster, assumes the ids of the
// first region and its peers, reads each engine, and adds a peer again with its old id.
func TestTinyKVCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config.NewTestConfig()
		cfg.Raftstore.RaftLogGcCountLimit = 10
		c := NewTestCluster(3, cfg)
		require.Equal(t, 3, c.count)
		require.EqualValues(t, 50, cfg.Raftstore.RaftLogGcThreshold, "the test's own configuration stays as it is")
		c.Start()
		defer c.Shutdown()
		c.MustPutCF(CfLock, []byte("k"), []byte("v"))
		for id, e := range c.engines {
			MustGetCfEqual(e, CfLock, []byte("k"), []byte("v"))
			MustGetNone(e, []byte("k"))
			require.Equal(t, id, FindPeer(c.GetRegion(nil), id).Id)
			state, err := GetApplyState(e.Kv, 1)
			require.NoError(t, err)
			require.EqualValues(t, RaftInitLogIndex, state.TruncatedState.Index)
			require.EqualValues(t, RaftInitLogTerm, state.TruncatedState.Term)
			require.Greater(t, state.AppliedIndex, state.TruncatedState.Index)
			_, err = GetApplyState(e.Kv, 2)
			require.Equal(t, ErrKeyNotFound, err)
		}
		require.NotEqual(t, c.dbPath(1), c.dbPath(2))

		c.MustRemovePeer(1, NewPeer(2, 2))
		MustGetCfNone(c.engines[2], CfLock, []byte("k"))
		require.Len(t, c.GetRegion(nil).Peers, 2, "the scheduler adds no peer by itself")
		c.MustAddPeer(1, NewPeer(2, 2))
		MustGetCfEqual(c.engines[2], CfLock, []byte("k"), []byte("v"))
		c.MustTransferLeader(1, NewPeer(2, 2))
		require.EqualValues(t, 2, c.LeaderOfRegion(1).StoreId, "under its new id")
		c.MustRemovePeer(1, NewPeer(2, 2))
		require.Nil(t, FindPeer(c.GetRegion(nil), 2))

		for i := range byte(100) {
			c.MustPut([]byte{i}, []byte("v"))
		}
		c.Eventually(func() bool {
			state, err := GetApplyState(c.engines[1].Kv, 1)
			return err == nil && state.AppliedIndex-state.TruncatedState.Index <= 20
		}, "the log is compacted")
	})
}

// A request is sent to the region's leader. It is rejected if a key is in another region.
func TestTinyKVCallCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, config.NewTestConfig())
		c.Start()
		defer c.Shutdown()
		c.MustPut([]byte("a"), []byte("v"))
		c.split("m")
		call := func(r *metapb.Region, key string) *raft_cmdpb.RaftCmdResponse {
			req := NewRequest(r.Id, r.RegionEpoch, []*raft_cmdpb.Request{NewGetCfCmd(CfDefault, []byte(key))})
			resp, err := c.CallCommandOnLeader(&req, 10*time.Second)
			require.NoError(t, err)
			return resp
		}
		var left *metapb.Region
		var got *raft_cmdpb.RaftCmdResponse
		c.Eventually(func() bool {
			left = c.GetRegion([]byte("a"))
			got = call(left, "a")
			return string(left.EndKey) == "m" && got.Header.Error == nil
		}, "the new region serves reads")
		require.Equal(t, "v", string(got.Responses[0].Get.Value))
		require.Equal(t, left.Id, call(left, "z").Header.Error.GetKeyNotInRegion().GetRegionId())
		require.NotNil(t, call(&metapb.Region{Id: 999}, "a").Header.Error.GetNotLeader())
	})
}

func TestTinyKVFailuresPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewTestCluster(1, config.NewTestConfig())
		c.engines[1].Raft.FailSyncs(ErrKeyNotFound)
		require.Panics(t, c.Start)
		c.Shutdown()
	})
}
