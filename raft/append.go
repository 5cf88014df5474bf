package raft

import (
	"errors"

	"github.com/pingcap/kvproto/pkg/eraftpb"
)

// A leader sends appends to each follower as the follower's Progress requires. It first probes for the last
// index at which the logs match. After that it sends appends without waiting for their acknowledgement,
// within the inflight window. It detects lost appends by a rejection, or when the follower answers a
// heartbeat.

// bcastAppend sends each follower the entries that it lacks, and the commit index.
func (r *Raft) bcastAppend() {
	for _, id := range r.peers {
		if id != r.id {
			r.sendAppend(id)
		}
	}
}

// AnnounceCommit makes a leader with Config.LazyCommit send its commit index to the followers at once. On
// other nodes it has no effect.
func (rn *RawNode) AnnounceCommit() {
	if rn.Raft.State == StateLeader {
		rn.Raft.bcastAppend()
	}
}

// AnnounceUnapplied is AnnounceCommit for committed entries up to index that this leader has not applied,
// which Config.AnnounceApplied otherwise forbids. Until the leader has applied them, the owner must not serve
// reads by the lease: they could miss a write that a follower has already returned.
func (rn *RawNode) AnnounceUnapplied(index uint64) {
	if rn.Raft.State == StateLeader {
		rn.Raft.leaderState.announceUnapplied = index
		rn.Raft.bcastAppend()
	}
}

// sendAppend sends an append, which may have no entries, or a snapshot. It reports whether it has sent
// anything.
func (r *Raft) sendAppend(to uint64) bool {
	return r.maybeSendAppend(to, r.Prs[to], true)
}

func (r *Raft) maybeSendAppend(to uint64, pr *Progress, sendIfEmpty bool) bool {
	if pr == nil {
		return false
	}
	if pr.paused() {
		return false
	}
	var ents []eraftpb.Entry
	prevTerm, err := r.RaftLog.Term(pr.Next - 1)
	if err == nil {
		ents, err = r.RaftLog.entriesFrom(pr.Next, r.cfg.MaxSizePerMsg)
	}
	switch {
	case errors.Is(err, ErrLogTemporarilyUnavailable):
		pr.loading = true
		return false
	case err != nil:
		return r.sendSnapshot(to, pr)
	case len(ents) == 0 && !sendIfEmpty:
		return false
	}
	r.sendEntries(to, pr.Next-1, prevTerm, ents)
	pr.sent(len(ents), r.inflightSize(ents))
	return true
}

func (r *Raft) sendEntries(to, prev, prevTerm uint64, ents []eraftpb.Entry) {
	r.send(eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, To: to,
		Index: prev, LogTerm: prevTerm, Entries: r.leaderState.shared.pointers(ents), Commit: r.announcedCommit(),
	})
}

// inflightSize returns the size of an append in the inflight window, or 0 if the window has no limit in
// bytes.
func (r *Raft) inflightSize(ents []eraftpb.Entry) (size uint64) {
	if r.cfg.MaxInflightBytes > 0 {
		for i := range ents {
			size += uint64(ents[i].Size())
		}
	}
	return size
}

// sharedEntries lets the appends to several followers share one slice of pointers. Each Ready drops it, so
// that it keeps no entries in memory.
type sharedEntries struct {
	last []*eraftpb.Entry
}

func (s *sharedEntries) pointers(ents []eraftpb.Entry) []*eraftpb.Entry {
	n := len(ents)
	if n == 0 {
		return nil
	}
	if len(s.last) == n && s.last[0] == &ents[0] {
		return s.last
	}
	s.last = make([]*eraftpb.Entry, n)
	for i := range ents {
		s.last[i] = &ents[i]
	}
	return s.last
}

// handleAppendResponse updates a follower's Progress after an acknowledgement or a rejection.
func (r *Raft) handleAppendResponse(m eraftpb.Message, pr *Progress) {
	pr.RecentActive = true
	pr.Committed = max(pr.Committed, m.Commit)
	switch {
	case m.Index > r.RaftLog.LastIndex():
		return
	case m.RequestSnapshot > 0:
		r.handleSnapshotRequest(m, pr)
		return
	case m.Reject:
		r.handleAppendReject(m, pr)
		return
	}
	wasPaused := pr.paused()
	news := pr.maybeUpdate(m.Index)
	r.ackReplicate(m.Index, pr)
	advanced := news && r.advanceCommit()
	for r.maybeSendAppend(m.From, pr, false) {
		wasPaused = false
	}
	// While this follower was paused, the leader may have sent the new commit index to the others only.
	if wasPaused && !advanced && !r.cfg.LazyCommit && pr.Committed < r.RaftLog.committed {
		r.sendAppend(m.From)
	}
	if m.From == r.leadTransferee && !r.transfer.sent && pr.Match == r.RaftLog.LastIndex() {
		r.sendTimeoutNow(m.From)
	}
	r.announceRemoval()
}

