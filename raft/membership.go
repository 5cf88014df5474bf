package raft

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/raft/confchange"
)

// A membership change is a log entry. The leader proposes it only when no other change can be pending (R3).
// Each node puts it into effect when it applies the entry. Package confchange computes the resulting
// configuration. Every majority is computed for both halves of a joint configuration (R14).
//
// A node may therefore lag two changes behind, and count the votes of members that the group has already
// removed. It must not win an election with these votes (R2). So the append of a change always contains the
// commit index of the change before it. A node whose log has the second change knows, even after a crash
// (addHardState), that the first one is committed, and does not campaign before it has applied the first one.
// For this reason the leader rejects the next change until it has announced the commit of the last one.
// removal.go explains why the announcement has to wait.
//
// A node that lags one change behind asks the old members for votes, and so may be unable to win. It learns
// the commit index from vote messages: the answers to its own requests, and the requests of others
// (adoptCommit).

// isConfChange reports whether an entry is a membership change, of either version.
func isConfChange(e eraftpb.Entry) bool { return e.EntryType != eraftpb.EntryType_EntryNormal }

// confChangePending reports whether the log may have a membership change that this leader has not applied, or
// whose commit it has not announced.
func (r *Raft) confChangePending() bool {
	return r.PendingConfIndex > r.RaftLog.applied || r.leaderState.withheld.first > 0
}

// checkConfChange returns an error if a change is illegal, or if the remaining voter might be unable to win
// an election after it.
func (r *Raft) checkConfChange(cc eraftpb.ConfChangeV2) error {
	if r.confChangePending() {
		return ErrConfChangePending
	}
	after, err := confchange.Apply(r.conf, cc)
	if err != nil {
		return err
	}
	if r.removesLeaderOfTwo(after) {
		return ErrRemoveLeaderOfTwo
	}
	return nil
}

// removesLeaderOfTwo reports whether a change removes this leader from a group of at most two voters. The
// other voter may not learn that the change is committed. Then it would wait for the vote of this node, which
// may have shut down (R4).
func (r *Raft) removesLeaderOfTwo(after confchange.Config) bool {
	old := r.conf.Voters[0]
	if r.conf.Joint() {
		old = r.conf.Voters[1]
	}
	return len(old) <= 2 && old.Contains(r.id) && !after.Settled().Contains(r.id)
}

// applyConfChange puts a committed change into effect, unless the change is illegal. While a snapshot waits
// to be installed, changes have no effect either: they are older than the snapshot, whose members are already
// in effect.
func (r *Raft) applyConfChange(cc eraftpb.ConfChangeV2) *eraftpb.ConfState {
	if after, err := confchange.Apply(r.conf, cc); err == nil && r.RaftLog.applied >= r.RaftLog.offset {
		r.changeTo(after)
	}
	return r.conf.State()
}

// changeTo puts a configuration into effect. This may commit entries that were waiting for a removed member.
func (r *Raft) changeTo(conf confchange.Config) {
	before, gone := r.conf, r.removedMembers(conf)
	r.setConf(conf)
	if r.State != StateLeader || len(r.peers) == 0 {
		return
	}
	if r.leadTransferee != None && !r.mayTakeOver(r.leadTransferee) {
		r.abortTransfer()
	}
	r.addFollowers(before)
	r.recordRemovals(gone, before.Voters.Contains(r.id) && !r.isVoter())
	r.confirmReads()
	r.advanceCommit()
}

// addFollowers sends appends to new members. They count as active, because they have had no time to answer.
func (r *Raft) addFollowers(before confchange.Config) {
	for _, id := range r.peers {
		if !before.Contains(id) {
			r.Prs[id].RecentActive = true
			r.sendAppend(id)
		}
	}
}

// setConf sets the members, and keeps the Progress of those that remain.
func (r *Raft) setConf(conf confchange.Config) {
	r.trackOwnRemoval(conf)
	r.conf = conf
	r.peers = conf.Members()
	for id := range r.Prs { // order-free: each member is checked by itself
		if !conf.Contains(id) {
			delete(r.Prs, id)
		}
	}
	for _, id := range r.peers {
		if r.Prs[id] == nil {
			pr := r.newProgress()
			r.Prs[id] = &pr
		}
	}
}

// leaveJoint proposes to leave a joint configuration with AutoLeave, as soon as a change may be proposed.
// Every leader does this, not only the one that entered the configuration. If this would remove the leader of
// two voters, the leader first transfers its leadership to a member that may propose it.
func (r *Raft) leaveJoint() {
	if r.State != StateLeader || !r.conf.AutoLeave || r.confChangePending() || r.leadTransferee != None {
		return
	}
	if r.removesLeaderOfTwo(r.conf.Settled()) {
		if to := r.successor(r.PendingConfIndex); to != None {
			r.handleTransferLeader(to, r.Prs[to])
		}
		return
	}
	// An empty ConfChangeV2 is encoded as no data. If the proposal is dropped, the next tick repeats it.
	_ = r.propose([]*eraftpb.Entry{{EntryType: eraftpb.EntryType_EntryConfChangeV2}})
}

// successor returns the member that could take over the leadership soonest, among those that have reported
// this commit index, or None. Members that were active recently come first. Otherwise a leader could choose
// an unreachable member again and again.
func (r *Raft) successor(commit uint64) uint64 {
	best := None
	for _, id := range r.peers {
		pr := r.Prs[id]
		if id != r.id && r.mayTakeOver(id) && pr.Stall == StallNone && pr.Committed >= commit &&
			(best == None || pr.betterSuccessor(r.Prs[best])) {
			best = id
		}
	}
	return best
}
