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
// after    The transferee wins, or raft cancels the transfer: after an election timeout, or when a change
//          removes the transferee's vote.

// maxTransferLag is the maximum number of entries that the transferee may lack: the region accepts no writes
// while they are sent.
const maxTransferLag = 1024

func (m *RaftMachine) transferLeader(p *peer, to *metapb.Peer, done func(error)) error {
	if to.GetId() != p.id {
		if err := m.checkTransferee(p, to.GetId()); err != nil {
			return err
		}
		// This is no part of checkTransferee, because a slow successor is better than none for a leader that
		// must leave.
		if m.hasBacklog(region.FindPeer(p.region, to.Id)) {
			return errors.Errorf("region %d: peer %d cannot lead yet: its store is installing snapshots", p.regionID, to.Id)
		}
		p.node.TransferLeader(to.Id)
	}
	m.reply(done, nil)
	return nil
}

func (m *RaftMachine) checkTransferee(p *peer, id uint64) error {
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
	case !m.answers(p, q): // in a region with few writes, the log of a peer that is down looks complete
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
