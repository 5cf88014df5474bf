package raft

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/raft/quorum"
)

// The vote messages contain two fields that the Raft paper does not have: the sender's commit index (Commit),
// and the term of that entry (RejectHint). They prevent a deadlock after a membership change. Consider a node
// that has the change in its log, but does not know that it is committed. It requests votes from the old
// members, and those that were removed may have shut down (R4). If its log is more up to date than the
// others', they cannot win without its vote either (R14). With these fields, candidate and voter learn from
// each other which entries are committed.

func (r *Raft) becomeCandidate() {
	if r.State == StateLeader {
		panic("raft: a leader cannot become a candidate")
	}
	r.reset(r.Term + 1)
	r.State = StateCandidate
	r.Vote = r.id
	r.votes = make(map[uint64]bool, len(r.peers))
}

// becomePreCandidate starts a pre-vote, without a new term.
func (r *Raft) becomePreCandidate() {
	r.reset(r.Term)
	r.State = StatePreCandidate
	r.votes = make(map[uint64]bool, len(r.peers))
	r.votes[r.id] = true
}

// hup starts a campaign, with a pre-vote if Config.PreVote is set. While the node holds its vote for a
// leader, it does not campaign, because the leader's lease depends on this vote.
func (r *Raft) hup() {
	if r.State == StateLeader || !r.mayCampaign() || r.holdsVote() {
		return
	}
	if r.cfg.PreVote && !r.conf.Voters.Singleton(r.id) {
		r.becomePreCandidate()
		r.requestVotes(eraftpb.MessageType_MsgRequestPreVote, r.Term+1, nil)
		return
	}
	r.campaign(nil)
}

// LeadFirstTerm makes this member of a new group its first leader, without an election, and reports whether
// it leads. It leads the term in which the group's log begins. Every campaign starts a later term, so no
// other member can be elected in this one.
//
// The owner must choose the same member on all nodes. It must not choose this member again after a restart:
// the node could then append other entries at the same index and term as before.
func (rn *RawNode) LeadFirstTerm() bool {
	r := rn.Raft
	isNew := r.State == StateFollower && r.Lead == None && r.Vote == None && r.RaftLog.lastTerm() == r.Term &&
		r.RaftLog.LastIndex() < r.RaftLog.firstIndex()
	if !isNew || !r.mayCampaign() || r.holdsVote() {
		return false
	}
	r.State, r.Vote = StateCandidate, r.id
	r.becomeLeader()
	return true
}

// CampaignWithoutPreVote makes a member of a new group campaign at once. A pre-vote protects an existing
// leader, and a new group has none. Without a pre-vote the group has a leader one round trip earlier.
func (rn *RawNode) CampaignWithoutPreVote() {
	if r := rn.Raft; r.State == StateFollower && r.mayCampaign() && !r.holdsVote() {
		r.campaign(nil)
	}
}

// SetCampaignDelay replaces the random part of a follower's election timeout: the node campaigns after
// Config.ElectionTick ticks without a leader, plus the delay. Owners that know of the leader's failure can
// give the followers different delays, and so prevent a split vote. The delay is limited to the range of the
// random part, and lasts until the node campaigns, votes, or follows a leader of a later term. The call has
// no effect once ElectionTick ticks have passed without a leader.
func (rn *RawNode) SetCampaignDelay(ticks int) {
	if r := rn.Raft; r.State == StateFollower && r.clock.electionElapsed < r.cfg.ElectionTick {
		r.clock.electionTimeout = r.cfg.ElectionTick + min(max(ticks, 0), r.cfg.ElectionTick-1)
	}
}

// mayCampaign reports whether the node may campaign. R2: a node with an unapplied membership change must not
// campaign, because it would count the votes of an outdated quorum, and two leaders could be elected in one
// term. A removed node must not campaign either, nor must a node whose disk or state machine hangs.
func (r *Raft) mayCampaign() bool {
	return r.promotable() && !r.RaftLog.unappliedConfChange() && r.stall == StallNone && !r.selfRemoved.confirmed
}

// campaign starts a new term and requests votes. If the leader requested the campaign, token proves it.
func (r *Raft) campaign(token []byte) {
	r.becomeCandidate()
	r.requestVotes(eraftpb.MessageType_MsgRequestVote, r.Term, token)
}

// requestVotes asks the voters. Without pre-votes it also asks the learners, although their votes do not
// count: one of them may have become a voter in entries that this node lacks, and need this node's vote. This
// node raises its term with each campaign. If the new voter did not learn these terms, it could always
// campaign in a lower term, and this node would reject each request.
func (r *Raft) requestVotes(t eraftpb.MessageType, term uint64, token []byte) {
	m := eraftpb.Message{
		MsgType: t, Term: term, Context: token, Index: r.RaftLog.LastIndex(),
		LogTerm: r.RaftLog.lastTerm(),
	}
	r.attachCommit(&m)
	asked := r.conf.Voters.Voters()
	if !r.cfg.PreVote {
		asked = r.conf.Members()
	}
	for _, id := range asked {
		if id != r.id {
			m.To = id
			r.send(m)
		}
	}
}

