package machine

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/consistency"
)

// A confirmation ends the doubts about a replica (apply.Doubts): that it is a copy, and that it differs.
//
// Counting equal hashes is not enough to find a wrong replica. Consider a leader with a wrong value, whose
// snapshot replaces a lost replica: the two would outvote the only right one. So a copy is no witness
// (consistency.Proven) until a comparison has confirmed it (S27).
//
// check    After each comparison (op_hash.go), a replica with the leader's hash reports this to the leader.
// confirm  When all replicas have done so, the leader confirms them. It also confirms the members of a proven
//          majority (op_heal.go). If a message is lost, the doubts remain until the next comparison.
// after    A confirmed replica clears its doubts, and reports that its difference is settled.
//
// A new copy asks its leader for a comparison, so that it need not wait for the regular one. The leader
// refuses for a large region: reading all replicas after each snapshot would slow down the repair of a lost
// store. The requests keep no region awake.

// confirmation is a peer's state for confirmations.
type confirmation struct {
	passive
	// agreeing are the peers that have reported the hash of this leader for the comparison at index.
	index    uint64
	agreeing []uint64
	// confirmedAt is the index of the last comparison that has confirmed this replica.
	confirmedAt uint64
	// requesting: this replica has been a copy since the tick copiedAt, and requests a comparison.
	requesting bool
	copiedAt   uint64
	// rebuilt: the copy has replaced data that differed. Other replicas may wait for the end of that difference.
	rebuilt bool
}

// maxEagerBytes is the size up to which a region is compared after each snapshot.
const maxEagerBytes = 16 << 20

// requestTicks are the times after a snapshot at which the copy requests a comparison.
var requestTicks = [...]uint64{1, 4, 16, 64, 256}

// noteCopy records that a snapshot has replaced the replica's data.
func (p *peer) noteCopy(rebuilt bool) {
	p.confirm = confirmation{requesting: true, copiedAt: p.ticks, rebuilt: rebuilt}
}

// requestComparison runs at each tick.
func (m *RaftMachine) requestComparison(p *peer) {
	c := &p.confirm
	isDue := func(after uint64) bool { return p.reaches(c.copiedAt + after) }
	if !c.requesting || !slices.ContainsFunc(requestTicks[:], isDue) {
		return
	}
	if m.cfg.HashTicks > 0 || c.rebuilt {
		m.tellLeader(p, storemsg.Healing{Step: storemsg.Copied, Rebuilt: c.rebuilt})
	}
}

// tellLeader sends a message to the region's leader, which may be this peer.
func (m *RaftMachine) tellLeader(p *peer, h storemsg.Healing) {
	switch lead := p.leader(); {
	case lead == nil:
	case p.isLeader():
		m.handleAsLeader(p, p.id, h)
	default:
		m.sendHealing(p, lead, h)
	}
}

// compareCopy starts the comparison that a copy has requested, unless one is in progress.
func (m *RaftMachine) compareCopy(p *peer, rebuilt bool) {
	cheap := p.size.now().bytes <= maxEagerBytes
	comparing := p.heal.collecting || p.check.Asked > p.check.LeaderIndex
	if (cheap || rebuilt) && !comparing && m.allAnswer(p) {
		_ = m.checkConsistency(p, func(error) {}) // if it is dropped, the copy repeats its request
	}
}

// allAnswer reports whether all other replicas were heard from within an election timeout.
func (m *RaftMachine) allAnswer(p *peer) bool {
	return !slices.ContainsFunc(p.region.Peers, func(q *metapb.Peer) bool { return q.Id != p.id && !m.answers(p, q) })
}

// agrees handles a comparison in which this replica has the leader's hash. That settles no difference: this
// replica may be the leader now, or the leader may be a copy of it.
func (m *RaftMachine) agrees(p *peer) {
	p.heal.next, p.heal.pause = 0, 0
	m.tellLeader(p, storemsg.Healing{Step: storemsg.Agrees, Index: p.check.Index, Hash: p.check.Hash})
}

// collectAgreement records that a replica has this leader's hash, and confirms all when it was the last one.
func (m *RaftMachine) collectAgreement(p *peer, from uint64, h storemsg.Healing) {
	c := &p.confirm
	if h.Index != p.check.Index || h.Hash != p.check.Hash {
		return
	}
	if c.index != h.Index {
		c.index, c.agreeing = h.Index, nil
	}
	if slices.Contains(c.agreeing, from) {
		return
	}
	c.agreeing = append(c.agreeing, from)
	if slices.ContainsFunc(p.region.Peers, func(q *metapb.Peer) bool { return !slices.Contains(c.agreeing, q.Id) }) {
		return
	}
	for _, q := range p.region.Peers {
		m.sendConfirmation(p, q)
	}
}

// sendConfirmation tells a replica, which may be this leader's, that the leader's last hash is right.
func (m *RaftMachine) sendConfirmation(p *peer, to *metapb.Peer) {
	h := storemsg.Healing{Step: storemsg.Confirmed, Index: p.check.Index, Hash: p.check.Hash}
	if to.Id == p.id {
		m.takeConfirmation(p, h)
		return
	}
	m.sendHealing(p, to, h)
}

// takeConfirmation clears the doubts about this replica, if it still has the data that was compared.
func (m *RaftMachine) takeConfirmation(p *peer, h storemsg.Healing) {
	if h.Index != p.check.Index || h.Hash != p.check.Hash || p.snap.installing {
		return
	}
	p.confirm.requesting = false
	m.settle(p)
}

// settle records that the replica's last comparison leaves no doubts.
func (m *RaftMachine) settle(p *peer) {
	h := &p.heal
	p.confirm.confirmedAt = p.check.Index
	if p.check.Copied || h.differsAt > 0 {
		m.toApply(p, apply.Work{RegionID: p.regionID, PeerID: p.id, Finding: &apply.Finding{Index: p.check.Index}})
	}
	if h.differsAt > p.check.Index || h.hasPermit {
		return
	}
	h.differsAt, h.next, h.pause = 0, 0, 0
	if h.reported {
		m.reportHealing(p, consistency.Equal, nil)
	}
}
