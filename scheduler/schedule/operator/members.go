package operator

import (
	"cmp"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// members are a region's peers with their roles, by peer id. Each step results in a new list; a list itself
// is immutable.
type members []member

type member struct {
	id, store uint64
	role      metapb.PeerRole
}

func membersOf(r *cluster.Region) members {
	m := make(members, 0, len(r.Meta.Peers))
	for _, p := range r.Meta.Peers {
		m = append(m, member{p.Id, p.StoreId, p.Role})
	}
	return m.sorted()
}

func (m members) sorted() members {
	slices.SortFunc(m, func(a, b member) int { return cmp.Compare(a.id, b.id) })
	return m
}

func (m members) with(p *metapb.Peer, role metapb.PeerRole) members {
	return append(m.without(p), member{p.Id, p.StoreId, role}).sorted()
}

func (m members) without(p *metapb.Peer) members {
	return slices.DeleteFunc(slices.Clone(m), func(x member) bool { return x.id == p.Id })
}

// left returns the members after the end of a joint configuration.
func (m members) left() members {
	m = slices.Clone(m)
	for i := range m {
		switch m[i].role {
		case metapb.PeerRole_IncomingVoter:
			m[i].role = metapb.PeerRole_Voter
		case metapb.PeerRole_DemotingVoter:
			m[i].role = metapb.PeerRole_Learner
		}
	}
	return m
}

// Influence is the change of a store that the operators in flight will cause.
type Influence struct {
	Regions, Leaders           int
	RegionWeight, LeaderWeight int64
	// Arriving counts peers that will be added; the store receives a snapshot for each.
	Arriving int
	// Cost is the change of cluster.Tally's Cost.
	Cost int64
}

// Influences are by store.
type Influences map[uint64]*Influence

// add adds the steps that remain of an operator. Of several transfers, only the last one counts, because each
// takes the leadership from the present leader.
func (on Influences) add(r *cluster.Region, steps []Step) {
	transfers := func(s Step) bool {
		_, ok := s.(TransferLeader)
		return ok
	}
	for i, s := range steps {
		isPassing := transfers(s) && slices.ContainsFunc(steps[i+1:], transfers)
		if !isPassing && !s.Done(r) {
			s.influence(r, on)
		}
	}
}

func (on Influences) of(store uint64) *Influence {
	i := on[store]
	if i == nil {
		i = new(Influence)
		on[store] = i
	}
	return i
}

// Of returns the influence on a store.
func (on Influences) Of(store uint64) Influence {
	if i := on[store]; i != nil {
		return *i
	}
	return Influence{}
}
