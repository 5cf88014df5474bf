package raft

import "github.com/pingcap/kvproto/pkg/eraftpb"

// VoteReport describes how a node has answered a request for its vote; see Config.OnVote.
type VoteReport struct {
	// Candidate has asked for a vote in Term. A pre-vote only asks whether the node would vote.
	Candidate, Term uint64
	PreVote         bool
	// Refusal is why the node has refused or ignored the request. It is empty if the node has granted it.
	Refusal Refusal
}

// Refusal is the reason for a refused vote.
type Refusal string

// The reasons for a refused vote.
const (
	RefusedOldTerm   Refusal = "the candidate's term is over"
	RefusedVoteHeld  Refusal = "a leader was heard recently, or the voter has just started"
	RefusedVoted     Refusal = "the vote of this term went to another member"
	RefusedHasLeader Refusal = "this term already has a leader"
	RefusedOldLog    Refusal = "the candidate's log is behind"
)

func (r *Raft) reportVote(request *eraftpb.Message, refusal Refusal) {
	if r.cfg.OnVote != nil {
		pre := request.MsgType == eraftpb.MessageType_MsgRequestPreVote
		r.cfg.OnVote(VoteReport{Candidate: request.From, Term: request.Term, PreVote: pre, Refusal: refusal})
	}
}

// refusal explains the answer to a request. free reports whether the node could still vote for the candidate.
func (r *Raft) refusal(free, granted bool) Refusal {
	switch {
	case granted:
		return ""
	case free:
		return RefusedOldLog
	case r.Lead != None:
		return RefusedHasLeader
	}
	return RefusedVoted
}