// ackReplicate ends the probing once the logs are known to match, and frees the inflight window.
func (r *Raft) ackReplicate(index uint64, pr *Progress) {
	switch {
	case pr.State == ProgressProbe && pr.Next > pr.Match+1 && pr.Match+1 < r.RaftLog.firstIndex():
		// The follower sent this acknowledgement before it received the snapshot, which was reported as sent. Its
		// answer to the next heartbeat shows whether it needs another snapshot.
		pr.probing = true
	case pr.State == ProgressProbe && index == pr.Match:
		pr.becomeReplicate()
	case pr.State == ProgressSnapshot && pr.Match+1 >= r.RaftLog.firstIndex():
		pr.becomeReplicate()
	case pr.State == ProgressReplicate:
		pr.inflight.acked(index)
	}
}

// handleAppendReject probes at an earlier index, at which the logs may match. The follower has skipped its
// entries whose term is too high for the rejected index. The leader skips its own entries whose term is too
// high for the index in the follower's hint. So probing takes one round trip for each term, not for each
// entry (R16).
func (r *Raft) handleAppendReject(m eraftpb.Message, pr *Progress) {
	hint := min(m.RejectHint, r.RaftLog.LastIndex())
	if m.LogTerm > 0 {
		hint, _ = r.RaftLog.findConflictByTerm(hint, m.LogTerm, pr.Match)
	}
	if pr.maybeDecrease(m.Index, hint) {
		r.sendAppend(m.From)
	}
}

// bcastHeartbeat starts a heartbeat round: it sends a heartbeat to every follower.
func (r *Raft) bcastHeartbeat() { r.startRound(r.sendHeartbeat) }

func (r *Raft) startRound(sendHeartbeat func(to uint64)) {
	r.clock.heartbeatElapsed = 0
	r.reads.round++
	r.reads.roundStart = r.hold.now
	r.reads.context = r.heartbeatContext()
	for _, id := range r.peers {
		if id != r.id {
			sendHeartbeat(id)
		}
	}
	r.confirmReads()
}

func (r *Raft) sendHeartbeat(to uint64) { r.send(r.heartbeat(to)) }

// heartbeat returns a message with the current round, and with the commit index as far as the follower's log
// is known to match.
func (r *Raft) heartbeat(to uint64) eraftpb.Message {
	m := eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat, To: to}
	if pr := r.Prs[to]; pr != nil {
		m.Commit = min(pr.Match, r.announcedCommit())
		m.Context = r.reads.context
		m.Index = r.hold.cancelled
	}
	return m
}

// handleHeartbeatResponse handles the message with which a follower answers a heartbeat.
func (r *Raft) handleHeartbeatResponse(m eraftpb.Message, pr *Progress) {
	r.recordHeartbeatResponse(m, pr)
	r.resend(m.From, pr)
	r.announceRemoval()
}

// recordHeartbeatResponse records the heartbeat round that a follower has acknowledged.
func (r *Raft) recordHeartbeatResponse(m eraftpb.Message, pr *Progress) {
	pr.RecentActive = true
	pr.Committed = max(pr.Committed, m.Commit)
	pr.Stall = stallOf(&m)
	if pr.acknowledgeRound(m.Context, r.reads.round) {
		r.recordHold(&m, pr)
		r.confirmReads()
	}
	pr.loading = false
}

// resend sends an append to a follower that lags, because earlier ones may have been lost.
//
// An unanswered probe may also be still on its way, because heartbeats can overtake appends. So it is
// repeated without its entries. Otherwise each heartbeat would add another copy of them to a link that is
// already slow.
func (r *Raft) resend(to uint64, pr *Progress) {
	unanswered := pr.probing
	pr.probing = false
	switch {
	case pr.State == ProgressReplicate && pr.inflight.full():
		if !r.sendEmptyAppend(to, pr) {
			pr.becomeProbe()
			r.sendAppend(to)
		}
	case pr.State == ProgressProbe && unanswered:
		if !r.sendEmptyAppend(to, pr) {
			r.sendAppend(to)
		}
	case pr.Match < r.RaftLog.LastIndex() || pr.State == ProgressProbe:
		r.sendAppend(to)
	}
}

// sendEmptyAppend sends an append without entries, which the follower rejects if it lacks an entry before
// pr.Next. It returns false, and sends nothing, if the leader's log no longer has the term of the last of
// these entries.
func (r *Raft) sendEmptyAppend(to uint64, pr *Progress) bool {
	prevTerm, err := r.RaftLog.Term(pr.Next - 1)
	if err != nil {
		return false
	}
	r.sendEntries(to, pr.Next-1, prevTerm, nil)
	pr.sent(0, 0)
	return true
}
