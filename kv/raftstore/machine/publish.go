package machine

import "github.com/pingcap/kvproto/pkg/metapb"

// publication limits how often a peer publishes a view in which only the log's indexes have changed: at most
// once in a tick.
type publication struct {
	// tick is the peer's tick at which its view was last published.
	tick uint64
	// postponed is true if the view may lack newer indexes, which the next tick publishes.
	postponed bool
}

// publish updates the peer's view for readers. Changes that decide requests are published at once, the
// indexes of the log once in a tick. A peer that skips ticks publishes them only if its applied index has
// changed, because stale reads depend on that index.
func (p *peer) publish(r *round, leases *pairLeases) {
	old := p.view
	v := RegionView{
		Region: p.region, PeerID: p.id, Leader: p.leader(), Term: p.term(), IsLeader: p.isLeader() && !p.removed,
		Initialized: p.initialized() && !p.snap.installing, LeaseEnd: p.leaseEnd(), Siblings: p.siblings,
		Asleep:  p.hibernation.asleep,
		Damaged: p.damage.reason != "", ChangesRange: p.changesRange(),
		Electing: p.electing(), Successor: p.successor(),
	}
	v.Ready = v.IsLeader && p.applied.Term == v.Term
	leases.showExtension(p, &v)
	decides := old.Region != v.Region || old.PeerID != v.PeerID || !samePeer(old.Leader, v.Leader) || old.Term != v.Term ||
		old.IsLeader != v.IsLeader || old.Initialized != v.Initialized || old.Ready != v.Ready ||
		old.LeaseEnd != v.LeaseEnd || old.extension != v.extension || old.ChangesRange != v.ChangesRange ||
		old.Asleep != v.Asleep || old.Damaged != v.Damaged || old.Electing != v.Electing ||
		old.Successor != v.Successor
	mayWait := p.ticks == p.published.tick || p.slow.toSkip > 0 && old.Log.Applied == p.applied.Index
	p.published.postponed = !decides && mayWait
	if p.published.postponed {
		return
	}
	if v.Log = p.logStatus(); decides || old.Log != v.Log {
		p.published.tick = p.ticks
		shown := v // most calls return earlier, and then need no allocation
		p.view = &shown
		r.effects.Views = append(r.effects.Views, p.view)
	}
}

// withdraw publishes that the peer no longer exists.
func (p *peer) withdraw(r *round) {
	p.view = &RegionView{Region: p.region, PeerID: p.id, Term: p.term(), Gone: true}
	r.effects.Views = append(r.effects.Views, p.view)
}

func samePeer(a, b *metapb.Peer) bool {
	return a.GetId() == b.GetId() && a.GetStoreId() == b.GetStoreId()
}
