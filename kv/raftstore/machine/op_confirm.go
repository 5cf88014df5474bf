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
func (rp *repairer) requestComparison(p *peer) {
	c := &p.confirm
	isDue := func(after uint64) bool { return p.reaches(c.copiedAt + after) }
	if !c.requesting || !slices.ContainsFunc(requestTicks[:], isDue) {
		return
	}
	if rp.cfg.HashTicks > 0 || c.rebuilt {
		rp.tellLeader(p, storemsg.Healing{Step: storemsg.Copied, Rebuilt: c.rebuilt})
	}
}

// tellLeader sends a message to the region's leader, which may be this peer.
func (rp *repairer) tellLeader(p *peer, h storemsg.Healing) {
	switch lead := p.leader(); {
	case lead == nil:
	case p.isLeader():
		rp.handleAsLeader(p, p.id, h)
	default:
		rp.sendHealing(p, lead, h)
	}
}

// compareCopy starts the comparison that a copy has requested, unless one is in progress.
func (rp *repairer) compareCopy(p *peer, rebuilt bool) {
	cheap := p.size.Now().Bytes <= maxEagerBytes
	comparing := p.heal.collecting || p.check.Asked > p.check.LeaderIndex
	if (cheap || rebuilt) && !comparing && p.allAnswer(rp.round) {
		_ = rp.checkConsistency(p, func(error) {}) // if it is dropped, the copy repeats its request
	}
}

// allAnswer reports whether all other replicas were heard from within an election timeout.
func (p *peer) allAnswer(r *round) bool {
	return !slices.ContainsFunc(p.region.Peers, func(q *metapb.Peer) bool { return q.Id != p.id && !p.answers(r, q) })
}

// agrees handles a comparison in which this replica has the leader's hash. That settles no difference: this
// replica may be the leader now, or the leader may be a copy of it.
func (rp *repairer) agrees(p *peer) {
	p.heal.next, p.heal.pause = 0, 0
	rp.tellLeader(p, storemsg.Healing{Step: storemsg.Agrees, Index: p.check.Index, Hash: p.check.Hash})
}

// collectAgreement records that a replica has this leader's hash, and confirms all when it was the last one.
func (rp *repairer) collectAgreement(p *peer, from uint64, h storemsg.Healing) {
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
		rp.sendConfirmation(p, q)
	}
}

// sendConfirmation tells a replica, which may be this leader's, that the leader's last hash is right.
func (rp *repairer) sendConfirmation(p *peer, to *metapb.Peer) {
	h := storemsg.Healing{Step: storemsg.Confirmed, Index: p.check.Index, Hash: p.check.Hash}
	if to.Id == p.id {
		rp.takeConfirmation(p, h)
		return
	}
	rp.sendHealing(p, to, h)
}

// takeConfirmation clears the doubts about this replica, if it still has the data that was compared.
func (rp *repairer) takeConfirmation(p *peer, h storemsg.Healing) {
	if h.Index != p.check.Index || h.Hash != p.check.Hash || p.snap.installing {
		return
	}
	p.confirm.requesting = false
	rp.settle(p)
}

// settle records that the replica's last comparison leaves no doubts.
func (rp *repairer) settle(p *peer) {
	h := &p.heal
	p.confirm.confirmedAt = p.check.Index
	if p.check.Copied || h.differsAt > 0 {
		rp.applies.submit(p, apply.Work{Finding: &apply.Finding{Index: p.check.Index}})
	}
	if h.differsAt > p.check.Index || h.hasPermit {
		return
	}
	h.differsAt, h.next, h.pause = 0, 0, 0
	if h.reported {
		rp.reportHealing(p, consistency.Equal, nil)
	}
}
