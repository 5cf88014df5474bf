package machine

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/raft"
)

// The winner of two elections is known in advance: the first election of a region that a split has created,
// and the one after a leadership transfer. They take a few milliseconds. A client that gets an error without
// a leader waits much longer before it tries again. So it is sent to the winner at once, and its requests
// wait there for the votes.

// succession is what a peer knows about such an election.
type succession struct {
	// until is the tick until which requests wait on this peer while it campaigns.
	until uint64
	// to is the peer to which this one has transferred its leadership, and term the term in which it did.
	to, term uint64
	// repeatUntil is the tick until which this peer repeats a pre-vote at each tick (campaign_order.go).
	repeatUntil uint64
}

// expectElection makes requests wait on this peer while it campaigns, at most for an election timeout.
func (p *peer) expectElection(r *round) {
	p.succession.until = p.ticks + uint64(r.cfg.ElectionTicks)
}

// electing reports whether requests wait for the end of this peer's campaign.
func (p *peer) electing() bool {
	state := p.node.Raft.State
	return p.ticks < p.succession.until && (state == raft.StatePreCandidate || state == raft.StateCandidate)
}

// noteTransfer records a transfer that may start or end this peer's leadership, before raft handles the
// message.
func (p *peer) noteTransfer(r *round, msg *eraftpb.Message) {
	if msg.MsgType == eraftpb.MessageType_MsgTimeoutNow {
		p.expectElection(r)
	}
	if to := p.node.Raft.LeadTransferee(); to != raft.None && p.isLeader() {
		p.succession.to, p.succession.term = to, p.term()
	}
}

// successor returns the peer that is being elected because this one has transferred its leadership to it. It
// returns nil if there is none, or if this peer knows the new leader.
func (p *peer) successor() *metapb.Peer {
	if s := p.succession; s.to != raft.None && p.term() == s.term+1 && p.node.Raft.Lead == raft.None {
		return p.members.find(p.region, s.to)
	}
	return nil
}
