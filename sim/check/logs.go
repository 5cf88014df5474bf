package check

import (
	"github.com/cespare/xxhash/v2"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// peerLog has the terms of the entries that a peer has passed to the log writer, or has sent as a leader.
type peerLog struct {
	base  logstore.EntryID // the last deleted entry
	terms []uint64
}

func (l *peerLog) last() uint64 { return l.base.Index + uint64(len(l.terms)) }

// term returns the term of the entry at an index, or 0 if it is unknown.
func (l *peerLog) term(index uint64) uint64 {
	switch {
	case index == l.base.Index:
		return l.base.Term
	case index < l.base.Index || index > l.last():
		return 0
	}
	return l.terms[index-l.base.Index-1]
}

// put sets the term of an entry and removes all later ones.
func (l *peerLog) put(index, term uint64) { l.terms = append(l.terms[:index-l.base.Index-1], term) }

func (l *peerLog) compact(index uint64) {
	if index > l.base.Index && index <= l.last() {
		at := logstore.EntryID{Index: index, Term: l.term(index)}
		l.terms, l.base = l.terms[index-l.base.Index:], at
	}
}

// writtenEntry is an entry that some log has contained, with the term of its predecessor (0 if unknown).
type writtenEntry struct {
	term, before, hash uint64
	store              uint64
}

func identify(e *eraftpb.Entry) entry {
	return entry{e.Index, e.Term, xxhash.Sum64(e.Data) + uint64(e.EntryType)}
}

// wrote checks what a peer passes to the log writer.
func (c *Checker) wrote(st *store, t *machine.LogWrite) {
	rec := c.region(t.RegionID)
	p := c.peer(st, rec, t.PeerID)
	if p == nil {
		return
	}
	if t.Destroy {
		p.destroyed = true
		return
	}
	if t.Reset {
		p.log = peerLog{base: logstore.EntryID{Index: t.State.LastIndex}}
		if chosen := rec.chosen.at(t.State.LastIndex); chosen != nil {
			p.log.base.Term = chosen.term
		}
	}
	if len(t.Entries) == 0 && p.log.last() == 0 && t.State.GetLastIndex() == logstore.InitIndex { // split
		p.log = peerLog{base: logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}}
		p.given, p.applied = logstore.InitIndex, logstore.InitIndex
	}
	if len(t.Entries) > 0 {
		if first := t.Entries[0].Index; first <= p.given {
			c.fail("store %d: region %d peer %d overwrites index %d, and index %d is applied", st.id, rec.id, p.id, first,
				p.given)
			return
		}
	}
	for i := range t.Entries {
		c.wroteEntry(st, rec, p, &t.Entries[i])
	}
	if t.CompactTo > 0 {
		p.log.compact(t.CompactTo - 1)
	}
	if hs := t.State.GetHardState(); hs != nil {
		rec.committed = max(rec.committed, hs.Commit)
	}
}

// wroteEntry compares an entry with all entries that were ever written. If two logs have an entry with the
// same index and term, the entries must be equal, and so must their predecessors' terms. By induction the
// logs are equal up to this entry.
func (c *Checker) wroteEntry(st *store, rec *regionRecord, p *peer, e *eraftpb.Entry) {
	if e.Index <= p.log.base.Index || e.Index > p.log.last()+1 {
		c.fail("store %d: region %d peer %d writes index %d into a log of (%d, %d]", st.id, rec.id, p.id, e.Index,
			p.log.base.Index, p.log.last())
		return
	}
	c.agrees(st, rec, identify(e), p.log.term(e.Index-1))
	p.log.put(e.Index, e.Term)
	if e.EntryType != eraftpb.EntryType_EntryNormal {
		if p.change > p.applied && p.change < e.Index && p.term == e.Term && p.view != nil && p.view.IsLeader {
			c.fail("store %d: region %d peer %d, the leader of term %d, proposes a change of peers at %d while the one at %d is pending (R3)",
				st.id, rec.id, p.id, p.term, e.Index, p.change)
		}
		p.change = e.Index
	} else if p.change >= e.Index {
		p.change = 0 // it was overwritten
	}
}

