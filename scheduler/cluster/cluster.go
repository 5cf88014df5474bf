// Package cluster (internal) is the scheduler's view of the cluster: its stores, its regions, and the places
// and leaders of their peers.
//
// The view starts with durable data (cluster, stores, region metas), and heartbeats keep it up to date. For
// each region heartbeat, CheckRegion determines whether it is new or stale and which regions it replaces.
// PutRegion then stores it, computes its traffic, and indexes it by its stores and roles (store_index.go).
// scheduler/schedule makes its decisions only from this view and the time.
//
// A Cluster is a deterministic machine without clock, I/O or goroutine. It belongs to one term of the
// scheduler's leader. Its caller serializes changes, makes data durable before PutStore and SetCluster where
// necessary, and allows reads between changes. The values inside (Region, Store and the metapb messages) are
// immutable: they are replaced, never changed, and readers may keep them.
package cluster

import (
	"maps"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Tally is the totals of one store.
type Tally struct {
	Regions, Leaders       int
	RegionSize, LeaderSize uint64 // bytes, estimated by the leaders
	// Learners is the number of learners, Pending the number of peers that have not caught up.
	Learners, Pending int
	// RegionWeight and LeaderWeight are sums of Region.Weight.
	RegionWeight, LeaderWeight int64
	// Read is the read traffic of the leaders on the store. Write is the write traffic of all its peers,
	// LeaderWrite that of its leaders.
	Read, Write, LeaderWrite Sum
	// Cost is the sum of Region.CostOn.
	Cost int64
}

// Cluster is the scheduler's view of the cluster.
type Cluster struct {
	cluster *metapb.Cluster // nil until bootstrapped
	stores  map[uint64]*Store
	sorted  []*Store // sorted by id
	regions *region.Index[filed]
	// displaced maps ids to the last state of regions whose whole range now belongs to other regions. Most of
	// them were merged. The few others were only covered by regions split off them, and report again.
	// displacedIDs lists them, the oldest first.
	displaced    map[uint64]*Region
	displacedIDs []uint64
	// vacated lists, the oldest first, states of regions that gave up keys which no other region had reported
	// then.
	vacated    []*Region
	tallies    map[uint64]*Tally
	storeIndex storeIndex
	// reportedRegions is the number of regions that have reported in this term.
	reportedRegions int
	// downAfter is the time of silence after which a store counts as down.
	downAfter time.Duration
	// routes is held during each change of the data that clients look up (routes.go).
	routes Locker
}

// New returns an empty view of a cluster that is not bootstrapped.
func New() *Cluster {
	return &Cluster{
		stores:     make(map[uint64]*Store),
		regions:    region.NewIndex[filed](),
		displaced:  make(map[uint64]*Region),
		tallies:    make(map[uint64]*Tally),
		storeIndex: make(storeIndex),
		downAfter:  DownAfter,
		routes:     unshared{},
	}
}

// Meta returns the cluster's meta; nil until the cluster is bootstrapped.
func (p *Cluster) Meta() *metapb.Cluster { return p.cluster }

// SetCluster sets the cluster's meta, which makes the cluster bootstrapped.
func (p *Cluster) SetCluster(c *metapb.Cluster) {
	p.routes.Lock()
	defer p.routes.Unlock()
	p.cluster = c
}

// Tally returns a store's totals, from the last heartbeat of each region.
func (p *Cluster) Tally(store uint64) Tally {
	if t := p.tallies[store]; t != nil {
		return *t
	}
	return Tally{}
}

// Store returns a store; nil if the id is unknown.
func (p *Cluster) Store(id uint64) *Store { return p.stores[id] }

// Stores returns all stores by id, including tombstones. The caller must not change the list. After a change
// of a store there is a new list.
func (p *Cluster) Stores() []*Store { return p.sorted }

func (p *Cluster) setStore(s *Store) {
	p.routes.Lock()
	defer p.routes.Unlock()
	s.downAfter = p.downAfter
	p.stores[s.Meta.Id] = s
	p.sortStores()
}

func (p *Cluster) sortStores() {
	p.sorted = make([]*Store, 0, len(p.stores))
	for _, id := range slices.Sorted(maps.Keys(p.stores)) {
		p.sorted = append(p.sorted, p.stores[id])
	}
}

// PutStore adds or updates a store's meta, and keeps what its heartbeats have reported. known is the current
// time of the monotonic clock.
func (p *Cluster) PutStore(meta *metapb.Store, known time.Time) {
	next := Store{Meta: meta, Known: known, Tuning: DefaultTuning()}
	if old := p.stores[meta.Id]; old != nil {
		next = *old
		next.Meta = meta
	}
	p.setStore(&next)
}

// TuneStore sets an administrator's settings for a store. It returns false if the store is unknown.
func (p *Cluster) TuneStore(id uint64, t Tuning) bool {
	return p.changeStore(id, func(s *Store) { s.Tuning = t })
}

// changeStore replaces a store by a changed copy. It returns false if the store is unknown.
func (p *Cluster) changeStore(id uint64, change func(*Store)) bool {
	old := p.stores[id]
	if old == nil {
		return false
	}
	next := *old
	change(&next)
	p.setStore(&next)
	return true
}

// DescribeStore sets a store's description of itself. It returns false if the store is unknown.
func (p *Cluster) DescribeStore(id uint64, self registration.Store) bool {
	if s := p.stores[id]; s != nil && s.Self.Load.Window != self.Load.Window {
		p.hearBusiest(id, self.Load.Busiest)
	}
	return p.changeStore(id, func(s *Store) { s.Self = self })
}

// DropStore removes a tombstone.
func (p *Cluster) DropStore(id uint64) {
	p.routes.Lock()
	defer p.routes.Unlock()
	delete(p.stores, id)
	p.sortStores()
}

// SetDownAfter changes the time of silence after which a store counts as down.
func (p *Cluster) SetDownAfter(d time.Duration) {
	if d == p.downAfter {
		return
	}
	p.downAfter = d
	for _, s := range p.Stores() {
		next := *s
		p.setStore(&next)
	}
}

// HearStore processes a store's heartbeat, at time now of the monotonic clock and wall time wall. It returns
// false if the store is unknown.
func (p *Cluster) HearStore(id uint64, stats StoreStats, now, wall time.Time) bool {
	return p.changeStore(id, func(s *Store) {
		if s.Started.IsZero() || stats.StartTime != s.Stats.StartTime {
			s.Started = now.Add(-max(0, wall.Sub(time.Unix(int64(stats.StartTime), 0))))
		}
		s.Stats, s.Heard, s.LastHeartbeat = stats, now, wall
	})
}
