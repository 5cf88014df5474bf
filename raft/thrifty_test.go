package raft

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"
)

// thriftyLeader is node 1 of {1,2,3}. It has proposed the entries 3 and 4, and deferred both for node 3.
type thriftyLeader struct {
	*RawNode
	t   *testing.T
	log *MemoryStorage
}

func newThriftyLeader(t *testing.T) thriftyLeader {
	l := thriftyLeader{t: t}
	l.RawNode, l.log = lead(t, func(c *Config) { c.LazyCommit, c.MaxSizePerMsg = true, maxDeferredBytes/2 })
	for range 2 {
		l.proposeDeferring(1)
		require.Equal(t, map[uint64]int{2: 1}, l.appended())
	}
	return l
}

func (l thriftyLeader) proposeDeferring(size int) {
	require.NoError(l.t, l.ProposeDeferring(make([]byte, size), []uint64{3}))
}

// appended returns the number of entries that each follower has been sent since the last call.
func (l thriftyLeader) appended() map[uint64]int {
	entries := map[uint64]int{}
	for _, m := range workAll(l.t, l.RawNode, l.log) {
		if len(m.Entries) > 0 {
			entries[m.To] += len(m.Entries)
		}
	}
	return entries
}

func (l thriftyLeader) answerHeartbeat(from uint64) {
	step(l.t, l.RawNode, eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeatResponse, From: from, Term: 2})
}

func TestAQuorumCommitsDeferredEntries(t *testing.T) {
	l := newThriftyLeader(t)
	require.EqualValues(t, 2, l.Raft.RaftLog.committed)
	ack(t, l.RawNode, 2, 4)
	require.EqualValues(t, 4, l.Raft.RaftLog.committed)
	ack(t, l.RawNode, 3, 2)
	require.Empty(t, l.appended(), "neither the commit nor an acknowledgement ends the deferral")
	require.True(t, l.KeepsUp(3))
	require.True(t, l.HasDeferred())
	l.SendDeferred()
	require.False(t, l.HasDeferred())
}

func TestWhatSendsDeferredEntries(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(thriftyLeader)
		want map[uint64]int
	}{
		"an answer to a heartbeat": {func(l thriftyLeader) { l.answerHeartbeat(3) }, map[uint64]int{3: 2}},
		"SendDeferred":             {func(l thriftyLeader) { l.SendDeferred() }, map[uint64]int{3: 2}},
		"a transfer":               {func(l thriftyLeader) { l.TransferLeader(3) }, map[uint64]int{3: 2}},
		"an ordinary proposal":     {func(l thriftyLeader) { _ = l.Propose(nil) }, map[uint64]int{2: 1, 3: 3}},
		"another choice": {
			func(l thriftyLeader) { _ = l.ProposeDeferring(nil, []uint64{2}) }, map[uint64]int{3: 3},
		},
	} {
		l := newThriftyLeader(t)
		c.do(l)
		require.Equal(t, c.want, l.appended(), name)
	}
}

// Otherwise a follower that gets one message for each heartbeat could fall further and further behind.
func TestAFollowerThatLagsIsNotDeferred(t *testing.T) {
	l := newThriftyLeader(t)
	l.proposeDeferring(maxDeferredBytes)
	require.Equal(t, map[uint64]int{2: 1, 3: 2}, l.appended(), "the large entry needs a message of its own")
	require.False(t, l.KeepsUp(3))
	l.proposeDeferring(1)
	require.Equal(t, map[uint64]int{2: 1, 3: 1}, l.appended())
	ack(t, l.RawNode, 3, 4)
	require.Equal(t, map[uint64]int{3: 1}, l.appended())
	require.True(t, l.KeepsUp(3))
}

func TestAProbedFollowerIsNotDeferred(t *testing.T) {
	l := newThriftyLeader(t)
	l.ReportUnreachable(3)
	require.False(t, l.KeepsUp(3))
	l.proposeDeferring(1)
	require.Equal(t, map[uint64]int{2: 1, 3: 3}, l.appended())
}

// A follower with deferred entries cannot win. If its timeout is the first one, the election must not wait
// for that of the other follower.
func TestAFollowerWithABetterLogCampaignsSooner(t *testing.T) {
	for silence, want := range map[int]StateType{9: StateFollower, 10: StatePreCandidate} {
		rn := newFollowerOfTerm2(t)
		rn.Raft.clock.electionTimeout = 19
		for range silence {
			rn.Tick()
		}
		step(t, rn, eraftpb.Message{MsgType: eraftpb.MessageType_MsgRequestPreVote, From: 3, Term: 3, Index: 1, LogTerm: 1})
		rn.Tick()
		require.Equal(t, want, rn.Raft.State, "after %d ticks without a leader", silence)
	}
}
