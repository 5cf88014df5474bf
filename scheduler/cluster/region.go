package cluster

import (
	"fmt"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/region"
)

// Region is the known state of one region. It is immutable: each heartbeat creates a new one.
type Region struct {
	Meta *metapb.Region
	// Leader and Term are from the last heartbeat. They are nil and 0 for a region that is known only from
	// durable data.
	Leader *metapb.Peer
	Term   uint64
	// Down are peers that the leader has not heard from for some time. Pending are peers that have not caught
	// up.
	Down    []DownPeer
	Pending []*metapb.Peer
	Load    Load
	// Flow and Cost are computed from successive reports.
	Flow Flow
	Cost Cost
	// Reported is the time of the last heartbeat on the monotonic clock, or zero.
	Reported time.Time
	// probingUntil is nil unless the pending peers have appeared with a new leader (probing.go).
	probingUntil *time.Time
}

// DownPeer is a peer that its leader has not heard from for Seconds.
type DownPeer struct {
	Peer    *metapb.Peer
	Seconds uint64
}

// ID returns the region's id.
func (r *Region) ID() uint64 { return r.Meta.Id }

// OnStore returns the region's peer on a store, or nil.
func (r *Region) OnStore(store uint64) *metapb.Peer {
	return region.FindPeerOn(r.Meta, store)
}

// Peer returns the region's peer with this id, or nil.
func (r *Region) Peer(id uint64) *metapb.Peer {
	return region.FindPeer(r.Meta, id)
}

// LeaderStore returns the store of the leader; 0 if it is unknown.
func (r *Region) LeaderStore() uint64 { return r.Leader.GetStoreId() }

// IsPending reports whether a peer has not caught up.
func (r *Region) IsPending(id uint64) bool {
	for _, peer := range r.Pending {
		if peer.Id == id {
			return true
		}
	}
	return false
}

// DownSeconds returns the time for which the leader has not heard from a peer; 0 if the peer answers.
func (r *Region) DownSeconds(id uint64) uint64 {
	for _, d := range r.Down {
		if d.Peer.GetId() == id {
			return max(1, d.Seconds)
		}
	}
	return 0
}

// Covers reports whether this region's range contains the whole range of another one.
func (r *Region) Covers(other *Region) bool {
	return region.ContainsRange(r.Meta, other.Meta.StartKey, other.Meta.EndKey)
}

// Voters returns the number of voters; in a joint configuration, of those in either configuration.
func (r *Region) Voters() int {
	n := 0
	for _, peer := range r.Meta.Peers {
		if peer.Role != metapb.PeerRole_Learner {
			n++
		}
	}
	return n
}

// InJoint reports whether the region has a joint configuration.
func (r *Region) InJoint() bool {
	return region.IsJoint(r.Meta)
}

// Weight returns the region's weight for comparing stores: its size in MiB, but at least 1, so that empty
// regions count too.
func (r *Region) Weight() int64 { return int64(max(1, (r.Load.Size+mebibyte-1)/mebibyte)) }

const mebibyte = 1 << 20

// StaleError means that a region's report is older than its known state.
type StaleError struct{ Reported, Known *Region }

// Error describes both states.
func (e *StaleError) Error() string {
	return fmt.Sprintf("region is stale: region %d {%v} term %d, known: region %d {%v} term %d",
		e.Reported.ID(), e.Reported.Meta.RegionEpoch, e.Reported.Term, e.Known.ID(), e.Known.Meta.RegionEpoch, e.Known.Term)
}

// Change describes the effects of a report, apart from the region's load.
type Change struct {
	// Meta is true if the region's meta is new, or has another epoch or other peers. It must then be saved.
	Meta bool
	// Leader is true if another peer leads.
	Leader bool
	// New is true if the region was unknown and not recently displaced.
	New bool
	// Overlapped are the regions that the new one displaces.
	Overlapped []*Region
}

// CheckRegion compares a reported region with the known ones, without changing them. It returns a *StaleError
// if the report is older than the known region of the same id in version, conf version or raft term, or older
// than an overlapping region in version (P3). The term detects a deposed leader that still sends heartbeats.
func (p *Cluster) CheckRegion(r *Region) (Change, error) {
	var change Change
	epoch := r.Meta.GetRegionEpoch()
	known := p.Region(r.ID())
	if known == nil {
		// The leader may have been partitioned away: its old state must not fill the hole that the region has left
		// (P3, P4).
		last := p.displaced[r.ID()]
		if last != nil && r.behind(last) {
			return Change{}, &StaleError{Reported: r, Known: last}
		}
		change.Meta, change.Leader, change.New = true, r.Leader != nil, last == nil
	} else {
		if r.behind(known) {
			return Change{}, &StaleError{Reported: r, Known: known}
		}
		change.Meta = !region.SameEpoch(epoch, known.Meta.GetRegionEpoch()) || !samePeers(r.Meta.Peers, known.Meta.Peers)
		change.Leader = r.Leader.GetId() != known.Leader.GetId()
	}
	if known != nil && sameRange(r.Meta, known.Meta) {
		return change, nil
	}
	for e := range p.regions.Overlapping(r.Meta.StartKey, r.Meta.EndKey) {
		other := e.Value.region
		if other.ID() == r.ID() {
			continue
		}
		if epoch.GetVersion() < other.Meta.GetRegionEpoch().GetVersion() {
			return Change{}, &StaleError{Reported: r, Known: other}
		}
		change.Overlapped = append(change.Overlapped, other)
	}
	return change, nil
}

