package raft

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"
)

// R5: a node rejects a pre-vote of an earlier term, and does not ignore it. A granted pre-vote has the term
// of the request.
func TestPreVoteAnswers(t *testing.T) {
	rn, s := asyncNode(t, 1, func(c *Config) { c.PreVote, c.CheckQuorum = true, true }, 1, 2, 3)
	ask := func(term uint64) eraftpb.Message {
		step(t, rn, eraftpb.Message{
			MsgType: eraftpb.MessageType_MsgRequestPreVote, From: 3, Term: term, LogTerm: 5,
			Index: 5,
		})
		msgs := workAll(t, rn, s)
		require.Len(t, msgs, 1)
		require.EqualValues(t, 1, rn.Raft.Term, "a pre-vote starts no term")
		return msgs[0]
	}
	current := ask(1)
	require.False(t, current.Reject) // of the current term, in which the node has not voted
	granted := ask(7)
	require.False(t, granted.Reject)
	require.EqualValues(t, 7, granted.Term)
	rn.Raft.Term = 3
	step(t, rn, eraftpb.Message{MsgType: eraftpb.MessageType_MsgRequestPreVote, From: 3, Term: 2, LogTerm: 5, Index: 5})
	old := workAll(t, rn, s)
	require.True(t, old[len(old)-1].Reject)
	require.EqualValues(t, 3, old[len(old)-1].Term)

	// The node adopts the higher term of a rejection.
	require.NoError(t, rn.Campaign())
	require.Equal(t, StatePreCandidate, rn.Raft.State)
	require.Equal(t, ErrProposalDropped, rn.Propose(nil))
	step(t, rn, eraftpb.Message{MsgType: eraftpb.MessageType_MsgRequestPreVoteResponse, From: 2, Term: 8, Reject: true})
	require.Equal(t, StateFollower, rn.Raft.State)
	require.EqualValues(t, 8, rn.Raft.Term)
	// Two rejections in the current term end the pre-vote.
	require.NoError(t, rn.Campaign())
	for _, from := range []uint64{2, 3} {
		step(t, rn, eraftpb.Message{
			MsgType: eraftpb.MessageType_MsgRequestPreVoteResponse, From: from, Term: 8,
			Reject: true,
		})
	}
	require.Equal(t, StateFollower, rn.Raft.State)
}

// R11: a node that has answered its leader votes for no other node for an election timeout, even if a late
// message brings it into another candidate's term first.
func TestHeldVoteOutlivesTheTerm(t *testing.T) {
	for _, word := range []eraftpb.MessageType{
		eraftpb.MessageType_MsgRequestPreVoteResponse, eraftpb.MessageType_MsgRequestVoteResponse,
		eraftpb.MessageType_MsgAppendResponse,
	} {
		rn, s := asyncNode(t, 1, func(c *Config) { c.PreVote, c.CheckQuorum = true, true }, 1, 2, 3)
		step(t, rn, eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat, From: 2, Term: 1})
		workAll(t, rn, s)
		elect := rn.Raft.cfg.ElectionTick
		for range 4 {
			rn.Tick()
		}
		step(t, rn, eraftpb.Message{MsgType: word, From: 3, Term: 8, Reject: true})
		require.EqualValues(t, 8, rn.Raft.Term)
		vote := eraftpb.Message{MsgType: eraftpb.MessageType_MsgRequestVote, From: 3, Term: 8, LogTerm: 5, Index: 5}
		for range elect - 4 {
			step(t, rn, vote)
			require.Empty(t, workAll(t, rn, s), word)
			require.Zero(t, rn.Raft.Vote)
			rn.Tick()
			vote.Term++ // messages of later terms do not extend the hold
			step(t, rn, eraftpb.Message{MsgType: word, From: 3, Term: vote.Term, Reject: true})
		}
		step(t, rn, vote)
		require.Len(t, workAll(t, rn, s), 1)
		require.EqualValues(t, 3, rn.Raft.Vote, "after the election timeout")
	}
}

// Raft 5.2: a candidate with an outdated log campaigns again and again, and always before the others. A node
// that could win still campaigns within two election timeouts.
func TestLosingCampaignsDelayNobody(t *testing.T) {
	rn, s := asyncNode(t, 1, nil, 1, 2, 3)
	step(t, rn, eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, From: 2, Term: 1,
		Entries: []*eraftpb.Entry{{Index: 1, Term: 1}},
	})
	workAll(t, rn, s)
	vain := eraftpb.Message{MsgType: eraftpb.MessageType_MsgRequestVote, From: 3, Term: 1}
	for range 2 * rn.Raft.cfg.ElectionTick {
		if rn.Raft.State == StateCandidate {
			break
		}
		vain.Term++
		step(t, rn, vain)
		workAll(t, rn, s)
		rn.Tick()
	}
	require.Equal(t, StateCandidate, rn.Raft.State)
	require.Equal(t, vain.Term+1, rn.Raft.Term)
}

