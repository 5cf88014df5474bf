package raft

import (
	"encoding/binary"

	"github.com/pingcap/kvproto/pkg/eraftpb"
)

// A lease has two parts (R11). After each message from its leader, a follower holds its vote: for some time
// it votes for no other node, even if it enters later terms. It reports this time in its answer to a
// heartbeat. The leader may serve reads by itself for as long as the voters of a quorum hold their votes,
// because a new leader needs the vote of at least one of them.
//
// The time that each voter reports is decisive, not the leader's own setting: the members of a group may have
// different settings, and change them. A voter that reports nothing, such as one of an older release,
// contributes to no lease.
//
// The time is measured by a clock, whose readings the owner passes to SetTime. Ticks are not safe: a ticker
// delivers a missed tick late, the next one may follow at once, and after a pause of the process several come
// together. If Config has no clock settings, votes are still held for a number of ticks, but there are no
// leases by LeaseEnd.

// voteHold is the state of a node's held vote.
type voteHold struct {
	// byClock is false if time is counted in ticks.
	byClock bool
	// now is the last reading of the clock. The vote is held until the clock reaches until.
	now, until uint64
	// term is the term of the leader for which the vote is held. cancelled is the last transfer ID that this
	// leader has cancelled, as far as the node has heard since it started.
	term, cancelled uint64
	// previous is the hold that the node may have reported before it restarted.
	previous previousHold
	// durable is the last term that is known to be durable on this node. In a later term, the node
	// acknowledges no heartbeat round and reports no hold. After a restart it might not know of that term,
	// and would accept a transfer that the term's leader has cancelled.
	durable uint64
}

// previousHold is a hold that the node may have reported to the leader of a term before it restarted, and the
// clock reading at which it ends. The node no longer knows which transfers that leader has cancelled, so
// until then it accepts none of that term. Heartbeats after the restart cannot replace this knowledge,
// because they may have been sent before the cancellation.
type previousHold struct {
	term, until uint64
}

// clockError is the maximum error of a clock's speed, in percent.
const clockError = 10

// SetTime passes a reading of the clock for Config.VoteHold and Config.MaxLease. Call it before Tick and
// Step. Before Step, the reading must be taken after the message has arrived, because the vote is held from
// that time on. The clock must never go back, and must continue while the machine is suspended.
func (rn *RawNode) SetTime(now uint64) {
	if h := &rn.Raft.hold; h.byClock {
		h.now = max(h.now, now)
	}
}

// ForgetLeader makes a follower forget its leader, so that it may campaign, and vote for another node, before
// an election timeout has passed. Call it when the leader is known to have stopped. If only a minority of the
// members forgets a leader that is alive, the leader remains.
//
// A vote hold that was reported to the leader continues until Config.VoteHold is over, because the leader's
// lease depends on it (R11). A node without VoteHold reports nothing. In its group, a leader that serves
// reads by QuorumRound could serve old data after this call.
func (rn *RawNode) ForgetLeader() {
	r := rn.Raft
	if r.State != StateFollower {
		return
	}
	r.Lead = None
	if !r.hold.byClock {
		r.hold.until = r.hold.previous.until
	}
}

// LeaseEnd returns the reading of this leader's clock until which no other leader can be elected. Before
// that, the leader may serve reads by itself. 0 means that there is no lease: without Config.MaxLease, while
// a MsgTimeoutNow is valid or a membership change is pending, and after that until a quorum has answered a
// newer heartbeat.
func (rn *RawNode) LeaseEnd() uint64 {
	r := rn.Raft
	if r.cfg.MaxLease == 0 || !r.mayHaveLease() {
		return 0
	}
	return r.conf.Voters.Committed((*heldVotes)(r))
}

// heldVotes implements quorum.Acked with the reading of the leader's clock until which each member holds its
// vote. The leader holds its own vote as long as it leads.
type heldVotes Raft

func (r *heldVotes) Acked(id uint64) uint64 {
	if id == r.id {
		return r.reads.roundStart + r.cfg.MaxLease
	}
	if pr := r.Prs[id]; pr != nil && pr.round > r.transfer.cancelRound {
		return pr.heldUntil
	}
	return 0
}

