package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

func (g *rig) lagging() (regions []uint64) {
	g.run(FindLagging{Tell: func(found []uint64) { regions = found }})
	return regions
}

func TestAFollowerHasCaughtUpWhenItHasAppliedAReadIndex(t *testing.T) {
	const term, next = logstore.InitTerm + 1, logstore.InitIndex + 1
	g := newRig(t, threeRegion())
	fromLeader := func(msg eraftpb.Message) {
		step := heartbeatFrom(12, term).(Step)
		msg.From, msg.To, msg.Term = 12, 11, term
		step.Msg.Message = &msg
		g.run(step)
	}
	for range 10 * g.raft.cfg.ElectionTicks {
		require.Equal(t, []uint64{1}, g.lagging(), "time proves nothing without a majority")
		g.run(Tick{})
	}
	g.run(heartbeatFrom(12, term))
	g.sent = nil
	require.NotEmpty(t, g.lagging(), "a heartbeat does not show the leader's commit index")
	require.Len(t, g.sent, 1)
	answer := *g.sent[0].Message
	answer.MsgType, answer.Index = eraftpb.MessageType_MsgReadIndexResp, next
	fromLeader(answer)
	require.NotEmpty(t, g.lagging(), "an entry is missing")
	fromLeader(eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, Index: logstore.InitIndex, LogTerm: logstore.InitTerm, Commit: next,
		Entries: []*eraftpb.Entry{{Index: next, Term: term}},
	})
	require.Empty(t, g.lagging())
}

func TestAPeerThatAnswersAgainIsPendingWhileItLags(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	require.Empty(t, g.lagging(), "a leader has all entries")
	p := g.raft.peers.find(1)
	p.applied.Index += maxTransferLag + 1
	p.node.Raft.Prs[12].Match = p.applied.Index
	require.Empty(t, p.pendingPeers(), "a peer that is only slow")
	p.leading.down = 1
	require.Equal(t, p.region.Peers[2:], p.pendingPeers())
}
