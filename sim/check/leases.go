package check

import "github.com/shoal-kv/shoal/kv/raftstore/machine"

// With a lease, a leader may answer reads without asking a quorum. There must be no other leader while the
// lease is valid, because it could have acknowledged writes that the first one does not have. A lease begins
// when a view shows it, and ends by its store's clock. So two leases overlap if and only if one of them, or
// the other leadership, begins while the first lease is valid.

// leased checks the lease in a leader's view.
func (c *Checker) leased(st *store, rec *regionRecord, p *peer, v *machine.RegionView) {
	if v.Ready && !rec.caughtUp(p, v.Term) {
		c.fail("store %d: region %d peer %d is ready to lead term %d, and has applied index %d, of an earlier term", st.id,
			rec.id, p.id, v.Term, p.applied)
	}
	if !v.HasLease(st.clock()) {
		return
	}
	for _, other := range c.order {
		p := other.peers[rec.id]
		if other != st && p != nil && p.view != nil && p.view.IsLeader && p.view.Term > v.Term {
			c.fail("region %d: store %d takes a lease in term %d while store %d leads in term %d", rec.id, st.id, v.Term,
				other.id, p.view.Term)
		}
	}
}

// outlasts checks, when a leader's term begins, that no leader of an earlier term still has a valid lease.
func (c *Checker) outlasts(st *store, rec *regionRecord, term uint64) {
	for _, other := range c.order {
		p := other.peers[rec.id]
		if other != st && p != nil && p.view != nil && p.view.Term < term && p.view.HasLease(other.clock()) {
			c.fail("region %d: store %d begins to lead in term %d while the lease of store %d, of term %d, runs on for %d ns",
				rec.id, st.id, term, other.id, p.view.Term, p.view.LeaseLeft(other.clock()))
		}
	}
}
