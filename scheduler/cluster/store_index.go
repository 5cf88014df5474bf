package cluster

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// Role is a region's role on a store.
type Role uint8

// The roles by which regions on a store can be found. A region may have several roles on a store.
const (
	// Leads: the store's peer is the leader. Follows: it votes and is not the leader. Learns: it is a learner.
	Leads Role = iota
	Follows
	Learns
	// Pending: the store's peer has not caught up.
	Pending
	// ReadHot: the store's peer is the leader and has much read traffic. WriteHot: the peer has much write
	// traffic.
	ReadHot
	WriteHot
	// Costly: the region's Cost is hot.
	Costly
)

// hotAfter is the lowest heat at which the index counts a region as hot.
const hotAfter = 2

// storeIndex finds regions by store and role. The regions of each pair are in an array, in no particular
// order, and each region knows its index in the array. So adding, removing and random selection cost the same
// for ten regions as for a million.
type storeIndex map[placeKey]*regionList

type placeKey struct {
	store uint64
	role  Role
}

type regionList struct{ entries []*entry }

// slot is one position of a region: the list, and the index in it.
type slot struct {
	place *regionList
	index int32
}

// move indexes a region by the stores and roles of its latest report; old is the previous report, or nil.
func (ps storeIndex) move(e *entry, old *Region) {
	r := e.Value.region
	if old != nil && old.Meta == r.Meta && old.Leader == r.Leader && len(old.Pending) == 0 && len(r.Pending) == 0 &&
		old.Cost.Hot() == r.Cost.Hot() && (old.Flow.ReadHeat >= hotAfter) == (r.Flow.ReadHeat >= hotAfter) &&
		(old.Flow.WriteHeat >= hotAfter) == (r.Flow.WriteHeat >= hotAfter) {
		return
	}
	ps.clear(e)
	for _, peer := range r.Meta.Peers {
		leads := r.Leader != nil && r.Leader.Id == peer.Id
		switch {
		case leads:
			ps.stand(e, peer.StoreId, Leads)
		case peer.Role == metapb.PeerRole_Learner:
			ps.stand(e, peer.StoreId, Learns)
		default:
			ps.stand(e, peer.StoreId, Follows)
		}
		if r.IsPending(peer.Id) {
			ps.stand(e, peer.StoreId, Pending)
		}
		if r.Cost.Hot() {
			ps.stand(e, peer.StoreId, Costly)
		}
		if leads && r.Flow.ReadHeat >= hotAfter {
			ps.stand(e, peer.StoreId, ReadHot)
		}
		if r.Flow.WriteHeat >= hotAfter {
			ps.stand(e, peer.StoreId, WriteHot)
		}
	}
	e.Value.at = slices.Clip(e.Value.at)
}

func (ps storeIndex) stand(e *entry, store uint64, role Role) {
	key := placeKey{store, role}
	p := ps[key]
	if p == nil {
		p = new(regionList)
		ps[key] = p
	}
	e.Value.at = append(e.Value.at, slot{p, int32(len(p.entries))})
	p.entries = append(p.entries, e)
}

// clear removes a region from all its lists; the last region of each list takes its index.
func (ps storeIndex) clear(e *entry) {
	for _, s := range e.Value.at {
		list := s.place.entries
		last := len(list) - 1
		moved := list[last]
		list[s.index] = moved
		for i := range moved.Value.at {
			if moved.Value.at[i].place == s.place {
				moved.Value.at[i].index = s.index
			}
		}
		list[last] = nil
		s.place.entries = list[:last]
	}
	e.Value.at = e.Value.at[:0]
}

// CountOn returns the number of regions with a role on a store.
func (p *Cluster) CountOn(store uint64, role Role) int {
	if at := p.storeIndex[placeKey{store, role}]; at != nil {
		return len(at.entries)
	}
	return 0
}

// RegionOn returns the i-th of the CountOn regions with a role on a store. The order has no meaning and
// changes with every report; use it for random selection.
func (p *Cluster) RegionOn(store uint64, role Role, i int) *Region {
	return p.storeIndex[placeKey{store, role}].entries[i].Value.region
}

// RegionsOn returns the regions with any of the roles on a store, in no particular order.
func (p *Cluster) RegionsOn(store uint64, roles ...Role) []*Region {
	var list []*Region
	for _, role := range roles {
		for i := range p.CountOn(store, role) {
			list = append(list, p.RegionOn(store, role, i))
		}
	}
	return list
}
