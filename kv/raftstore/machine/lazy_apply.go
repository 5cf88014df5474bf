package machine

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/raft"
)

// lazyApply delays the plain writes of followers, and the writes that a leader has answered early
// (early_answer.go). The machine collects these committed entries, and sends them to the apply machine
// together. The apply machine then writes one large batch in the order of the keys, which costs much less
// than many small ones, and writes only the last value of each key.
//
// The entries are sent when the first of them has waited for ApplyDelay, when they reach lazyBytes, and when
// all entries in memory exceed the memory budget.
//
// In many regions, such a batch has only one or two entries of each. So on a thrifty store (thrifty.go) the
// regions take turns: a batch is sent four times as often, and has only the regions whose turn it is. Each
// region then collects entries for about three times ApplyDelay, and these share one applied index. With rare
// ticks (rare_ticks.go), it collects them for four times as long.
//
// A peer's entries are sent at once
//
//   - when mayApplyLater no longer holds. For example, a read may wait for them, or the peer campaigns: a new
//     leader must apply everything before it serves reads. A change feed waits for the writes of its region.
//   - when the peer receives an entry that is not a plain write, because the new regions of a split wait
//     until the split is applied.
//   - when the peer has any other work for the apply machine (toApply), so that the order of the log remains.
//     This includes all entries that are not plain writes.
//
// All these entries are in the log. After a crash the next start applies them.
type lazyApply struct {
	// turns has the peers with delayed entries, by their region IDs. next is the turn that is sent next.
	turns [lazyTurns]lazyTurn
	next  int
	// peers and bytes are the sums over all turns.
	peers, bytes int
	// since is the arrival of the first entry, or the time of the last batch if that is later.
	since Instant
}

type lazyTurn struct {
	peers []*peer
	bytes int
}

const (
	// lazyBytes is the size of the delayed entries at which they are sent: about one batch of the apply machine.
	lazyBytes = 1 << 20
	// lazyTurns is a prime, because the IDs of regions often have equal distances.
	lazyTurns = 13
	// turnsPerDelay is the number of turns that a thrifty store sends in each ApplyDelay.
	turnsPerDelay = 4
)

// mayApplyLater reports whether nothing waits for the peer's next writes.
func (m *RaftMachine) mayApplyLater(p *peer) bool {
	follows := p.node.Raft.State == raft.StateFollower && len(p.proposals.pending) == 0
	return m.cfg.ApplyDelay > 0 && (follows || p.isLeader()) && !p.ending && !p.removed &&
		len(p.reads.batches) == 0 && p.merge.catchUp <= p.applied.Index && p.observer == 0 && !m.stopped
}

// applyLater delays a follower's committed entries if they may wait. Otherwise it returns false.
func (m *RaftMachine) applyLater(p *peer, entries []eraftpb.Entry) bool {
	if p.isLeader() || !m.mayApplyLater(p) {
		return false
	}
	for i := range entries {
		if !apply.IsPlainWrite(&entries[i]) {
			return false
		}
	}
	m.delay(p, entries)
	return true
}

// delay adds committed plain writes to the delayed entries.
func (m *RaftMachine) delay(p *peer, entries []eraftpb.Entry) {
	l := &m.lazy
	if l.peers == 0 {
		l.since = m.now
	}
	turn := &l.turns[p.regionID%lazyTurns]
	if len(p.unapplied) == 0 {
		turn.peers = append(turn.peers, p)
		l.peers++
	}
	p.unapplied = append(p.unapplied, entries...)
	for i := range entries {
		turn.bytes += len(entries[i].Data)
		l.bytes += len(entries[i].Data)
	}
}

// toApply sends a peer's work to the apply machine, after the peer's delayed entries.
func (m *RaftMachine) toApply(p *peer, task apply.Work) {
	m.applyNow(p)
	m.effects.Apply = append(m.effects.Apply, task)
}

// applyBefore sends a peer's delayed entries if some of the received entries may not wait.
func (m *RaftMachine) applyBefore(p *peer, received []eraftpb.Entry) {
	if len(p.unapplied) == 0 {
		return
	}
	for i := range received {
		if !apply.IsPlainWrite(&received[i]) {
			m.applyNow(p)
			return
		}
	}
}

// applyNow sends a peer's delayed entries.
func (m *RaftMachine) applyNow(p *peer) {
	if len(p.unapplied) > 0 {
		m.effects.Apply = append(m.effects.Apply, apply.Work{RegionID: p.regionID, PeerID: p.id, Entries: p.unapplied})
		p.unapplied = nil
	}
}

// applyDue sends the delayed entries that are due, and requests a call of the machine for the others.
func (m *RaftMachine) applyDue() {
	l := &m.lazy
	interval, limit, send := m.cfg.ApplyDelay, lazyBytes, m.applyAll
	if m.isThrifty() {
		factor := int(m.timeoutsPerTick())
		interval, limit, send = Instant(factor)*interval/turnsPerDelay, factor*limit, m.applyTurn
	}
	for l.peers > 0 {
		if due := l.since + interval; m.now < due && l.bytes < limit && !m.overBudget() {
			m.wakeAt(due)
			return
		}
		send()
		l.since = m.now
	}
}

// applyTurn sends the delayed entries of the next turn.
func (m *RaftMachine) applyTurn() {
	l := &m.lazy
	turn := &l.turns[l.next]
	for _, p := range turn.peers {
		m.applyNow(p)
	}
	l.peers -= len(turn.peers)
	l.bytes -= turn.bytes
	clear(turn.peers)
	*turn = lazyTurn{peers: turn.peers[:0]}
	l.next = (l.next + 1) % lazyTurns
}

func (m *RaftMachine) applyAll() {
	for range lazyTurns {
		m.applyTurn()
	}
}

// wakeAt requests a call of the machine at an Instant.
func (m *RaftMachine) wakeAt(t Instant) {
	if m.effects.Wake == 0 || t < m.effects.Wake {
		m.effects.Wake = t
	}
}
