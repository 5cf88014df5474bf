package raft

import "github.com/pingcap/kvproto/pkg/eraftpb"

func (r *Raft) stepFollower(m eraftpb.Message) error {
	switch m.MsgType {
	case eraftpb.MessageType_MsgPropose:
		return ErrProposalDropped
	case eraftpb.MessageType_MsgAppend:
		r.follow(m.From)
		r.handleAppendEntries(m)
	case eraftpb.MessageType_MsgHeartbeat:
		r.follow(m.From)
		return r.handleHeartbeat(m)
	case eraftpb.MessageType_MsgSnapshot:
		r.follow(m.From)
		r.handleSnapshot(m)
	case eraftpb.MessageType_MsgTransferLeader, eraftpb.MessageType_MsgReadIndex:
		if r.Lead != None {
			m.To = r.Lead
			r.send(m)
		}
	case eraftpb.MessageType_MsgTimeoutNow:
		r.handleTimeoutNow(m)
	case eraftpb.MessageType_MsgReadIndexResp:
		r.reads.answers = append(r.reads.answers, ReadState{Index: m.Index, RequestCtx: m.Context})
	}
	return nil
}

// follow records a message from the leader of the current term. It restarts the election timer and holds the
// vote for this leader.
func (r *Raft) follow(leader uint64) {
	r.Lead = leader
	r.clock.electionElapsed = 0
	r.holdVote()
}

// handleAppendEntries appends the leader's entries and acknowledges them, or rejects them with the index of
// the last entry at which the logs may match.
func (r *Raft) handleAppendEntries(m eraftpb.Message) {
	resp := eraftpb.Message{MsgType: eraftpb.MessageType_MsgAppendResponse, To: m.From}
	if m.Index < r.RaftLog.committed {
		// Committed entries are the same in every leader's log, so they need no comparison.
		resp.Index = r.RaftLog.committed
	} else if last, ok := r.RaftLog.maybeAppend(m.Index, m.LogTerm, m.Entries); ok {
		r.learnCommit(min(m.Commit, last))
		resp.Index = last
	} else {
		r.rejectAppend(m, &resp)
	}
	if waitsForPersist(&resp) { // it is sent after the write that makes the commit index durable
		resp.Commit = r.RaftLog.committed
	} else {
		resp.Commit = r.RaftLog.commitToReport()
	}
	r.send(resp)
}

// learnCommit raises the commit index to one that the leader has announced.
func (r *Raft) learnCommit(index uint64) {
	r.RaftLog.commitTo(index)
	r.selfRemoved.announced = max(r.selfRemoved.announced, index)
}

// rejectAppend adds to a rejection the index that the leader should try next. The leader's entries up to
// m.Index have at most the term m.LogTerm, so an entry of this node with a higher term cannot match. One
// rejection therefore skips all of them (R16: a divergent log must not cost one round trip per entry).
func (r *Raft) rejectAppend(m eraftpb.Message, resp *eraftpb.Message) {
	resp.Reject = true
	resp.Index = m.Index
	hint := min(m.Index, r.RaftLog.LastIndex())
	resp.RejectHint, resp.LogTerm = r.RaftLog.findConflictByTerm(hint, m.LogTerm, r.RaftLog.committed)
}

func (r *Raft) handleHeartbeat(m eraftpb.Message) error {
	resp, err := r.answerHeartbeat(&m)
	if err == nil {
		r.send(resp)
	}
	return err
}

// answerHeartbeat learns the commit index, acknowledges the heartbeat round, and reports how long this node
// holds its vote. The leader never sends a commit index beyond what this node has acknowledged. If the log
// ends before it, the storage has lost entries.
func (r *Raft) answerHeartbeat(m *eraftpb.Message) (eraftpb.Message, error) {
	resp := eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeatResponse, To: m.From, Context: m.Context}
	if last := r.RaftLog.LastIndex(); m.Commit > last {
		return resp, &LostEntriesError{m.Commit, last}
	}
	r.learnCommit(m.Commit)
	r.hold.recordCancelled(r.Term, m.Index)
	resp.Commit, resp.Index = r.RaftLog.commitToReport(), r.reportedHold()
	if !r.acknowledgesRounds() {
		resp.Context, resp.Index = nil, 0
	}
	r.reportStall(&resp)
	return resp, nil
}

// acknowledgesRounds reports whether the node's term is durable. See voteHold.durable.
func (r *Raft) acknowledgesRounds() bool { return r.hold.durable >= r.Term }
