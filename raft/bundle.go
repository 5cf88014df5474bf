package raft

import (
	"encoding/binary"

	"github.com/pingcap/kvproto/pkg/eraftpb"
)

// A process with thousands of groups spends most of its time on heartbeats if each of them is a message in a
// Ready. So the owner may take the regular heartbeats as small values, and send those of all groups for one
// process together, in a bundle. A bundled heartbeat and its response have the same effects on votes and
// leases as their messages, so leases need no further rule (R11).
//
// A bundle serves only the usual case, in which the receiver already follows the sender in this term. Any
// other receiver ignores the heartbeat, as if it were lost. The leader then returns to messages, which can
// create a replica, end a campaign, or reveal a later term.

// Heartbeat is the content of a MsgHeartbeat.
type Heartbeat struct {
	From, To, Term uint64
	// Round is the number of the heartbeat round, and RoundStart the leader's clock at its start.
	Round, RoundStart uint64
	// Commit is the commit index, as far as the receiver's log is known to match.
	Commit uint64
	// Cancelled is the ID of the last transfer that the leader has cancelled.
	Cancelled uint64
}

// HeartbeatResponse is the content of a MsgHeartbeatResponse.
type HeartbeatResponse struct {
	From, To, Term uint64
	// Round and RoundStart are those of the heartbeat.
	Round, RoundStart uint64
	// Commit is the follower's commit index.
	Commit uint64
	// Hold is the time after RoundStart for which the leader may rely on the follower's vote.
	Hold  uint64
	Stall Stall
}

// TickBundled is Tick, but passes most heartbeats to bundle instead of the next Ready. The owner may send
// them at once, and passes them to StepHeartbeat of their receivers. bundle must not use the node.
func (rn *RawNode) TickBundled(bundle func(Heartbeat)) {
	r := rn.Raft
	r.tickWith(func(to uint64) {
		if r.needsMessage(r.Prs[to]) {
			r.sendHeartbeat(to)
			return
		}
		m := r.heartbeat(to)
		bundle(Heartbeat{
			From: r.id, To: to, Term: r.Term, Round: r.reads.round, RoundStart: r.reads.roundStart,
			Commit: m.Commit, Cancelled: m.Index,
		})
	})
}

// needsMessage reports whether a member's heartbeat of the current round must be a message. This is true
// until the member follows this leader. A member that ignores bundles gets a message after each half of an
// election timeout without a response, so that it does not campaign. Messages in each round would add to
// the load of a member that is only slow.
func (r *Raft) needsMessage(pr *Progress) bool {
	if pr.round == 0 || pr.Match == 0 {
		return true
	}
	unanswered := r.reads.round - 1 - pr.round
	interval := uint64(max(1, r.cfg.ElectionTick/r.cfg.HeartbeatTick/2))
	return unanswered > 0 && unanswered%interval == 0
}

// StepHeartbeat handles a bundled heartbeat, after SetTime. It returns false if there is no response.
// Otherwise the owner may send the response at once, and passes it to the leader's StepHeartbeatResponse.
func (rn *RawNode) StepHeartbeat(h Heartbeat) (HeartbeatResponse, bool) {
	r := rn.Raft
	followsSender := r.State == StateFollower && r.Term == h.Term && r.Lead == h.From
	if h.To != r.id || !followsSender || !r.acknowledgesRounds() {
		return HeartbeatResponse{}, false
	}
	r.follow(h.From)
	m, err := r.answerHeartbeat(&eraftpb.Message{From: h.From, Commit: h.Commit, Index: h.Cancelled})
	if err != nil { // Step returns this error for the leader's next message
		return HeartbeatResponse{}, false
	}
	return HeartbeatResponse{
		From: h.To, To: h.From, Term: h.Term, Round: h.Round, RoundStart: h.RoundStart,
		Commit: m.Commit, Hold: m.Index, Stall: stallOf(&m),
	}, true
}

// StepHeartbeatResponse handles the response to a bundled heartbeat. It returns false if it ignores the
// response, because this node does not lead in that term, or the sender is no member.
func (rn *RawNode) StepHeartbeatResponse(h HeartbeatResponse) bool {
	r := rn.Raft
	pr := r.Prs[h.From]
	if h.To != r.id || r.State != StateLeader || r.Term != h.Term || pr == nil {
		return false
	}
	var context [16]byte
	binary.BigEndian.PutUint64(context[:], h.Round)
	binary.BigEndian.PutUint64(context[8:], h.RoundStart)
	r.recordHeartbeatResponse(eraftpb.Message{
		From: h.From, Context: context[:], Commit: h.Commit, Index: h.Hold, Priority: -int64(h.Stall),
	}, pr)
	if !r.seemsInFlight(pr) {
		r.resend(h.From, pr)
	}
	pr.matchAtBundle = pr.Match
	r.announceRemoval()
	return true
}

// seemsInFlight reports whether all entries have been sent to a follower, and it has acknowledged some since
// its last bundled response. A busy follower nearly always lags by an append that is on its way, so an empty
// append to detect a loss would seldom find one. If an append is lost, the next response finds no progress.
func (r *Raft) seemsInFlight(pr *Progress) bool {
	return pr.State == ProgressReplicate && pr.Next > r.RaftLog.LastIndex() && pr.Match > pr.matchAtBundle
}
