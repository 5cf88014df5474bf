package raft

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"
)

// becomeLeader makes this node the leader and appends an empty entry. When that entry is committed, all
// earlier entries are committed too. With leases, heartbeats are sent at the same time. Otherwise the lease
// would begin only with the first read, a round trip later.
func (r *Raft) becomeLeader() {
	if r.State == StateFollower {
		panic("raft: a follower cannot become leader without a campaign")
	}
	r.reset(r.Term)
	r.State = StateLeader
	r.Lead = r.id
	r.hold.recordCancelled(r.Term, 0)
	last := r.RaftLog.LastIndex()
	for _, id := range r.peers {
		*r.Prs[id] = r.newProgress()
	}
	if own := r.Prs[r.id]; own != nil {
		own.State, own.RecentActive = ProgressReplicate, true
		own.Match = min(last, r.RaftLog.stabled)
	}
	// The log may contain an unapplied membership change (R3: one at a time).
	r.PendingConfIndex = last
	r.appendEntries([]*eraftpb.Entry{{}})
	r.bcastAppend()
	if r.cfg.MaxLease > 0 {
		r.bcastHeartbeat()
	}
}

func (r *Raft) newProgress() Progress {
	return Progress{
		Next:     r.RaftLog.LastIndex() + 1,
		inflight: inflight{maxCount: r.cfg.MaxInflightMsgs, maxBytes: r.cfg.MaxInflightBytes},
	}
}

func (r *Raft) tickLeader(sendHeartbeat func(to uint64)) {
	if r.clock.electionElapsed >= r.cfg.ElectionTick {
		r.clock.electionElapsed = 0
		if active := r.checkQuorum(); !active && r.cfg.CheckQuorum {
			r.becomeFollower(r.Term, None)
			return
		}
		r.abortTransfer()
	}
	r.leaveJoint()
	r.handOverStalled()
	if r.State != StateLeader {
		return
	}
	r.clock.heartbeatElapsed++
	if r.clock.heartbeatElapsed >= r.cfg.HeartbeatTick {
		r.startRound(sendHeartbeat)
	}
}

// activeMembers implements quorum.Acked: 1 for each member that the leader has heard from since the last
// check of the quorum.
type activeMembers map[uint64]*Progress

func (m activeMembers) Acked(id uint64) uint64 {
	if pr := m[id]; pr != nil && pr.RecentActive {
		return 1
	}
	return 0
}

// checkQuorum reports whether the leader has heard from a quorum since the last call.
func (r *Raft) checkQuorum() bool {
	active := r.conf.Voters.Committed(activeMembers(r.Prs)) > 0
	for _, id := range r.peers {
		pr := r.Prs[id]
		if id == r.id {
			continue
		}
		if !pr.RecentActive { // if a snapshot was on its way, ReportSnapshot may never be called
			pr.Wanted = 0
			if pr.State == ProgressSnapshot {
				pr.becomeProbe()
			}
		}
		pr.RecentActive = false
	}
	return active
}

func (r *Raft) stepLeader(m eraftpb.Message) error {
	switch m.MsgType {
	case eraftpb.MessageType_MsgBeat:
		r.bcastHeartbeat()
		return nil
	case eraftpb.MessageType_MsgPropose:
		return r.propose(m.Entries)
	case eraftpb.MessageType_MsgReadIndex:
		r.reads.request(m)
		return nil
	}
	// The other messages concern one member, m.From. In a MsgTransferLeader this is the transferee.
	pr := r.Prs[m.From]
	if pr == nil {
		return nil
	}
	switch m.MsgType {
	case eraftpb.MessageType_MsgAppendResponse:
		r.handleAppendResponse(m, pr)
	case eraftpb.MessageType_MsgHeartbeatResponse:
		r.handleHeartbeatResponse(m, pr)
	case eraftpb.MessageType_MsgTransferLeader:
		r.handleTransferLeader(m.From, pr)
	case eraftpb.MessageType_MsgUnreachable:
		// An append may have been lost. Probe for the last index at which the logs match.
		if pr.State == ProgressReplicate {
			pr.becomeProbe()
		}
	case eraftpb.MessageType_MsgSnapStatus:
		r.handleSnapshotStatus(m, pr)
	}
	return nil
}

// propose appends entries to the log and sends them to the followers. If it returns an error, it has changed
// nothing.
func (r *Raft) propose(ents []*eraftpb.Entry) error {
	if err := r.appendProposal(ents); err != nil {
		return err
	}
	r.bcastAppend()
	return nil
}

// appendProposal appends entries to the log, unless the leader must refuse them.
func (r *Raft) appendProposal(ents []*eraftpb.Entry) error {
	if len(ents) == 0 || !r.isVoter() || r.leadTransferee != None {
		return ErrProposalDropped
	}
	var size uint64
	confIndex := r.PendingConfIndex
	for i, e := range ents {
		size += uint64(len(e.Data))
		if isConfChange(*e) {
			if r.confChangePending() || confIndex != r.PendingConfIndex {
				return ErrConfChangePending
			}
			confIndex = r.RaftLog.LastIndex() + 1 + uint64(i)
		}
	}
	// A proposal of any size is accepted if no other one is uncommitted. An empty proposal is always
	// accepted.
	limit := r.cfg.MaxUncommittedEntriesSize
	if limit > 0 && size > 0 && r.leaderState.uncommittedSize > 0 && r.leaderState.uncommittedSize+size > limit {
		return ErrProposalDropped
	}
	r.leaderState.uncommittedSize += size
	r.PendingConfIndex = confIndex
	r.appendEntries(ents)
	return nil
}

// appendEntries appends entries to the leader's own log.
func (r *Raft) appendEntries(ents []*eraftpb.Entry) {
	r.RaftLog.appendNew(r.Term, ents)
	own := r.Prs[r.id]
	if own == nil {
		return
	}
	own.Next = r.RaftLog.LastIndex() + 1
	r.syncStorage.acknowledgeWrites()
}

// matchIndexes implements quorum.Acked with each member's match index.
type matchIndexes map[uint64]*Progress

func (m matchIndexes) Acked(id uint64) uint64 {
	if pr := m[id]; pr != nil {
		return pr.Match
	}
	return 0
}

// advanceCommit commits the entries that a majority has, and reports whether the commit index has increased.
// Unless LazyCommit is set, it also sends the new commit index to the followers.
//
// R1: a leader counts replicas only for entries of its own term. An entry of an earlier term can be on a
// majority and still be replaced by another leader, so it is committed only together with a later entry of
// the current term.
func (r *Raft) advanceCommit() bool {
	l := r.RaftLog
	index, before := r.conf.Voters.Committed(matchIndexes(r.Prs)), l.committed
	if index > l.LastIndex() || index <= before || !l.matchTerm(index, r.Term) {
		return false
	}
	l.commitTo(index)
	for _, e := range l.slice(before+1, index+1) {
		if e.Term == r.Term {
			r.leaderState.uncommittedSize -= min(r.leaderState.uncommittedSize, uint64(len(e.Data)))
		}
	}
	r.withholdChanges(before)
	if !r.cfg.LazyCommit && r.announcedCommit() > before {
		r.bcastAppend()
	}
	return true
}

// committedInTerm reports whether the leader has committed an entry of its own term. Before that, it may not
// know all committed entries.
func (r *Raft) committedInTerm() bool {
	return r.State == StateLeader && r.RaftLog.matchTerm(r.RaftLog.committed, r.Term)
}