// agrees records an entry and its predecessor's term, and compares them with other logs.
func (c *Checker) agrees(st *store, rec *regionRecord, e entry, before uint64) {
	room := rec.written.room(e.index)
	for i := range *room {
		w := &(*room)[i]
		if w.term != e.term {
			continue
		}
		if w.hash != e.hash {
			c.fail("region %d: stores %d and %d hold different entries at index %d of term %d", rec.id, w.store, st.id, e.index,
				e.term)
		}
		if before != 0 && w.before != 0 && before != w.before {
			c.fail("region %d: stores %d and %d hold the same entry at index %d of term %d, and before it entries of terms %d and %d",
				rec.id, w.store, st.id, e.index, e.term, w.before, before)
		}
		if w.before == 0 {
			w.before = before
		}
		return
	}
	*room = append(*room, writtenEntry{e.term, before, e.hash, st.id})
}

// sentAppend checks a leader's entries. They must contain, unchanged, what was committed before its term.
func (c *Checker) sentAppend(st *store, rec *regionRecord, p *peer, m *eraftpb.Message) {
	c.leads(st, rec, p, m.Term)
	c.complete(st, rec, m.Term, m.Index, m.LogTerm)
	before := m.LogTerm
	for i := range m.Entries {
		e := identify(m.Entries[i])
		c.agrees(st, rec, e, before)
		c.complete(st, rec, m.Term, e.index, e.term)
		before = e.term
		// A slow log can finish the leader's own write after its followers have committed the entry.
		if e.index == p.log.last()+1 && e.term == p.term {
			p.log.put(e.index, e.term)
		}
	}
	c.claim(st, rec, p, m.Commit, m.Term)
}

// complete compares an entry of a leader's log with the entry that was committed there before its term.
func (c *Checker) complete(st *store, rec *regionRecord, leads, index, term uint64) {
	if chosen := rec.chosen.at(index); chosen != nil && chosen.store != 0 && chosen.by < leads && chosen.term != term &&
		term != 0 {
		c.fail("store %d: region %d: the leader of term %d has an entry of term %d at index %d; store %d had applied one of term %d there in term %d",
			st.id, rec.id, leads, term, index, chosen.store, chosen.term, chosen.by)
	}
}

func (c *Checker) sentSnapshot(st *store, rec *regionRecord, m *eraftpb.Message) {
	meta := m.Snapshot.GetMetadata()
	if !rec.applied(logstore.EntryID{Index: meta.GetIndex(), Term: meta.GetTerm()}) {
		c.fail("store %d: region %d: a snapshot ends with an entry of term %d at index %d, which was never applied", st.id,
			rec.id, meta.GetTerm(), meta.GetIndex())
	}
}

// claim checks a commit index that a leader announces, which may be lower than the one it knows. R1: the
// first leader that announces an index must have an entry of its own term at this index or a later one, and a
// quorum must have that entry.
func (c *Checker) claim(st *store, rec *regionRecord, p *peer, commit, term uint64) {
	if commit <= rec.committed || term != p.term {
		return
	}
	if commit > p.log.last() {
		c.fail("store %d: region %d: the leader of term %d commits index %d, and its log ends at %d", st.id, rec.id, term,
			commit, p.log.last())
	}
	at := p.log.term(commit)
	own := commit
	for own <= p.log.last() && p.log.term(own) != term {
		own++
	}
	if at != 0 && p.region != nil && !c.quorum(st, rec, p, own, p.region) &&
		(p.former == nil || !c.quorum(st, rec, p, own, p.former)) {
		c.fail("store %d: region %d: the leader of term %d commits index %d, an entry of term %d, and no quorum of %v durably holds an entry of its own term there or further on (R1)",
			st.id, rec.id, term, commit, at, p.region.Peers)
	}
	rec.committed = commit
}

// quorum reports whether a majority of the region's voters durably has an entry of this leader. In a joint
// configuration both majorities are required.
func (c *Checker) quorum(st *store, rec *regionRecord, p *peer, index uint64, r *metapb.Region) bool {
	var voters, holders [2]int // before and after a joint change
	acked := rec.leaders[p.term].acked
	for _, q := range r.Peers {
		holds := acked[q.Id] >= index || q.Id == p.id && st.holds(rec.id, index, p.term)
		for side, without := range [2]metapb.PeerRole{metapb.PeerRole_IncomingVoter, metapb.PeerRole_DemotingVoter} {
			if q.Role == metapb.PeerRole_Learner || q.Role == without {
				continue
			}
			voters[side]++
			if holds {
				holders[side]++
			}
		}
	}
	return holders[0] > voters[0]/2 && holders[1] > voters[1]/2
}
