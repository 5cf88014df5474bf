// Package check (internal) checks the invariants of a cluster after every event, and reports the first
// violation in one sentence. It does not depend on the simulator: it receives what stores decide, send, apply
// and have on their disks, and compares.
//
//	leaders.go  one leader for each region and term; one vote for each peer and term; terms never decrease,
//	            even after crashes
//	logs.go     logs that agree at an index and term agree before it; what is committed is on a quorum, is of
//	            the leader's own term, and is in every later leader's log; a membership change waits for the
//	            one before
//	applied.go  at an index of a region every store applies the same entry and then has the same data; no
//	            entry is skipped
//	promises.go a vote or an acknowledgement leaves a store only after its content is durable there
//	leases.go   while a lease is valid there is no leader of a later term
//	shapes.go   an epoch identifies one range and membership of a region; epochs never decrease; a store's
//	            regions are disjoint
//	ranges.go   a key belongs to one region at each version, and no leader answers by a lease for keys that
//	            belong to a newer region
//
// Each check examines only what has changed. Most checks concern one region, so the state is grouped by
// region: the part on which all stores must agree (regionRecord), and what each store's peer has shown since
// the store's start (peer).
package check

import (
	"fmt"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// Disk is the durable state of a store's raft log.
type Disk interface {
	// Term returns the term of the entry at index, or 0 if there is none.
	Term(region, index uint64) uint64
	// State returns the region's raft state, or nil if there is none.
	State(region uint64) *raft_serverpb.RaftLocalState
}

// Found is the state of one region on a starting store.
type Found struct {
	Region             *metapb.Region
	PeerID             uint64
	State              *raft_serverpb.RaftLocalState
	Applied, Truncated logstore.EntryID
	// Entries are the entries after Truncated.
	Entries []eraftpb.Entry
}

// Checker checks one cluster.
type Checker struct {
	report  func(string)
	failed  bool
	stores  map[uint64]*store
	order   []*store
	regions map[uint64]*regionRecord
	// ranges are all ranges that regions have ever had, by version.
	ranges map[uint64][]*metapb.Region
	// reshaped are the peers whose regions changed in the current round.
	reshaped []*peer
	// Elections counts the terms with a leader, Changes the epochs of all regions.
	Elections, Changes int
}

// store is a store since its last start.
type store struct {
	id    uint64
	disk  Disk
	clock func() machine.Instant
	peers map[uint64]*peer
}

// peer is a region's peer on one store since the store's last start.
type peer struct {
	id   uint64
	view *machine.RegionView
	// region is the latest region that the peer has shown, or nil while it has no data. former is the one before
	// it.
	region, former *metapb.Region
	// term is the latest term that the peer has shown.
	term uint64
	log  peerLog
	// given is the last index that was passed to the apply worker, and applied the last applied one. awaiting
	// are the entries in between.
	given, applied uint64
	awaiting       []entry
	// installs is the index of the last snapshot that was passed to the apply worker.
	installs uint64
	// change is the index of the last membership change in the log.
	change uint64
	// destroyed is set while the peer's log is being deleted.
	destroyed bool
	// damaged is set from the time when the peer shows damaged data until a snapshot has replaced the data.
	damaged bool
}

// entry identifies a log entry without its data.
type entry struct{ index, term, hash uint64 }

// regionRecord is the part of a region's state on which all stores must agree.
type regionRecord struct {
	id      uint64
	leaders map[uint64]*leadership // by term
	votes   map[ballot]uint64
	// promised is, by store, the highest term in which one of its peers has voted or acknowledged. It also binds
	// the store's next peer.
	promised map[uint64]uint64
	// written are all entries that any log has ever contained, by index. Few indexes have entries of different
	// terms.
	written indexed[[]writtenEntry]
	chosen  indexed[chosenEntry]
	sums    indexed[stateSum]
	// torn is, by store, the last index of a snapshot whose data may be in the engine without its applied index.
	// A crash between the two causes this. Until the store has applied this index again, its data does not match
	// any index.
	torn map[uint64]uint64
	// lowered is, by store, the last index that damaged data may contain while a snapshot is about to replace
	// it. The applied index is lowered first (lowerAppliedIndex in package apply).
	lowered map[uint64]uint64
	// committed is the highest commit index that any peer has shown.
	committed uint64
	shapes    map[epoch]*metapb.Region
}

// New returns a checker that reports only the first violation.
func New(report func(string)) *Checker {
	return &Checker{
		report: report, stores: make(map[uint64]*store), regions: make(map[uint64]*regionRecord),
		ranges: make(map[uint64][]*metapb.Region),
	}
}

func (c *Checker) fail(format string, args ...any) {
	if !c.failed {
		c.failed = true
		c.report(fmt.Sprintf(format, args...))
	}
}

// Started records the start of a store. clock is the store's clock.
func (c *Checker) Started(id uint64, disk Disk, clock func() machine.Instant, found []Found) {
	st := c.stores[id]
	if st == nil {
		st = &store{id: id}
		c.stores[id], c.order = st, append(c.order, st)
	}
	st.disk, st.clock, st.peers = disk, clock, make(map[uint64]*peer)
	for i := range found {
		c.found(st, &found[i])
	}
	c.lookAround(st)
}

func (c *Checker) found(st *store, f *Found) {
	rec := c.region(f.Region.Id)
	p := &peer{id: f.PeerID, given: f.Applied.Index, applied: f.Applied.Index}
	st.peers[rec.id] = p
	p.log = peerLog{base: f.Truncated}
	for i := range f.Entries {
		e := &f.Entries[i]
		c.wroteEntry(st, rec, p, e)
	}
	term := f.State.GetHardState().GetTerm()
	if term < rec.promised[st.id] {
		c.fail("store %d: region %d peer %d starts in term %d, and the store has promised something in term %d", st.id,
			rec.id, p.id, term, rec.promised[st.id])
	}
	if chosen := rec.chosen.at(f.Applied.Index); chosen != nil && chosen.term != f.Applied.Term {
		c.fail("store %d: region %d starts with an entry of term %d applied at %d; store %d applied one of term %d",
			st.id, rec.id, f.Applied.Term, f.Applied.Index, chosen.store, chosen.term)
	}
	// The store may have died after it applied a batch and before it reported this.
	for i := range f.Entries {
		if e := identify(&f.Entries[i]); e.index <= f.Applied.Index {
			c.choose(st, rec, term, e)
		}
	}
	c.takeShape(st, rec, p, f.Region)
}

// Killed records the end of a store's process.
func (c *Checker) Killed(id uint64) {
	if st := c.stores[id]; st != nil {
		st.peers = make(map[uint64]*peer)
	}
}

// Decided checks a round of a store's machine before it is performed.
func (c *Checker) Decided(id uint64, round *machine.Effects) {
	st := c.stores[id]
	if c.failed || st == nil {
		return
	}
	for _, v := range round.Views {
		c.viewed(st, v)
	}
	c.lookAround(st)
	for i := range round.Write {
		c.wrote(st, &round.Write[i])
	}
	for i := range round.Apply {
		c.toApply(st, &round.Apply[i])
	}
	for i := range round.Reply {
		if r := &round.Reply[i]; r.Grant != nil && r.Err == nil {
			c.granted(st, &r.Read)
		}
	}
}

// Sent checks a message when it leaves the store.
func (c *Checker) Sent(id uint64, env *raft_serverpb.RaftMessage) {
	st := c.stores[id]
	if c.failed || st == nil || env.IsTombstone || env.Message == nil {
		return
	}
	rec, m := c.region(env.RegionId), env.Message
	p := c.peer(st, rec, env.FromPeer.GetId())
	if p == nil {
		return
	}
	switch m.MsgType {
	case eraftpb.MessageType_MsgAppend:
		c.sentAppend(st, rec, p, m)
	case eraftpb.MessageType_MsgHeartbeat:
		c.leads(st, rec, p, m.Term)
		c.claim(st, rec, p, m.Commit, m.Term)
	case eraftpb.MessageType_MsgSnapshot:
		c.leads(st, rec, p, m.Term)
		c.sentSnapshot(st, rec, m)
	case eraftpb.MessageType_MsgTimeoutNow:
		c.leads(st, rec, p, m.Term)
	case eraftpb.MessageType_MsgAppendResponse:
		c.acknowledged(st, rec, p, m)
	case eraftpb.MessageType_MsgRequestVote:
		c.voted(st, rec, p, m.Term, p.id)
	case eraftpb.MessageType_MsgRequestVoteResponse:
		if !m.Reject {
			c.voted(st, rec, p, m.Term, m.To)
		}
	}
}

func (c *Checker) viewed(st *store, v *machine.RegionView) {
	rec := c.region(v.Region.Id)
	p := c.peer(st, rec, v.PeerID)
	if p == nil {
		return
	}
	if v.Gone {
		// A peer that is loaded from disk again has lost what was not durable. This can include a term in which it
		// has neither voted nor acknowledged.
		p.view, p.region, p.term = nil, nil, min(p.term, rec.promised[st.id])
		return
	}
	c.showsTerm(st, rec, p, v.Term)
	c.takeShape(st, rec, p, v.Region)
	before := p.view
	led := before != nil && before.IsLeader && before.Term == v.Term
	p.view, p.damaged = v, p.damaged || v.Damaged
	c.stands(st, rec, p, v)
	if !v.IsLeader {
		rec.committed = max(rec.committed, v.Log.Committed)
		return
	}
	c.leads(st, rec, p, v.Term)
	if led {
		c.claim(st, rec, p, v.Log.Committed, v.Term)
	} else {
		rec.committed = max(rec.committed, v.Log.Committed) // known from the time when it was a follower
	}
	c.leased(st, rec, p, v)
	if !goesOn(before, v, st.clock()) {
		c.begins(st, v)
	}
}

func (c *Checker) region(id uint64) *regionRecord {
	rec := c.regions[id]
	if rec == nil {
		rec = &regionRecord{
			id: id, leaders: make(map[uint64]*leadership), votes: make(map[ballot]uint64), promised: make(map[uint64]uint64),
			torn: make(map[uint64]uint64), lowered: make(map[uint64]uint64), shapes: make(map[epoch]*metapb.Region),
		}
		c.regions[id] = rec
	}
	return rec
}

// peer returns the peer with this ID, or nil if a newer one has replaced it: messages of the old peer may
// still be in flight.
func (c *Checker) peer(st *store, rec *regionRecord, id uint64) *peer {
	p := st.peers[rec.id]
	if p == nil || p.id < id {
		p = &peer{id: id}
		st.peers[rec.id] = p
	}
	if p.id > id {
		return nil
	}
	return p
}

// indexed is a list by log index that may start at any index.
type indexed[T any] struct {
	base uint64
	list []T
}

// at returns the element at an index, or nil if it is not in the list.
func (x *indexed[T]) at(i uint64) *T {
	if i < x.base || i-x.base >= uint64(len(x.list)) {
		return nil
	}
	return &x.list[i-x.base]
}

// room returns the element at an index, and extends the list if necessary.
func (x *indexed[T]) room(i uint64) *T {
	switch {
	case len(x.list) == 0:
		x.base = i
	case i < x.base:
		x.list = append(make([]T, x.base-i, uint64(len(x.list))+x.base-i), x.list...)
		x.base = i
	}
	for i-x.base >= uint64(len(x.list)) {
		var none T
		x.list = append(x.list, none)
	}
	return &x.list[i-x.base]
}
