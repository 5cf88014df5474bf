package raft

import (
	"errors"

	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/raft/confchange"
)

// A follower receives a snapshot if it lacks entries that the leader's log no longer has. The leader sends it
// no entries until the outcome is reported (ReportSnapshot), or the follower acknowledges the snapshot. The
// snapshot replaces the follower's log, unless the log already has its entries. The next Ready returns the
// snapshot, and no entry is applied before it is installed.
//
// A follower whose applied state is damaged, but whose log is correct, requests a snapshot (RequestSnapshot).
// The request does not affect the log: the follower still appends entries, acknowledges them and votes, and
// it counts for every majority. So the snapshot must not replace the log, which has grown by the time the
// snapshot arrives. If the log continues the snapshot, the follower's owner
//
//  1. replaces the state machine with the snapshot, but keeps log, term and vote;
//  2. starts a new node on the same log, with Config.Applied at the snapshot's index.
//
// The new node returns the entries after the snapshot again. For the node this is a normal restart, so it
// keeps all its promises. Until then, the owner must keep the log from the requested index on.
//
// The log continues the snapshot only if the storage durably has the snapshot's index with the snapshot's
// term. The commit index does not prove that: the write that replaces an older entry there may be pending.
//
// If the snapshot reaches the end of the log, the log has nothing to keep. Then the node itself replaces its
// log with the snapshot, as if it had lacked the entries.

// IsEmptySnap reports whether a snapshot is empty.
func IsEmptySnap(snap *eraftpb.Snapshot) bool {
	return snapshotIndex(snap) == 0
}

func snapshotIndex(snap *eraftpb.Snapshot) uint64 {
	return snap.GetMetadata().GetIndex()
}

// sendSnapshot sends the newest snapshot to a follower that was active recently, and reports whether it has
// sent one.
func (r *Raft) sendSnapshot(to uint64, pr *Progress) bool {
	if !pr.RecentActive {
		return false
	}
	snap, err := r.newestSnapshot()
	if snap == nil {
		pr.loading = errors.Is(err, ErrSnapshotTemporarilyUnavailable)
		return false
	}
	r.send(eraftpb.Message{MsgType: eraftpb.MessageType_MsgSnapshot, To: to, Snapshot: snap})
	pr.becomeSnapshot(snapshotIndex(snap))
	return true
}

// newestSnapshot returns the newest snapshot, or nil if none is available now.
func (r *Raft) newestSnapshot() (*eraftpb.Snapshot, error) {
	if snap := r.RaftLog.pendingSnapshot; snap != nil {
		return snap, nil
	}
	stored, err := r.RaftLog.storage.Snapshot()
	if err != nil || IsEmptySnap(&stored) {
		return nil, err
	}
	return &stored, nil
}

// handleSnapshotStatus handles the report on a snapshot. Whether it has arrived or not, the leader probes the
// follower after its next answer.
func (r *Raft) handleSnapshotStatus(m eraftpb.Message, pr *Progress) {
	pr.Wanted = 0 // if the snapshot was too old, the follower repeats its request
	if pr.State != ProgressSnapshot {
		return
	}
	if m.Reject {
		pr.PendingSnapshot = 0
	}
	pr.becomeProbe()
	pr.probing = true
}

// handleSnapshot handles a snapshot, and acknowledges the log up to the commit index.
func (r *Raft) handleSnapshot(m eraftpb.Message) {
	if m.Snapshot != nil {
		r.restore(m.Snapshot)
		r.requestedSnapshot = 0 // if it was too old, the next request names a later index
	}
	committed := r.RaftLog.committed
	r.send(eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppendResponse, To: m.From, Index: committed,
		Commit: committed,
	})
}

// restore replaces the log with a snapshot that is ahead of it. R12: a snapshot that is late, repeated, or
// taken of the same log must not undo anything. If the snapshot's members do not include this node, not even
// as a learner, it belongs to another configuration.
func (r *Raft) restore(snap *eraftpb.Snapshot) {
	l := r.RaftLog
	index := snapshotIndex(snap)
	renewal := r.requestedSnapshot > 0 && index >= max(r.requestedSnapshot, l.LastIndex())
	if index <= l.committed && !renewal {
		return
	}
	conf, err := confchange.Restore(snap.Metadata.ConfState)
	if err != nil || !conf.Contains(r.id) {
		return
	}
	if l.matchTerm(index, snap.Metadata.Term) && !renewal {
		l.commitTo(index)
		return
	}
	l.restore(snap)
	r.setConf(conf)
}

// requestSnapshot requests a snapshot that replaces the applied state, and reports whether it has sent the
// request. This requires a leader and a committed entry. The minimum index of the snapshot remains the same
// until a snapshot arrives. Otherwise every snapshot would be too old when it is ready, as long as the group
// accepts writes.
func (r *Raft) requestSnapshot() bool {
	l := r.RaftLog
	if r.State != StateFollower || r.Lead == None || l.pendingSnapshot != nil || l.committed == 0 {
		return false
	}
	if r.requestedSnapshot == 0 {
		r.requestedSnapshot = l.committed
	}
	r.send(eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppendResponse, To: r.Lead, Index: l.committed, Commit: l.committed,
		RequestSnapshot: r.requestedSnapshot,
	})
	return true
}

// handleSnapshotRequest handles a request for a snapshot, which also acknowledges the follower's log.
func (r *Raft) handleSnapshotRequest(m eraftpb.Message, pr *Progress) {
	if pr.maybeUpdate(m.Index) {
		r.advanceCommit()
	}
	if pr.Wanted == 0 { // otherwise a snapshot is on its way
		pr.requested = m.RequestSnapshot
		r.sendRequested(m.From, pr)
	}
}

// sendRequested sends the snapshot that a follower has requested, unless another one is on its way or the
// newest one is too old. The leader tries again when there is a new snapshot, and at the follower's next
// request. It continues to send entries.
func (r *Raft) sendRequested(to uint64, pr *Progress) {
	if pr.requested == 0 || pr.State == ProgressSnapshot {
		return
	}
	snap, _ := r.newestSnapshot() // an error means that there is none now
	if snap == nil || snapshotIndex(snap) < pr.requested {
		return
	}
	pr.Wanted, pr.requested = pr.requested, 0
	r.send(eraftpb.Message{MsgType: eraftpb.MessageType_MsgSnapshot, To: to, Snapshot: snap})
}
