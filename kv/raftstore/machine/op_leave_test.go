package machine

import (
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/region"
)

// A store that leaves transfers its leadership to a follower, and waits until that follower leads.
func TestALeavingStoreHandsOver(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	g.sent = nil
	done := 0
	g.run(Leave{Done: func(err error) {
		require.NoError(t, err)
		done++
	}})
	i := slices.IndexFunc(g.sent, func(m *raft_serverpb.RaftMessage) bool {
		return m.Message.GetMsgType() == eraftpb.MessageType_MsgTimeoutNow
	})
	require.GreaterOrEqual(t, i, 0)
	next := g.sent[i].ToPeer
	var refused *region.NotLeaderError
	g.run(g.put("k", 1, func(err error) { require.ErrorAs(t, err, &refused) }))
	require.Equal(t, next.Id, refused.Leader.GetId(), "clients go on with the next leader")
	g.run(Tick{})
	require.Zero(t, done)

	g.run(Step{&raft_serverpb.RaftMessage{
		RegionId: 1, FromPeer: next, ToPeer: &metapb.Peer{Id: 11, StoreId: 1}, RegionEpoch: threeRegion().RegionEpoch,
		Message: &eraftpb.Message{
			MsgType: eraftpb.MessageType_MsgHeartbeat, From: next.Id, To: 11,
			Term: g.raft.peers.find(1).term() + 1,
		},
	}}, Tick{})
	require.Equal(t, 1, done)
}

// A store does not wait if no other peer can lead, because there is none or the others are silent.
func TestALeavingStoreDoesNotWaitInVain(t *testing.T) {
	alone := threeRegion()
	alone.Peers = alone.Peers[:1]
	done := 0
	g := newRig(t, alone)
	g.lead()
	g.run(Leave{Done: func(error) { done++ }})
	require.Equal(t, 1, done)

	g = newRig(t, threeRegion())
	g.lead()
	g.run(Leave{Done: func(error) { done++ }})
	require.Equal(t, 1, done)
	for range 3 * g.raft.cfg.ElectionTicks {
		g.run(Tick{})
	}
	require.Equal(t, 2, done)
}