// attachCommit adds this node's commit index to a vote message, but only an index that is durable when the
// message is sent. Otherwise this node could forget the index in a crash, after a removed member has learned
// it from the message and shut down (R4). If the current commit index is not durable, the next Ready persists
// it.
func (r *Raft) attachCommit(m *eraftpb.Message) {
	l := r.RaftLog
	index := l.durable.commit
	if waitsForPersist(m) {
		index = l.committed
	}
	if term, err := l.Term(index); err == nil {
		m.Commit, m.RejectHint = index, term
	}
	l.durable.requested = index < l.committed && !l.inProgress.writesCommit(l.committed)
}

// isMember reports whether a node is a member and no known change can have removed it. A removed member must
// not learn of its removal from a vote message, because the remaining members may still need its vote (R4).
func (r *Raft) isMember(id uint64) bool {
	return r.conf.Contains(id) && !r.RaftLog.unappliedConfChange()
}

// adoptCommit learns a commit index from a vote message. If this commits a membership change, a candidate
// gives up its campaign: it has requested votes from the wrong members.
func (r *Raft) adoptCommit(m *eraftpb.Message) {
	if r.State == StateLeader || !r.RaftLog.matchTerm(m.Commit, m.RejectHint) {
		return
	}
	r.RaftLog.commitTo(m.Commit)
	if r.State != StateFollower && r.RaftLog.unappliedConfChange() {
		r.becomeFollower(r.Term, None)
	}
}

// handleVoteRequest answers a request for votes of this term, or a pre-vote for this term or a later one.
// R13: a node votes even if it is not a member as far as it knows, because it may not have applied the change
// that added it.
func (r *Raft) handleVoteRequest(m eraftpb.Message) {
	if r.Lead == None && r.Vote == None && r.ignoresCampaign(m) {
		r.reportVote(&m, RefusedVoteHeld)
		return
	}
	r.adoptCommit(&m)
	pre := m.MsgType == eraftpb.MessageType_MsgRequestPreVote
	free := r.Vote == m.From || r.Vote == None && r.Lead == None || pre && m.Term > r.Term
	grant := free && r.RaftLog.isUpToDate(m.Index, m.LogTerm)
	r.reportVote(&m, r.refusal(free, grant))
	resp := eraftpb.Message{MsgType: eraftpb.MessageType_MsgRequestVoteResponse, To: m.From, Term: r.Term, Reject: !grant}
	if pre {
		resp.MsgType = eraftpb.MessageType_MsgRequestPreVoteResponse
		if grant {
			resp.Term = m.Term
		} else if free {
			r.hastenCampaign()
		}
	} else if grant {
		r.clock.electionElapsed, r.clock.electionTimeout = 0, r.drawTimeout()
		r.Vote = m.From
	} else if r.State == StateCandidate && r.RaftLog.isBehind(m.Index, m.LogTerm) {
		r.deferCampaign()
	}
	if !grant && r.isMember(m.From) {
		r.attachCommit(&resp)
	}
	r.send(resp)
}

// hastenCampaign follows the refusal of a pre-vote to a node whose log is behind. If this node has lost the
// leader too, it campaigns at its next tick. The other node cannot win, so without this rule the group would
// have no leader until this node's own timeout. A pre-candidate asks again, because its first request may
// have arrived during the other node's vote hold.
func (r *Raft) hastenCampaign() {
	if r.State == StatePreCandidate || r.State == StateFollower && r.clock.electionElapsed >= r.cfg.ElectionTick {
		r.clock.electionTimeout = r.clock.electionElapsed
	}
}

// deferCampaign delays this node's next campaign, so that a candidate with a better log can win the next
// term. That candidate's request arrived after this node had voted for itself. If this node campaigned first,
// it would vote for itself again, and the other candidate would again lack its vote.
func (r *Raft) deferCampaign() {
	r.clock.electionElapsed, r.clock.electionTimeout = 0, r.cfg.ElectionTick+r.drawTimeout()
}

func (r *Raft) stepCandidate(m eraftpb.Message) error {
	switch m.MsgType {
	case eraftpb.MessageType_MsgPropose:
		return ErrProposalDropped
	case eraftpb.MessageType_MsgAppend, eraftpb.MessageType_MsgHeartbeat, eraftpb.MessageType_MsgSnapshot:
		// Another candidate has won this term.
		r.becomeFollower(r.Term, m.From)
		return r.stepFollower(m)
	case eraftpb.MessageType_MsgRequestVoteResponse:
		if r.State == StateCandidate {
			r.handleVoteResponse(&m)
		}
	case eraftpb.MessageType_MsgRequestPreVoteResponse:
		if r.State == StatePreCandidate {
			r.handleVoteResponse(&m)
		}
	case eraftpb.MessageType_MsgTimeoutNow:
		r.handleTimeoutNow(m)
	}
	return nil
}

// handleVoteResponse counts a vote. From a rejection it also learns the voter's commit index.
func (r *Raft) handleVoteResponse(m *eraftpb.Message) {
	if m.Reject {
		r.adoptCommit(m)
	}
	if r.State != StateFollower {
		r.countVote(m.From, !m.Reject)
	}
}

// countVote records a node's first vote, and ends the campaign when it is won or lost.
func (r *Raft) countVote(from uint64, granted bool) {
	if _, voted := r.votes[from]; !voted {
		r.votes[from] = granted
	}
	switch r.conf.Voters.Vote(r.votes) {
	case quorum.VoteWon:
		if r.State == StatePreCandidate {
			r.campaign(nil)
		} else {
			r.becomeLeader()
		}
	case quorum.VoteLost:
		r.becomeFollower(r.Term, None)
	}
}
