package check

import (
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// chosenEntry is an entry that some store has applied, so it is committed forever.
type chosenEntry struct {
	term, hash uint64
	// by is the term in which it was committed, or a later one. store is the first store that applied it.
	by, store uint64
}

// stateSum is a fingerprint of a region's data at an index.
type stateSum struct{ sum, store uint64 }

// toApply checks the entries that a peer passes to the apply worker: they must follow the previous ones and
// be durable on this store.
func (c *Checker) toApply(st *store, t *apply.Work) {
	rec := c.region(t.RegionID)
	if t.Install != nil {
		rec.torn[st.id] = t.Install.At.Index
		if p := c.peer(st, rec, t.PeerID); p != nil {
			if p.installs = t.Install.At.Index; t.Install.KeepsLog {
				rec.lowered[st.id] = max(rec.lowered[st.id], p.given)
			}
		}
	}
	if len(t.Entries) == 0 {
		return
	}
	p := c.peer(st, rec, t.PeerID)
	if p == nil {
		return
	}
	for i := range t.Entries {
		e := identify(&t.Entries[i])
		if e.index != p.given+1 {
			c.fail("store %d: region %d peer %d is to apply index %d after index %d", st.id, rec.id, p.id, e.index, p.given)
			return
		}
		p.given = e.index
		p.awaiting = append(p.awaiting, e)
	}
	last := &t.Entries[len(t.Entries)-1]
	if !st.holds(rec.id, last.Index, last.Term) {
		c.fail("store %d: region %d peer %d is to apply index %d of term %d, which is not durable in its log", st.id, rec.id,
			p.id, last.Index, last.Term)
	}
	if p.view != nil && p.view.IsLeader {
		c.claim(st, rec, p, last.Index, p.term)
	} else {
		rec.committed = max(rec.committed, last.Index)
	}
}

// Applied checks what a store has applied in a round. data returns a fingerprint of a region's data, which
// does not depend on the order of the writes; it may be nil.
func (c *Checker) Applied(id uint64, round *apply.Effects, data func(region uint64) (sum uint64, ok bool)) {
	st := c.stores[id]
	if st == nil {
		return
	}
	for i := range round.Mail {
		if f, ok := round.Mail[i].Mail.(apply.InstallFailed); ok {
			c.reloads(st, f)
			continue
		}
		if r, ok := round.Mail[i].Mail.(apply.Renewed); ok && !r.Refused {
			c.renewed(st, r)
			continue
		}
		m, ok := round.Mail[i].Mail.(apply.Applied)
		if !ok || c.failed {
			continue
		}
		rec := c.region(m.RegionID)
		p := c.peer(st, rec, m.PeerID)
		if p == nil {
			continue
		}
		if m.Results.Installed {
			c.installed(st, rec, p, m.Results.Applied)
		} else {
			c.applied(st, rec, p, m.Results.Applied)
		}
		if data != nil {
			if sum, ok := data(rec.id); ok {
				c.State(id, rec.id, p.applied, sum)
			}
		}
	}
}

// reloads is called when a peer starts again at its applied index. A peer that lacks data has not applied all
// entries that it passed to the apply worker. If the snapshot was to replace damaged data, and ends before
// the applied index, that index was lowered before the installation (lowerAppliedIndex in package apply).
func (c *Checker) reloads(st *store, f apply.InstallFailed) {
	if p := c.peer(st, c.region(f.RegionID), f.PeerID); p != nil {
		p.applied = min(p.applied, p.installs)
		p.given, p.awaiting = p.applied, nil
	}
}

// renewed checks a snapshot that has replaced a region's data but not its log. The peer applies the entries
// after it again.
func (c *Checker) renewed(st *store, r apply.Renewed) {
	rec := c.region(r.RegionID)
	p := c.peer(st, rec, r.PeerID)
	if p == nil {
		return
	}
	if !rec.applied(r.At) || r.At.Index < p.log.base.Index {
		c.fail("store %d: region %d peer %d has the data of a snapshot that ends at index %d of term %d, and its log does not continue it",
			st.id, rec.id, p.id, r.At.Index, r.At.Term)
	}
	p.applied, p.given, p.awaiting, p.damaged = r.At.Index, r.At.Index, nil, false
	delete(rec.lowered, st.id)
}

func (c *Checker) applied(st *store, rec *regionRecord, p *peer, to logstore.EntryID) {
	if to.Index < p.applied || to.Index > p.given {
		c.fail("store %d: region %d peer %d has applied up to index %d; it was to apply (%d, %d]", st.id, rec.id, p.id,
			to.Index, p.applied, p.given)
		return
	}
	for p.applied < to.Index {
		e := p.awaiting[0]
		p.awaiting = p.awaiting[1:]
		p.applied = e.index
		c.choose(st, rec, p.term, e)
	}
	if chosen := rec.chosen.at(to.Index); chosen != nil && chosen.term != to.Term {
		c.fail("store %d: region %d peer %d notes term %d for applied index %d, an entry of term %d", st.id, rec.id, p.id,
			to.Term, to.Index, chosen.term)
	}
}

// choose records an entry that was applied by the given term. No store may apply another entry at its index.
func (c *Checker) choose(st *store, rec *regionRecord, by uint64, e entry) {
	room := rec.chosen.room(e.index)
	switch {
	case room.store == 0:
		*room = chosenEntry{e.term, e.hash, by, st.id}
	case room.term != e.term || room.hash != e.hash:
		c.fail("region %d: stores %d and %d apply different entries at index %d, of terms %d and %d", rec.id, room.store,
			st.id, e.index, room.term, e.term)
	}
}

// applied reports whether some store has applied the entry. It returns true for a region's initial entry,
// which no store applies.
func (r *regionRecord) applied(at logstore.EntryID) bool {
	if at == (logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}) {
		return true
	}
	chosen := r.chosen.at(at.Index)
	return chosen != nil && chosen.store != 0 && chosen.term == at.Term
}