// mayHaveLease reports whether held votes permit a lease. They do not while a transfer could release them.
// Nor do they while a membership change may be pending, or after the leader has lost its vote: the group
// might then consist of a single other voter, which holds its vote for no leader.
func (r *Raft) mayHaveLease() bool {
	return r.State == StateLeader && !r.transfer.sent && !r.confChangePending() && r.isVoter()
}

// leaseRound returns the last round on which a lease may be based, or 0.
func (r *Raft) leaseRound() uint64 {
	if !r.mayHaveLease() || r.reads.acked <= r.transfer.cancelRound {
		return 0
	}
	return r.reads.acked
}

// heartbeatContext returns the context of a heartbeat, which the answer contains again. It is the number of
// the round, and with leases also the time at which the round began.
func (r *Raft) heartbeatContext() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 16), r.reads.round)
	if r.cfg.MaxLease > 0 {
		b = binary.BigEndian.AppendUint64(b, r.reads.roundStart)
	}
	return b
}

// recordHold records for how long a member holds its vote after it has received a heartbeat. The leader
// counts from the time at which it sent the heartbeat.
func (r *Raft) recordHold(m *eraftpb.Message, pr *Progress) {
	pr.heldUntil = 0
	if len(m.Context) == 16 && m.Index > 0 {
		pr.heldUntil = binary.BigEndian.Uint64(m.Context[8:]) + min(m.Index, r.cfg.MaxLease)
	}
}

// holdVote starts or extends the hold after a message from the leader.
func (r *Raft) holdVote() {
	h := &r.hold
	if h.term < r.Term {
		h.term, h.cancelled = r.Term, 0
	}
	if !r.cfg.CheckQuorum {
		return
	}
	length := r.cfg.VoteHold
	if !h.byClock {
		length = uint64(r.cfg.ElectionTick)
	}
	h.until = max(h.until, h.now+length)
}

// ReliableHold returns the part of a vote hold that a leader may rely on. It is shorter than the hold,
// because the leader's clock may be too slow and the voter's clock too fast.
func ReliableHold(hold uint64) uint64 { return hold / (100 + clockError) * (100 - clockError) }

func (r *Raft) reportedHold() uint64 { return ReliableHold(r.cfg.VoteHold) }

// recordCancelled records the last transfer that the leader of a term has cancelled. Every heartbeat contains
// its ID.
func (h *voteHold) recordCancelled(term, transferID uint64) {
	if h.term != term {
		h.term, h.cancelled = term, 0
	}
	h.cancelled = max(h.cancelled, transferID)
}

// permitsCampaign reports whether a transfer that was started in this term releases the held vote. The vote
// must be held for the leader of this term or of an earlier one, and the transfer must not be cancelled as
// far as this node knows.
func (h *voteHold) permitsCampaign(transferID, term uint64) bool {
	return !h.heldBeforeRestart(term) && (term > h.term || term == h.term && transferID > h.cancelled)
}

// heldBeforeRestart reports whether the node may have reported a hold to the leader of this term before it
// restarted, and the hold has not ended.
func (h *voteHold) heldBeforeRestart(term uint64) bool {
	return term == h.previous.term && h.now < h.previous.until
}

// ignoresCampaign reports whether a campaign must not be answered, because this node holds its vote and no
// transfer releases it.
func (r *Raft) ignoresCampaign(m eraftpb.Message) bool {
	if transferID, ok := parseTransferToken(m.Context); ok && r.hold.permitsCampaign(transferID, m.Term-1) {
		return false
	}
	return r.holdsVote()
}

// holdsVote reports whether this node must not vote for another leader. The clock decides while the reported
// hold lasts. After that, a node still supports a leader from which it has heard within an election timeout.
func (r *Raft) holdsVote() bool { return r.heardLeader() || r.hold.now < r.hold.until }

// heardLeader reports whether this node has heard from the leader of its term within an election timeout.
func (r *Raft) heardLeader() bool {
	return r.cfg.CheckQuorum && r.Lead != None && r.clock.electionElapsed < r.cfg.ElectionTick
}
