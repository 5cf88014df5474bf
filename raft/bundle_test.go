package raft

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"
)

// bundlingLeader returns a leader in term 2 whose followers have answered its last heartbeat.
func bundlingLeader(t *testing.T) (*RawNode, *MemoryStorage) {
	t.Helper()
	rn, s := lead(t, timed)
	m := beat(t, rn, s, 1000, 2)
	answer(t, rn, m, 300)
	m.To = 3
	answer(t, rn, m, 300)
	return rn, s
}

// tickBundled returns the bundled heartbeats of a tick by receiver, and the receivers of messages.
func tickBundled(t *testing.T, rn *RawNode, s *MemoryStorage) (bundled map[uint64]Heartbeat, messages []uint64) {
	t.Helper()
	bundled = map[uint64]Heartbeat{}
	rn.TickBundled(func(h Heartbeat) { bundled[h.To] = h })
	for _, m := range workAll(t, rn, s) {
		require.Equal(t, eraftpb.MessageType_MsgHeartbeat, m.MsgType)
		messages = append(messages, m.To)
	}
	return bundled, messages
}

// followerOfOne returns node 2, which has entry 2 from node 1, and does not know that it is committed.
func followerOfOne(t *testing.T) (*RawNode, *MemoryStorage) {
	t.Helper()
	rn, s := asyncNode(t, 2, timed, 1, 2, 3)
	step(t, rn, eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, From: 1, Term: 2, Index: 1, LogTerm: 1, Commit: 1,
		Entries: []*eraftpb.Entry{{Index: 2, Term: 2}},
	})
	return rn, s
}

// R11: a bundled heartbeat holds the follower's vote from its arrival, and extends the lease from its start.
func TestABundledHeartbeatRenewsTheLease(t *testing.T) {
	leader, leaderLog := bundlingLeader(t)
	follower, followerLog := followerOfOne(t)
	workAll(t, follower, followerLog)

	leader.SetTime(5000)
	bundled, messages := tickBundled(t, leader, leaderLog)
	require.Len(t, bundled, 2)
	require.Empty(t, messages)
	follower.SetTime(9000)
	follower.SetStall(StallApply)
	response, ok := follower.StepHeartbeat(bundled[2])
	require.True(t, ok)
	require.Empty(t, workAll(t, follower, followerLog))
	require.EqualValues(t, 2, follower.Raft.RaftLog.committed)
	require.EqualValues(t, 9000+1100, follower.Raft.hold.until)

	leader.SetTime(5400)
	require.True(t, leader.StepHeartbeatResponse(response))
	require.EqualValues(t, 5000+700, leader.LeaseEnd())
	require.Equal(t, StallApply, leader.Raft.Prs[2].Stall)
	require.False(t, leader.HasReady())
}

// R6, R11: the lease continues after a cancelled transfer only because the heartbeat contains that transfer.
func TestABundledHeartbeatCancelsATransfer(t *testing.T) {
	leader, leaderLog := bundlingLeader(t)
	follower, followerLog := followerOfOne(t)
	workAll(t, follower, followerLog)
	leader.TransferLeader(2)
	timeoutNow := workAll(t, leader, leaderLog)[0]
	leader.TransferLeader(1)

	bundled, _ := tickBundled(t, leader, leaderLog)
	_, ok := follower.StepHeartbeat(bundled[2])
	require.True(t, ok)
	workAll(t, follower, followerLog)
	step(t, follower, timeoutNow)
	require.Equal(t, StateFollower, follower.Raft.State)
}