// behind reports whether another state of the same region is newer in version, conf version or raft term.
func (r *Region) behind(known *Region) bool {
	return region.IsEpochStale(r.Meta.GetRegionEpoch(), known.Meta.GetRegionEpoch()) || r.Term > 0 && r.Term < known.Term
}

// PutRegion stores a region that CheckRegion has accepted; change is CheckRegion's result. The Cluster then
// owns the region. PutRegion computes the region's traffic, and shares equal parts with the previous state.
func (p *Cluster) PutRegion(r *Region, change Change) {
	p.routes.Lock()
	defer p.routes.Unlock()
	for _, other := range change.Overlapped {
		p.dropRegion(other)
		p.displace(other)
		if !r.Covers(other) {
			p.vacate(other)
		}
	}
	delete(p.displaced, r.ID())
	old := p.Region(r.ID())
	if old != nil {
		if !r.Covers(old) {
			p.vacate(old)
		}
		r.Flow = old.Flow.after(r.Load)
		if !change.Meta && sameRange(old.Meta, r.Meta) {
			r.Meta = old.Meta
		}
	} else {
		r.Flow = Flow{}.after(r.Load)
	}
	r.Cost = p.costOf(r, old, change)
	if leader := r.Peer(r.Leader.GetId()); leader != nil && r.Leader != nil && leader.StoreId == r.Leader.StoreId {
		r.Leader = leader
	}
	if r.Leader != nil && (old == nil || old.Leader == nil) {
		p.reportedRegions++
	} else if r.Leader == nil && old != nil && old.Leader != nil {
		p.reportedRegions--
	}
	p.replace(old, r)
}

// replace counts and indexes a region instead of its previous state, which may be nil. The caller holds the
// lock of routes.
func (p *Cluster) replace(old, r *Region) {
	if old != nil {
		p.count(old, -1)
	}
	p.count(r, +1)
	e := p.regions.Put(r.Meta)
	e.Value.region = r
	p.storeIndex.move(e, old)
}

// Forget removes a region until it reports again; it returns false if the region is unknown. CheckRegion
// still rejects reports that are older than the removed state.
func (p *Cluster) Forget(id uint64) bool {
	p.routes.Lock()
	defer p.routes.Unlock()
	r := p.Region(id)
	if r == nil {
		return false
	}
	p.dropRegion(r)
	p.displace(r)
	return true
}

func (p *Cluster) dropRegion(r *Region) {
	p.storeIndex.clear(p.regions.Get(r.ID()))
	p.regions.Remove(r.ID())
	p.count(r, -1)
	if r.Leader != nil {
		p.reportedRegions--
	}
}

func (p *Cluster) count(r *Region, sign int) {
	size := r.Load.Size * uint64(sign) // wraps around on purpose, so that the addition subtracts
	weight := int64(sign) * r.Weight()
	for _, peer := range r.Meta.Peers {
		t := p.tallies[peer.StoreId]
		if t == nil {
			t = new(Tally)
			p.tallies[peer.StoreId] = t
		}
		t.Regions += sign
		t.RegionSize += size
		t.RegionWeight += weight
		t.Cost += int64(sign) * r.CostOn(peer.StoreId)
		t.Write.add(r.Flow.Write, sign)
		if peer.Role == metapb.PeerRole_Learner {
			t.Learners += sign
		}
		if r.Leader != nil && peer.Id == r.Leader.Id {
			t.Leaders += sign
			t.LeaderSize += size
			t.LeaderWeight += weight
			t.Read.add(r.Flow.Read, sign)
			t.LeaderWrite.add(r.Flow.Write, sign)
		}
	}
	for _, peer := range r.Pending {
		if t := p.tallies[peer.StoreId]; t != nil {
			t.Pending += sign
		}
	}
}

func samePeers(a, b []*metapb.Peer) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		if a[i].Id != b[i].Id || a[i].StoreId != b[i].StoreId || a[i].Role != b[i].Role {
			return false
		}
	}
	return true
}
