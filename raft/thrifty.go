package raft

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/eraftpb"
)

// A commit needs only a quorum. So a leader may send a proposal at once to just enough followers, and defer
// it for the others, which later get many entries in one append. This is known as thrifty replication. To the
// protocol it is only a slower network, so no rule of safety changes.
//
// A follower gets its deferred entries when they reach maxDeferredBytes, and with any other append: when it
// answers a heartbeat, after an ordinary proposal, or for a transfer. So if a follower of the
// quorum fails, a commit waits at most for the next heartbeat. An owner that cannot wait so long calls
// SendDeferred.

// maxDeferredBytes limits the deferred entries of a follower. A larger append would save little more.
const maxDeferredBytes = 64 << 10

// ProposeDeferring is Propose, but does not send the entry to the named followers yet. It ignores those for
// which KeepsUp is false. It saves messages only with Config.LazyCommit, because otherwise each commit sends
// an append to all followers.
func (rn *RawNode) ProposeDeferring(data []byte, followers []uint64) error {
	r := rn.Raft
	if r.State != StateLeader {
		return rn.Propose(data)
	}
	last, ent := r.RaftLog.LastIndex(), eraftpb.Entry{Data: data}
	if err := r.appendProposal([]*eraftpb.Entry{&ent}); err != nil {
		return err
	}
	for _, id := range r.peers {
		if id == r.id {
			continue
		}
		pr := r.Prs[id]
		deferred := pr.deferredBytes + entrySize(&ent)
		if slices.Contains(followers, id) && pr.keepsUp(last) && deferred < maxDeferredBytes {
			pr.deferredBytes = deferred
		} else {
			r.sendAppend(id)
		}
	}
	return nil
}

// SendDeferred sends all followers the entries that ProposeDeferring has deferred.
func (rn *RawNode) SendDeferred() {
	r := rn.Raft
	for _, id := range r.peers {
		if r.State == StateLeader && r.Prs[id].deferredBytes > 0 {
			r.sendAppend(id)
		}
	}
}

// HasDeferred reports whether a follower still lacks entries that ProposeDeferring has deferred.
func (rn *RawNode) HasDeferred() bool {
	r := rn.Raft
	lacksDeferred := func(id uint64) bool { return r.Prs[id].deferredBytes > 0 }
	return r.State == StateLeader && slices.ContainsFunc(r.peers, lacksDeferred)
}

// KeepsUp reports whether this leader could send a new entry to a follower at once. That is false while the
// follower is probed, receives a snapshot or older entries, has a full inflight window, or reports a stall.
func (rn *RawNode) KeepsUp(follower uint64) bool {
	r := rn.Raft
	pr := r.Prs[follower]
	return r.State == StateLeader && pr != nil && pr.keepsUp(r.RaftLog.LastIndex())
}

func (pr *Progress) keepsUp(lastIndex uint64) bool {
	lacksOnlyDeferred := pr.Next > lastIndex || pr.deferredBytes > 0
	return pr.State == ProgressReplicate && !pr.paused() && pr.Stall == StallNone && lacksOnlyDeferred
}