func TestABundledResponseCausesAnAppendOnlyWithoutProgress(t *testing.T) {
	leader, log := bundlingLeader(t)
	respond := func() []eraftpb.Message {
		require.True(t, leader.StepHeartbeatResponse(HeartbeatResponse{From: 2, To: 1, Term: 2}))
		return workAll(t, leader, log)
	}
	propose := func() (index uint64) {
		require.NoError(t, leader.Propose([]byte("x")))
		workAll(t, leader, log)
		return leader.Raft.RaftLog.LastIndex()
	}
	require.Empty(t, respond())
	acknowledged, lost := propose(), propose()
	step(t, leader, eraftpb.Message{MsgType: eraftpb.MessageType_MsgAppendResponse, From: 2, Term: 2, Index: acknowledged})
	workAll(t, leader, log)
	require.Empty(t, respond(), "the last append may be on its way")

	probes := respond()
	require.Len(t, probes, 1)
	require.Equal(t, eraftpb.MessageType_MsgAppend, probes[0].MsgType)
	require.Equal(t, lost, probes[0].Index)
}

func TestOnlyAFollowerOfTheSenderAnswersABundledHeartbeat(t *testing.T) {
	usual := Heartbeat{From: 1, To: 2, Term: 2, Round: 7, Commit: 2}
	for name, change := range map[string]func(*RawNode, *Heartbeat){
		"an earlier term":    func(_ *RawNode, h *Heartbeat) { h.Term = 1 },
		"a later term":       func(_ *RawNode, h *Heartbeat) { h.Term = 3 },
		"another sender":     func(_ *RawNode, h *Heartbeat) { h.From = 3 },
		"another receiver":   func(_ *RawNode, h *Heartbeat) { h.To = 4 },
		"a log that is lost": func(_ *RawNode, h *Heartbeat) { h.Commit = 3 },
		"no leader":          func(rn *RawNode, _ *Heartbeat) { rn.ForgetLeader() },
	} {
		rn, s := followerOfOne(t)
		workAll(t, rn, s)
		h := usual
		change(rn, &h)
		_, ok := rn.StepHeartbeat(h)
		require.False(t, ok, name)
		require.EqualValues(t, 1, rn.Raft.RaftLog.committed, name)
	}
	rn, s := followerOfOne(t)
	_, ok := rn.StepHeartbeat(usual)
	require.False(t, ok, "the term is not durable")
	workAll(t, rn, s)
	_, ok = rn.StepHeartbeat(usual)
	require.True(t, ok)
}

// Rounds are numbered within a term, so a response of another term could confirm a later round.
func TestALeaderIgnoresBundledResponsesOfOthers(t *testing.T) {
	rn, s := bundlingLeader(t)
	rn.SetTime(5000)
	bundled, _ := tickBundled(t, rn, s)
	for name, change := range map[string]func(*HeartbeatResponse){
		"an earlier term":  func(h *HeartbeatResponse) { h.Term = 1 },
		"no member":        func(h *HeartbeatResponse) { h.From = 4 },
		"another receiver": func(h *HeartbeatResponse) { h.To = 4 },
	} {
		h := HeartbeatResponse{From: 2, To: 1, Term: 2, Round: bundled[2].Round, RoundStart: 5000, Hold: 300}
		change(&h)
		require.False(t, rn.StepHeartbeatResponse(h), name)
		require.EqualValues(t, 1300, rn.LeaseEnd(), name)
	}
}

// A member that ignores bundles, for example because it has restarted, hears its leader before it campaigns.
func TestASilentMemberGetsMessages(t *testing.T) {
	rn, s := lead(t, timed)
	_, messages := tickBundled(t, rn, s)
	require.Equal(t, []uint64{2, 3}, messages, "no member has answered a heartbeat yet")

	rn, s = bundlingLeader(t)
	var ticksWithMessage []int
	for tick := 1; tick <= 16; tick++ {
		bundled, messages := tickBundled(t, rn, s)
		rn.StepHeartbeatResponse(HeartbeatResponse{From: 2, To: 1, Term: 2, Round: bundled[2].Round})
		if len(messages) > 0 {
			require.Equal(t, []uint64{3}, messages)
			ticksWithMessage = append(ticksWithMessage, tick)
		}
	}
	require.Equal(t, []int{6, 11, 16}, ticksWithMessage)
}