// installed checks a snapshot that has replaced a region's data.
func (c *Checker) installed(st *store, rec *regionRecord, p *peer, at logstore.EntryID) {
	// A peer with damaged data may install a snapshot of its applied index, even if its latest view does not
	// show the damage.
	renewed := p.damaged && at.Index == p.applied
	if at.Index <= p.applied && !renewed {
		c.fail("store %d: region %d peer %d installs a snapshot of index %d, and has applied index %d (R12)", st.id, rec.id,
			p.id, at.Index, p.applied)
	}
	if !rec.applied(at) {
		c.fail("store %d: region %d peer %d installs a snapshot that ends at index %d of term %d, which was never applied",
			st.id, rec.id, p.id, at.Index, at.Term)
	}
	p.applied, p.given, p.awaiting, p.damaged = at.Index, at.Index, nil, false
	p.log = peerLog{base: at}
}

// granted checks a read that a leader allows. R8, R10: the leader must have applied an entry of its own term,
// or it may lack writes that were acknowledged before its term.
func (c *Checker) granted(st *store, g *machine.ReadGrant) {
	rec := c.region(g.Region.Id)
	if p := st.peers[rec.id]; p != nil && !rec.caughtUp(p, g.Term) {
		c.fail("store %d: region %d peer %d grants a read in term %d, and has applied index %d, of an earlier term (R8, R10)",
			st.id, rec.id, p.id, g.Term, p.applied)
	}
}

// caughtUp reports whether a peer has applied an entry of the term. Every region begins with an entry of
// InitTerm, which no store applies.
func (r *regionRecord) caughtUp(p *peer, term uint64) bool {
	chosen := r.chosen.at(p.applied)
	return term == logstore.InitTerm || chosen != nil && chosen.term >= term
}

// State checks the fingerprint of a store's data of a region at an applied index. It must be equal on all
// stores.
func (c *Checker) State(id, region, index, sum uint64) {
	rec := c.region(region)
	if index < max(rec.torn[id], rec.lowered[id]) {
		return
	}
	delete(rec.torn, id)
	room := rec.sums.room(index)
	switch {
	case room.store == 0:
		*room = stateSum{sum, id}
	case room.sum != sum:
		c.fail("region %d: stores %d and %d hold different data at applied index %d", region, room.store, id, index)
	}
}
