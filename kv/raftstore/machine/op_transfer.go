package machine

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft"
)

// A transfer of the leadership needs no entry: raft sends the missing entries to the transferee, and requests
// it to campaign at once.
//
// check    checkTransferee (R6, R7): the transferee is a voter and remains one, answers, receives no
//          snapshot, and lacks only a few entries. No change of peers is pending, because the transferee must
//          apply it before it may campaign (R2). There is one transfer at a time.
// propose  Raft's TransferLeader. Until it ends there is no lease, and proposals are rejected with the
//          transferee as the leader to ask.
// after    The transferee wins, or raft cancels the transfer: after an election timeout, when a change
//          removes the transferee's vote, or when the transferee's store becomes silent.

// maxTransferLag is the maximum number of entries that the transferee may lack: the region accepts no writes
// while they are sent.
const maxTransferLag = 1024

// handover gives leaderships to other stores: on request, before the store stops (op_leave.go), and when it
// is cut off from the schedulers (op_step_down.go).
type handover struct {
	*round
	stores *neighbours
	peers  *roster

	// leaving is true if the store is about to stop. leaveCallers wait until other stores lead its regions.
	leaving      bool
	leaveCallers []func(error)
}

func (ho *handover) transferLeader(p *peer, to *metapb.Peer, done func(error)) error {
	if to.GetId() != p.id {
		if err := ho.checkTransferee(p, to.GetId()); err != nil {
			return err
		}
		// This is no part of checkTransferee, because a slow successor is better than none for a leader that
		// must leave.
		if ho.stores.hasBacklog(region.FindPeer(p.region, to.Id)) {
			return errors.Errorf("region %d: peer %d cannot lead yet: its store is installing snapshots", p.regionID, to.Id)
		}
		p.node.TransferLeader(to.Id)
	}
	ho.reply(done, nil)
	return nil
}

// handOver transfers the leadership to the follower with the longest log, among those that may lead and that
// have answered recently. Otherwise it could choose a failed one again and again. Among equals the choice
// changes with the term, because some may be damaged too. may, if not nil, reports whether a follower may be
// chosen.
func (ho *handover) handOver(p *peer, may func(*metapb.Peer) bool) {
	if p.node.Raft.LeadTransferee() != raft.None {
		return
	}
	progress := p.node.GetProgress()
	better := func(a, b *metapb.Peer) bool {
		if ho.stores.hasBacklog(a) != ho.stores.hasBacklog(b) {
			return ho.stores.hasBacklog(b)
		}
		return progress[a.Id].Match > progress[b.Id].Match
	}
	var best *metapb.Peer
	for i := range p.region.Peers {
		q := p.region.Peers[(uint64(i)+p.term())%uint64(len(p.region.Peers))]
		if q.Id != p.id && ho.checkTransferee(p, q.Id) == nil && (may == nil || may(q)) && (best == nil || better(q, best)) {
			best = q
		}
	}
	if best != nil {
		p.node.TransferLeader(best.Id)
	}
}

// cancelTransfersTo ends the transfers to a store that has become silent. They have begun just after its
// failure, and their regions would otherwise reject writes long after all others have elected new leaders.
func (ho *handover) cancelTransfersTo(storeID uint64) {
	for _, p := range ho.peers.all() {
		if q := region.FindPeer(p.region, p.node.Raft.LeadTransferee()); q != nil && q.StoreId == storeID && !p.ending {
			p.node.TransferLeader(p.id)
			ho.peers.markDirty(p)
		}
	}
}

func (ho *handover) checkTransferee(p *peer, id uint64) error {
	q := region.FindPeer(p.region, id)
	pr, known := p.node.GetProgress()[id]
	under := p.node.Raft.LeadTransferee()
	last := p.node.Raft.RaftLog.LastIndex()
	switch {
	case q == nil || !known:
		return errors.Errorf("region %d has no peer %d that could lead it", p.regionID, id)
	case !mayLead(q):
		return errors.Errorf("region %d: peer %d is a %s and cannot lead", p.regionID, id, roleName(q.Role))
	case under != raft.None && under != id:
		return errors.Errorf("region %d is already transferring its leadership to peer %d", p.regionID, under)
	case !p.answers(ho.round, q) || ho.stores.isSilent(q.StoreId):
		// In a region with few writes, the log of a peer that is down looks complete. After a hibernation,
		// its last answer looks recent too.
		return errors.Errorf("region %d: peer %d has not answered for an election timeout and cannot lead", p.regionID, id)
	case p.node.Raft.PendingConfIndex > p.applied.Index:
		return &region.ChangingError{RegionID: p.regionID, Change: "change of peers", Index: p.node.Raft.PendingConfIndex}
	case pr.Committed < p.node.Raft.PendingConfIndex:
		return errors.Errorf("region %d: peer %d does not know yet that the last change of peers is committed, and cannot lead", p.regionID,
			id)
	case pr.Stall != raft.StallNone:
		return errors.Errorf("region %d: peer %d cannot lead now: its store has just started, its disk does not answer, or its data is damaged", p.regionID, id)
	case pr.State == raft.ProgressSnapshot:
		return errors.Errorf("region %d: peer %d is receiving a snapshot and cannot lead yet", p.regionID, id)
	case pr.Match < p.log.truncated.Index || last-pr.Match > maxTransferLag:
		return errors.Errorf("region %d: peer %d lacks %d entries and cannot lead yet", p.regionID, id, last-pr.Match)
	}
	return nil
}

// mayLead reports whether a member has a vote and keeps it.
func mayLead(q *metapb.Peer) bool {
	return q.Role == metapb.PeerRole_Voter || q.Role == metapb.PeerRole_IncomingVoter
}

// roleName returns the name of a role for messages.
func roleName(r metapb.PeerRole) string {
	switch r {
	case metapb.PeerRole_Learner:
		return "learner"
	case metapb.PeerRole_DemotingVoter:
		return "voter that is being removed or demoted"
	case metapb.PeerRole_IncomingVoter:
		return "voter that is being added"
	default:
		return "voter"
	}
}
