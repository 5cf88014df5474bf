package view

import (
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// Mebibyte is the unit of sizes in answers and metrics.
const Mebibyte = 1 << 20

const (
	// largestSize and largestKeys are the default limits above which stores split a region.
	largestSize = 384 * Mebibyte
	largestKeys = 3_840_000
	// emptySize is the maximum size of a region that counts as empty.
	emptySize = Mebibyte
	// reportBy is the time in which every leader reports its regions to a new term.
	reportBy = 2 * time.Minute
)

// Requirements is the information that the checks of regions need.
type Requirements struct {
	Config schedule.Config
	Rules  *placement.Set
	// stores are all stores by id; at is the time at which they were read.
	stores map[uint64]*cluster.Store
	at     time.Time
	// reported is true if every leader has had the time to report its regions to this term.
	reported bool
}

// Requirements returns the information for the checks.
func (v View) Requirements() (q *Requirements) {
	at := v.Now()
	v.Read(func(m *machine.Term) {
		q = &Requirements{
			Config: m.Schedule.Config(), Rules: m.Schedule.Rules(), stores: make(map[uint64]*cluster.Store), at: at.Now,
			reported: m.Lasted(at) > reportBy,
		}
		for _, s := range m.Cluster.Stores() {
			q.stores[s.ID()] = s
		}
	})
	return q
}

func (q *Requirements) store(id uint64) *cluster.Store { return q.stores[id] }

// alive reports whether a store reports, so that its replicas count.
func (q *Requirements) alive(id uint64) bool {
	s := q.stores[id]
	return s != nil && !s.Silent(q.at)
}

// available reports whether a region can have a leader.
func (q *Requirements) available(r *cluster.Region) bool {
	_, voters := r.LostQuorum(q.alive)
	return voters == 0
}

// leaderless reports whether no living store is known to lead a region.
func (q *Requirements) leaderless(r *cluster.Region) bool {
	if r.Leader == nil {
		return q.reported
	}
	return !q.alive(r.LeaderStore())
}

// underReplicated reports whether a region has fewer living replicas with all data than the rules require.
func (q *Requirements) underReplicated(r *cluster.Region) bool {
	living := 0
	for _, p := range r.Meta.Peers {
		if q.alive(p.StoreId) && !r.LacksData(p, q.at) && r.DownSeconds(p.Id) == 0 {
			living++
		}
	}
	return living < q.replicas(r)
}

// RegionChecks contains the checks by name; each reports whether a region has the problem.
var RegionChecks = map[string]func(q *Requirements, r *cluster.Region) bool{
	"unavailable": func(q *Requirements, r *cluster.Region) bool { return !q.available(r) },
	"under-replicated": func(q *Requirements, r *cluster.Region) bool {
		return q.available(r) && q.underReplicated(r)
	},
	"miss-peer":    func(q *Requirements, r *cluster.Region) bool { return len(r.Meta.Peers) < q.replicas(r) },
	"extra-peer":   func(q *Requirements, r *cluster.Region) bool { return len(r.Meta.Peers) > q.replicas(r) },
	"pending-peer": func(_ *Requirements, r *cluster.Region) bool { return len(r.Pending) > 0 },
	"down-peer":    func(_ *Requirements, r *cluster.Region) bool { return len(r.Down) > 0 },
	"learner-peer": func(_ *Requirements, r *cluster.Region) bool { return r.Voters() < len(r.Meta.Peers) },
	"offline-peer": func(q *Requirements, r *cluster.Region) bool {
		return slices.ContainsFunc(r.Meta.Peers, func(p *metapb.Peer) bool {
			s := q.stores[p.StoreId]
			return s != nil && s.Meta.State == metapb.StoreState_Offline
		})
	},
	"empty-region": func(_ *Requirements, r *cluster.Region) bool { return IsEmpty(r) },
	"oversized-region": func(q *Requirements, r *cluster.Region) bool {
		size, keys := uint64(largestSize), uint64(largestKeys)
		if s := q.stores[r.Leader.GetStoreId()]; s != nil && s.Self.RegionMaxSize > 0 {
			size, keys = s.Self.RegionMaxSize, s.Self.RegionMaxKeys
		}
		return r.Load.Size >= size || r.Load.Keys >= keys
	},
	"undersized-region": func(q *Requirements, r *cluster.Region) bool {
		size, keys := q.Config.Small()
		return r.Load.Size <= size && r.Load.Keys <= keys
	},
}

// IsEmpty reports whether a region contains almost nothing.
func IsEmpty(r *cluster.Region) bool { return r.Load.Size <= emptySize }

// replicas returns the number of peers that the rules require.
func (q *Requirements) replicas(r *cluster.Region) int {
	n := 0
	for _, rule := range q.Rules.For(r.Meta.StartKey) {
		n += rule.Count
	}
	return n
}