// Raft 5.4.1: a candidate that has voted for itself receives a request from a candidate with a better log. In
// the next term it campaigns after that candidate, not before it.
func TestCandidateWithBetterLogCampaignsFirst(t *testing.T) {
	for better, wait := range map[bool]int{true: 2, false: 1} {
		for seed := range uint64(20) {
			rn, s := asyncNode(t, 1, func(c *Config) { c.Seed = seed }, 1, 2, 3)
			require.NoError(t, rn.Campaign())
			workAll(t, rn, s)
			require.Equal(t, StateCandidate, rn.Raft.State)
			vote := eraftpb.Message{
				MsgType: eraftpb.MessageType_MsgRequestVote, From: 2, Term: rn.Raft.Term,
				Index: rn.Raft.RaftLog.LastIndex(),
			}
			vote.LogTerm, _ = rn.Raft.RaftLog.Term(vote.Index)
			if better {
				vote.Index++
			}
			step(t, rn, vote)
			require.True(t, workAll(t, rn, s)[0].Reject)
			ticks := 0
			for ; rn.Raft.Term == vote.Term; ticks++ {
				rn.Tick()
			}
			require.GreaterOrEqual(t, ticks, wait*rn.Raft.cfg.ElectionTick)
			require.LessOrEqual(t, ticks, (wait+1)*rn.Raft.cfg.ElectionTick)
		}
	}
}

// R13: a node votes even if it does not know yet that it is a member.
func TestNonMemberVotes(t *testing.T) {
	rn, s := asyncNode(t, 4, nil, 1, 2, 3)
	step(t, rn, eraftpb.Message{MsgType: eraftpb.MessageType_MsgRequestVote, From: 3, Term: 2, LogTerm: 5, Index: 5})
	msgs := workAll(t, rn, s)
	require.Len(t, msgs, 1)
	require.False(t, msgs[0].Reject)
}

// The first leader of a new group leads the term in which the log begins. It needs no votes. It serves reads
// and has a lease before it has committed an entry, because no earlier entry can be committed.
func TestLeadFirstTerm(t *testing.T) {
	rn, s := asyncNode(t, 1, timed, 1, 2, 3)
	rn.SetTime(1000)
	require.True(t, rn.LeadFirstTerm())
	require.Equal(t, StateLeader, rn.Raft.State)
	require.EqualValues(t, 1, rn.Raft.Term)
	rn.ReadIndex([]byte("read"))
	for _, m := range workAll(t, rn, s) {
		require.Contains(t, []eraftpb.MessageType{eraftpb.MessageType_MsgAppend, eraftpb.MessageType_MsgHeartbeat}, m.MsgType)
		if m.MsgType == eraftpb.MessageType_MsgHeartbeat && m.To == 2 {
			answer(t, rn, m, 300)
		}
	}
	require.Equal(t, []ReadState{{Index: 1, RequestCtx: []byte("read")}}, work(t, rn, s).ReadStates)
	require.EqualValues(t, 1300, rn.LeaseEnd())
	require.False(t, rn.LeadFirstTerm(), "it leads already")
}

// LeadFirstTerm fails on a node that may have taken part in an election, or that has a leader or entries.
func TestLeadFirstTermOnlyOfANewGroup(t *testing.T) {
	for name, happened := range map[string]eraftpb.Message{
		"has entries":     appendOf(1, 1, 1, 1, 1),
		"has a leader":    {MsgType: eraftpb.MessageType_MsgHeartbeat, From: 2, Term: 1},
		"has voted":       {MsgType: eraftpb.MessageType_MsgRequestVote, From: 2, Term: 1, Index: 1, LogTerm: 1},
		"is in a new one": {MsgType: eraftpb.MessageType_MsgRequestVote, From: 2, Term: 2, Index: 0, LogTerm: 0},
	} {
		rn, s := asyncNode(t, 1, nil, 1, 2, 3)
		step(t, rn, happened)
		workAll(t, rn, s)
		require.False(t, rn.LeadFirstTerm(), name)
		require.Equal(t, StateFollower, rn.Raft.State, name)
	}
}

// newFollowerOfTerm2 returns node 2 of three, just after an append that node 3 lacks.
func newFollowerOfTerm2(t *testing.T) *RawNode {
	rn, s := asyncNode(t, 2, func(c *Config) { c.PreVote = true }, 1, 2, 3)
	step(t, rn, eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, From: 1, Term: 2, Index: 1, LogTerm: 1, Commit: 1,
		Entries: []*eraftpb.Entry{{Index: 2, Term: 2}},
	})
	workAll(t, rn, s)
	return rn
}

func TestACampaignDelayStaysWithinTheRangeOfTimeouts(t *testing.T) {
	for delay, want := range map[int]int{-5: 10, 3: 13, 100: 19} {
		rn, ticks := newFollowerOfTerm2(t), 0
		for ; rn.Raft.State == StateFollower && ticks < 100; ticks++ {
			rn.SetCampaignDelay(delay)
			rn.Tick()
		}
		require.Equal(t, want, ticks, "delay %d", delay)
	}
}

// Node 3 has ignored the first request, because it still held its vote. Its own request shows that the hold
// is over.
func TestAPreCandidateWithABetterLogAsksAgain(t *testing.T) {
	rn := newFollowerOfTerm2(t)
	for rn.Raft.State == StateFollower {
		rn.Tick()
	}
	step(t, rn, eraftpb.Message{MsgType: eraftpb.MessageType_MsgRequestPreVote, From: 3, Term: 3, Index: 1, LogTerm: 1})
	rn.Ready()
	rn.Tick()
	rd := rn.Ready()
	sent := append(rd.Messages, rd.PersistedMessages...)
	require.Len(t, sent, 2)
	require.Equal(t, eraftpb.MessageType_MsgRequestPreVote, sent[1].MsgType)
}

// A follower that lacks entries cannot win. If its timeout is the first one, the election must not wait for
// that of the other follower.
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
