package raft

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/raft/confchange"
)

// A removed member may shut down as soon as it learns that its removal is committed. A remaining member that
// does not know this still counts the removed member's vote, and might wait for it forever (R4, R14). The
// leader therefore announces the commit of a membership change in this order:
//
//  1. It announces nothing until the commit is durable and applied on its own node.
//  2. It announces the commit to the remaining members. They report it back once a crash cannot make them
//     forget it (commitToReport).
//  3. When a majority of them has reported it, the leader announces it to the removed members.
//
// A leader that loses its own vote, because it is removed or becomes a learner, continues to lead until then.
// It accepts no proposals, and does not count its own log.

// withheldChanges is the range of the committed membership changes whose commit a leader has not announced.
type withheldChanges struct{ first, last uint64 }

// removal records the removed members to which the leader has not announced their removal yet.
type removal struct {
	// index is a commit index that includes the removal; 0 if there is none.
	index uint64
	// ownVote is true if this leader has lost its vote. members are the other removed members.
	ownVote bool
	members []removedMember
}

// removedMember is a member that was removed, with the last index up to which its log is known to match.
type removedMember struct{ id, match uint64 }

// selfRemoval is what a node knows about its own removal.
type selfRemoval struct {
	// removedAt is a commit index that includes the removal; 0 for a member.
	removedAt uint64
	// announced is the highest commit index that a leader has announced to this node since it started. A
	// leader that is removed sets it when it announces its own removal.
	announced uint64
	// confirmed is true if the owner has learned of the removal from another node.
	confirmed bool
}

// dismissed reports whether this node was removed and the remaining members know it. It is not enough that
// this node has applied its removal. A leader may be the only one that knows of its own removal, and a
// restarted node may have learned of its removal only from its own disk.
func (r *Raft) dismissed() bool {
	return r.selfRemoved.removedAt > 0 && r.selfRemoved.announced >= r.selfRemoved.removedAt
}

// trackOwnRemoval records whether the next configuration removes this node.
func (r *Raft) trackOwnRemoval(next confchange.Config) {
	switch {
	case next.Contains(r.id):
		r.selfRemoved.removedAt = 0
	case r.conf.Contains(r.id):
		r.selfRemoved.removedAt = r.RaftLog.committed
	}
}

// withholdChanges withholds the commit of all membership changes after index before.
func (r *Raft) withholdChanges(before uint64) {
	if r.RaftLog.lastConfChange <= before {
		return
	}
	for _, e := range r.RaftLog.slice(before+1, r.RaftLog.committed+1) {
		if !isConfChange(e) {
			continue
		}
		if r.leaderState.withheld.first == 0 {
			r.leaderState.withheld.first = e.Index
		}
		r.leaderState.withheld.last = e.Index
	}
}

// announcedCommit returns the commit index that the followers may know.
func (r *Raft) announcedCommit() uint64 {
	known := r.RaftLog.committed
	if r.cfg.AnnounceApplied {
		known = min(known, max(r.RaftLog.applied, r.leaderState.announceUnapplied))
	}
	if r.leaderState.withheld.first > 0 {
		return min(known, r.leaderState.withheld.first-1)
	}
	return known
}

// announceWithheld announces the commit of membership changes as soon as it is durable and applied on this
// node.
func (r *Raft) announceWithheld() {
	last := r.leaderState.withheld.last
	if r.State != StateLeader || last == 0 || r.RaftLog.durable.commit < last || r.RaftLog.applied < last {
		return
	}
	r.leaderState.withheld = withheldChanges{}
	r.bcastAppend()
	r.announceRemoval()
}

// removedMembers returns the members that a configuration removes, without this node.
func (r *Raft) removedMembers(conf confchange.Config) (gone []removedMember) {
	for _, id := range r.peers {
		if id != r.id && !conf.Contains(id) {
			gone = append(gone, removedMember{id, r.Prs[id].Match})
		}
	}
	return gone
}

// recordRemovals records that a change has taken effect that removes members, or this leader's vote.
func (r *Raft) recordRemovals(gone []removedMember, own bool) {
	pending := &r.leaderState.removal
	if len(gone) > 0 || own {
		pending.index = r.RaftLog.committed
		pending.members = append(pending.members, gone...)
		pending.ownVote = pending.ownVote || own
	}
}

// reportedCommits implements quorum.Acked with the commit index that each member has reported. For the leader
// it is the one that it has announced.
type reportedCommits Raft

func (r *reportedCommits) Acked(id uint64) uint64 {
	if id == r.id {
		return (*Raft)(r).announcedCommit()
	}
	if pr := r.Prs[id]; pr != nil {
		return pr.Committed
	}
	return 0
}

// announceRemoval announces to the removed members that their removal is committed, once a majority of the
// remaining members has reported this commit. A leader that has lost its own vote then steps down. It first
// asks a successor to campaign, so that the group need not wait for an election timeout. If the successor has
// not applied the change yet, the group does wait.
func (r *Raft) announceRemoval() {
	pending := r.leaderState.removal
	if pending.index == 0 || r.conf.Voters.Committed((*reportedCommits)(r)) < pending.index {
		return
	}
	r.leaderState.removal = removal{}
	announced := r.announcedCommit()
	for _, m := range pending.members {
		r.send(eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat, To: m.id, Commit: min(m.match, announced)})
	}
	if !pending.ownVote {
		return
	}
	r.selfRemoved.announced = max(r.selfRemoved.announced, pending.index)
	if to := r.successor(pending.index); to != None {
		r.sendTimeoutNow(to)
	}
	r.becomeFollower(r.Term, None)
}
