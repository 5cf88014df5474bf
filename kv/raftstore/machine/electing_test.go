package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/proto/region"
)

// splitWithoutVotes makes store 1 the leader of region 1 after another store has proposed a split. The other
// stores answer only for region 1, so region 20 has a candidate on this store and no leader.
func splitWithoutVotes(g *rig) (votes []*raft_serverpb.RaftMessage) {
	receiveSplit(g, logstore.InitIndex)
	return g.answerUntilSplit()
}

// splitWithoutAnswers splits region 1, whose leader is on this store. The other stores answer only for region
// 1.
func splitWithoutAnswers(g *rig) (unanswered []*raft_serverpb.RaftMessage) {
	g.lead()
	g.run(splitAt("m", ignore))
	return g.answerUntilSplit()
}

// answerUntilSplit answers all messages until region 20 is on this store, and returns the messages since
// then.
func (g *rig) answerUntilSplit() []*raft_serverpb.RaftMessage {
	for g.views[20] == nil {
		sent := g.sent
		g.sent = nil
		if len(sent) == 0 {
			g.now += 10
			g.run(Tick{})
		}
		for _, env := range sent {
			if res := g.response(env); res != nil {
				g.run(Step{res})
			}
		}
	}
	return g.sent
}

// request sends a read and a write to a region, and returns their results. Without an answer these are
// errUnanswered.
func (g *rig) request(regionID uint64, key string) (read, write *error) {
	read, write = new(error), new(error)
	*read, *write = errUnanswered, errUnanswered
	g.run(Read{&ReadRequest{RegionID: regionID, Version: 2, Grant: func(_ ReadGrant, err error) { *read = err }}},
		Propose{&Proposal{RegionID: regionID, Done: func(err error) { *write = err }, Part: entry.Part{
			Kind: entry.Write, Epoch: entry.Epoch{Version: 2, ConfVer: 1},
			Body: entry.AppendOp(nil, entry.Put, engine.Default, []byte(key), []byte("v")),
		}}})
	return read, write
}

var errUnanswered = &region.ServerIsBusyError{Reason: "unanswered"}

// S6: requests that reach the candidate of a new region before it is elected wait for the votes. A client
// that gets an error would wait longer before its next attempt.
func TestRequestsWaitForTheFirstLeader(t *testing.T) {
	g := newRig(t, threeRegion())
	splitWithoutVotes(g)
	require.False(t, g.views[20].IsLeader)
	require.NoError(t, g.views[20].CheckPeer(20, 21, false))
	read, write := g.request(20, "a")
	require.Equal(t, errUnanswered, *read)
	require.Equal(t, errUnanswered, *write)
	g.agree()
	g.agree()
	require.NoError(t, *read)
	require.NoError(t, *write)
	require.True(t, g.has("a"))
	require.True(t, g.views[20].IsLeader && !g.views[20].Electing)
}

// S6: if the candidate gets no votes, the requests wait for at most an election timeout.
func TestRequestsDoNotWaitForVotesForEver(t *testing.T) {
	g := newRig(t, threeRegion())
	splitWithoutVotes(g)
	read, write := g.request(20, "a")
	for range testConfig(1).ElectionTicks {
		require.Equal(t, errUnanswered, *write)
		g.run(Tick{})
	}
	require.IsType(t, &region.NotLeaderError{}, *read)
	require.IsType(t, &region.NotLeaderError{}, *write)
	require.Error(t, g.views[20].CheckPeer(20, 21, false))
}

// R6: until the result of a leadership transfer is known, the old leader sends clients to the new one.
func TestClientsAreSentToTheTransferee(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	p := g.raft.peers.find(1)
	p.node.Raft.Prs[12].Committed = p.applied.Index
	to := &metapb.Peer{Id: 12, StoreId: 2}
	g.run(Admin{&AdminRequest{RegionID: 1, Op: TransferLeader{To: to}}})
	at := p.node.Raft.RaftLog.LastIndex()
	g.run(Step{&raft_serverpb.RaftMessage{
		RegionId: 1, FromPeer: to, ToPeer: &metapb.Peer{Id: 11, StoreId: 1}, RegionEpoch: threeRegion().RegionEpoch,
		Message: &eraftpb.Message{
			MsgType: eraftpb.MessageType_MsgRequestVote, From: 12, To: 11, Term: p.term() + 1, Index: at,
			LogTerm: p.term(), Context: []byte("CampaignTransfer\x00\x00\x00\x00\x00\x00\x00\x01"),
		},
	}})
	require.False(t, g.views[1].IsLeader)
	require.Nil(t, g.views[1].Leader)
	var refused *region.NotLeaderError
	require.ErrorAs(t, g.views[1].CheckPeer(1, 11, false), &refused)
	require.Equal(t, to, refused.Leader)
	read, _ := g.request(1, "a")
	require.ErrorAs(t, *read, &refused)
	require.Equal(t, to, refused.Leader)
}
