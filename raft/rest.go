package raft

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"
)

// A group without work can hibernate: the owner stops calling Tick, and the clock of each node stops. So each
// node keeps a promise, such as a held vote, for longer than it must, and never for less. However, no member
// detects a failed leader. The owner has to do that.

// Settled reports whether the node can hibernate: as far as it knows, it has no work, and no other node waits
// for it. Every entry of its log is durable, committed and applied, and, if it leads, all members have
// reported the same. A node without a leader is never settled.
func (rn *RawNode) Settled() bool {
	r := rn.Raft
	l := r.RaftLog
	last := l.LastIndex()
	switch {
	case l.applied != last || l.committed != last || l.stabled != last || l.pendingSnapshot != nil ||
		len(l.inProgress.writes) > 0:
		return false
	case rn.HasReady() || r.selfRemoved.removedAt > 0 || r.conf.Joint():
		return false
	case r.State == StateFollower:
		return r.Lead != None
	}
	return r.State == StateLeader && r.leaderSettled(last)
}

func (r *Raft) leaderSettled(last uint64) bool {
	if r.leadTransferee != None || r.reads.pending > 0 || r.leaderState.withheld.first > 0 ||
		r.leaderState.removal.index > 0 || !r.isVoter() {
		return false
	}
	for _, id := range r.peers {
		pr := r.Prs[id]
		if id != r.id && (pr.State != ProgressReplicate || pr.Match != last || pr.Committed != last ||
			pr.inflight.count > 0) {
			return false
		}
	}
	return true
}

// Beat makes a leader start a heartbeat round at once. On other nodes it has no effect.
func (rn *RawNode) Beat() {
	if rn.Raft.State == StateLeader {
		rn.step(eraftpb.Message{MsgType: eraftpb.MessageType_MsgBeat})
	}
}

// SilentTicks returns the ticks that count towards a follower's election timeout.
func (rn *RawNode) SilentTicks() uint64 { return uint64(rn.Raft.clock.electionElapsed) }

// AdvanceClock adds ticks that have passed on a follower while its group was hibernating. After ElectionTick
// ticks, the node may vote for others, and it campaigns within the next election timeout.
// The owner must not add more ticks than have really passed since the last Tick, because a leader may rely on
// the node's vote for that time.
func (rn *RawNode) AdvanceClock(ticks uint64) {
	if c := &rn.Raft.clock; rn.Raft.State == StateFollower && c.electionElapsed < rn.Raft.cfg.ElectionTick {
		c.electionElapsed = int(min(uint64(c.electionElapsed)+ticks, uint64(rn.Raft.cfg.ElectionTick)))
		if !rn.Raft.hold.byClock {
			rn.Raft.hold.now += ticks
		}
	}
}

// Release frees the memory that a settled node does not need: the entries, which Storage has, and empty
// queues.
func (rn *RawNode) Release() {
	r := rn.Raft
	if !rn.Settled() {
		return
	}
	r.RaftLog.evictTo(r.RaftLog.LastIndex())
	r.RaftLog.inProgress.writes, r.reads.arrived, r.reads.waiting, r.reads.answers = nil, nil, nil, nil
	r.msgs, r.afterPersist, r.votes = nil, nil, nil
	for _, id := range r.peers {
		r.Prs[id].inflight.ring, r.Prs[id].inflight.start = nil, 0
	}
}
