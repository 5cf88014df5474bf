package machine

import (
	"cmp"

	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/raft"
)

// lazyApply delays the plain writes of followers. The machine collects these committed entries, and sends
// them to the apply machine together. The apply machine then writes one large batch in the order of the keys,
// which costs much less than many small ones, and writes only the last value of each key.
//
// The entries are sent when the first of them has waited for ApplyDelay, when they reach lazyBytes, and when
// all entries in memory exceed the memory budget.
//
// A peer's entries are sent at once
//
//   - when mayApplyLater no longer holds. For example, a read may wait for them, or the peer campaigns: a new
//     leader must apply everything before it serves reads. A change feed waits for the writes of its region.
//   - when the peer receives an entry that is not a plain write, because the new regions of a split wait
//     until the split is applied.
//   - when the peer has any other work for the apply machine (submit), so that the order of the log remains.
//     This includes all entries that are not plain writes.
//
// All these entries are in the log. After a crash the next start applies them.
type lazyApply struct {
	*round

	// peers have the delayed entries, whose size is bytes. since is the arrival of the first one.
	peers []*peer
	bytes int
	since Instant
}

// lazyBytes is the size of the delayed entries at which they are sent: about one batch of the apply machine.
const lazyBytes = 1 << 20

// mayApplyLater reports whether nothing waits for the peer's next writes.
func (l *lazyApply) mayApplyLater(p *peer) bool {
	follows := p.node.Raft.State == raft.StateFollower && len(p.proposals.pending) == 0
	return l.cfg.ApplyDelay > 0 && follows && !p.ending && !p.removed &&
		len(p.reads.batches) == 0 && p.merge.catchUp <= p.applied.Index && p.observer == 0 && !l.stopped
}

// applyLater delays a follower's committed entries if they may wait. Otherwise it returns false.
func (l *lazyApply) applyLater(p *peer, entries []eraftpb.Entry) bool {
	if !l.mayApplyLater(p) {
		return false
	}
	for i := range entries {
		if !apply.IsPlainWrite(&entries[i]) {
			return false
		}
	}
	l.delay(p, entries)
	return true
}

// delay adds committed plain writes to the delayed entries.
func (l *lazyApply) delay(p *peer, entries []eraftpb.Entry) {
	if len(l.peers) == 0 {
		l.since = l.now
	}
	if len(p.unapplied) == 0 {
		l.peers = append(l.peers, p)
	}
	p.unapplied = append(p.unapplied, entries...)
	for i := range entries {
		l.bytes += len(entries[i].Data)
	}
}

// submit sends a peer's work to the apply machine, after the peer's delayed entries. It fills in the
// region's ID, and the peer's unless the work is for an earlier peer.
func (l *lazyApply) submit(p *peer, task apply.Work) {
	l.applyNow(p)
	task.RegionID, task.PeerID = p.regionID, cmp.Or(task.PeerID, p.id)
	l.effects.Apply = append(l.effects.Apply, task)
}

// applyBefore sends a peer's delayed entries if some of the received entries may not wait.
func (l *lazyApply) applyBefore(p *peer, received []eraftpb.Entry) {
	if len(p.unapplied) == 0 {
		return
	}
	for i := range received {
		if !apply.IsPlainWrite(&received[i]) {
			l.applyNow(p)
			return
		}
	}
}

// applyNow sends a peer's delayed entries.
func (l *lazyApply) applyNow(p *peer) {
	if len(p.unapplied) > 0 {
		l.effects.Apply = append(l.effects.Apply, apply.Work{RegionID: p.regionID, PeerID: p.id, Entries: p.unapplied})
		p.unapplied = nil
	}
}

// applyDue sends the delayed entries if they are due. Otherwise it requests a call of the machine for them.
func (l *lazyApply) applyDue(overBudget bool) {
	if len(l.peers) == 0 {
		return
	}
	if due := l.since + l.cfg.ApplyDelay; l.now < due && l.bytes < lazyBytes && !overBudget {
		l.wakeAt(due)
		return
	}
	l.applyAll()
}

// applyAll sends all delayed entries.
func (l *lazyApply) applyAll() {
	for _, p := range l.peers {
		l.applyNow(p)
	}
	clear(l.peers)
	l.peers, l.bytes = l.peers[:0], 0
}
