// Package schedsim (internal) simulates a cluster for the real scheduler machine: stores and regions are only
// data, in virtual time. Nothing is stored and there are no votes; a snapshot is a delay, and a leader is a
// field. It shows the results of the scheduler's decisions for clusters that are far larger than one machine
// can run: the time until stores are balanced, the number of moves, and the cost of a heartbeat.
//
// Cluster.Run advances virtual time: store and region heartbeats, the scheduler's ticks, and the leaders'
// reactions to orders. Fall replaces the scheduler by its successor, which knows the durable data and learns
// the rest from heartbeats.
package schedsim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/region"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// Config configures a simulated cluster.
type Config struct {
	Schedule schedule.Config
	Seed     uint64
	// RegionHeartbeat and StoreHeartbeat are the intervals of heartbeats; 60 s and 10 s if 0.
	RegionHeartbeat, StoreHeartbeat time.Duration
	// Bandwidth is the speed at which a store receives snapshots, in bytes per second; 64 MiB if 0.
	Bandwidth float64
	// Cores is the CPU time of each store. With 0, stores report no load.
	Cores float64
	// RandomTransactions makes the stores report that the first split would cut many transactions.
	RandomTransactions bool
	// Forget drops the region metas that would be saved after heartbeats; the test must then not call Fall.
	Forget bool
	// LoseOrder and LoseReport drop an order or report if they return true; nil drops nothing.
	LoseOrder  func(*operator.Order) bool
	LoseReport func(region uint64) bool
}

const (
	// roundTrip is the time that a leader needs for a change without data.
	roundTrip = 5 * time.Millisecond
	// downAfter is the time of silence after which a leader reports a peer as down.
	downAfter = 5 * time.Second
	// sendAgain is the time after which a leader repeats a rejected snapshot.
	sendAgain = 10 * time.Second
)

// Cluster contains the simulated stores and regions, and the scheduler's term.
type Cluster struct {
	cfg     Config
	Term    *machine.Term
	durable map[string][]byte
	now     time.Time
	stores  map[uint64]*Store
	regions map[uint64]*Region
	events  events
	beats   []event
	seq     uint64
	ticks   int
	demand  []Demand
	rng     *rand.Rand
	// Orders is the number of orders that leaders have executed, by kind. Heartbeats is the number of reports.
	Orders     map[string]int
	Heartbeats int
	// term is the number of the current term.
	term int
}

// Store is a simulated store.
type Store struct {
	Meta  *metapb.Store
	Self  registration.Store
	Stats cluster.StoreStats
	Alive bool
	// OtherCPU is the percentage of its cores that other processes use.
	OtherCPU uint64
	// RefusesSnapshots makes new peers on the store wait for their data while it is set.
	RefusesSnapshots bool
	died             time.Time
	// free is the time at which the store has received all its snapshots so far.
	free time.Time
}

// Region is a simulated region.
type Region struct {
	Meta   *metapb.Region
	Leader uint64 // the id of the leading peer; 0 without a quorum
	Term   uint64
	Load   cluster.Load
	// pending are peers whose data is being transferred.
	pending []*metapb.Peer
	merging bool
}

// New creates a cluster of n running stores, with one region on the first.
func New(cfg Config, n int) *Cluster {
	if cfg.RegionHeartbeat == 0 {
		cfg.RegionHeartbeat = time.Minute
	}
	if cfg.StoreHeartbeat == 0 {
		cfg.StoreHeartbeat = 10 * time.Second
	}
	if cfg.Bandwidth == 0 {
		cfg.Bandwidth = 64 << 20
	}
	c := &Cluster{
		cfg: cfg, durable: make(map[string][]byte), now: time.Unix(1_000_000, 0), stores: make(map[uint64]*Store),
		regions: make(map[uint64]*Region), Orders: make(map[string]int), rng: rand.New(rand.NewPCG(cfg.Seed, 0)),
	}
	c.load()
	first := &metapb.Region{
		Id: 1 << 30, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: 1<<30 + 1, StoreId: 1}},
	}
	c.save(c.Term.Bootstrap(storeMeta(1, nil), self(), first, c.moment()))
	for id := uint64(1); id <= uint64(n); id++ {
		c.Join(id, nil)
	}
	c.regions[first.Id] = &Region{Meta: first, Leader: 1<<30 + 1, Term: 6}
	c.at(0, func() { c.beat(first.Id, true) })
	c.at(machine.TickEvery, c.tick)
	return c
}

func storeMeta(id uint64, labels map[string]string) *metapb.Store {
	m := &metapb.Store{Id: id, Address: fmt.Sprintf("s%d", id), Version: "8.5.0"}
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		m.Labels = append(m.Labels, &metapb.StoreLabel{Key: key, Value: labels[key]})
	}
	return m
}

func self() registration.Store { return registration.Store{Level: feature.Latest} }

// Join adds a store.
func (c *Cluster) Join(id uint64, labels map[string]string) {
	c.join(&Store{Meta: storeMeta(id, labels), Self: self(), Alive: true})
}

// JoinAt starts a store at the address of a killed one. It reports that it is catching up.
func (c *Cluster) JoinAt(id, killed uint64) {
	s := &Store{Meta: storeMeta(id, nil), Self: self(), Alive: true}
	s.Meta.Address, s.Self.CatchingUp = c.stores[killed].Meta.Address, true
	s.Self.Gone = []registration.Holder{{ID: killed, Address: s.Meta.Address}}
	c.join(s)
}

func (c *Cluster) join(s *Store) {
	s.Self.Load.Cores = c.cfg.Cores
	c.stores[s.Meta.Id] = s
	c.save(c.Term.PutStore(s.Meta, s.Self, c.moment()))
	c.at(0, func() { c.storeBeat(s) })
}

// Store returns the store with this id.
func (c *Cluster) Store(id uint64) *Store { return c.stores[id] }

// Region returns the region with this id, or nil.
func (c *Cluster) Region(id uint64) *Region { return c.regions[id] }

// Regions returns all regions by id.
func (c *Cluster) Regions() []*Region {
	list := make([]*Region, 0, len(c.regions))
	for _, id := range slices.Sorted(maps.Keys(c.regions)) {
		list = append(list, c.regions[id])
	}
	return list
}

// SetBandwidth changes Config.Bandwidth for later snapshots.
func (c *Cluster) SetBandwidth(bytesPerSecond float64) { c.cfg.Bandwidth = bytesPerSecond }

// Now returns the virtual time.
func (c *Cluster) Now() time.Time { return c.now }

// Split divides the whole key space into n regions of size bytes each. place returns the stores of a region's
// replicas; the first one leads.
func (c *Cluster) Split(n int, size uint64, place func(i int) []uint64) {
	c.regions = make(map[uint64]*Region, n)
	next := uint64(1 << 40)
	for i := range n {
		m := &metapb.Region{Id: next, RegionEpoch: &metapb.RegionEpoch{Version: uint64(n), ConfVer: 5}}
		if i > 0 {
			m.StartKey = fmt.Appendf(nil, "%08d", i)
		}
		if i < n-1 {
			m.EndKey = fmt.Appendf(nil, "%08d", i+1)
		}
		for _, s := range place(i) {
			next++
			m.Peers = append(m.Peers, &metapb.Peer{Id: next, StoreId: s})
		}
		next++
		c.regions[m.Id] = &Region{Meta: m, Leader: m.Peers[0].Id, Term: 6, Load: cluster.Load{Size: size, Keys: size / 100}}
		c.at(c.cfg.RegionHeartbeat*time.Duration(i)/time.Duration(n), func() { c.beat(m.Id, true) })
	}
	for _, r := range c.Regions() {
		c.report(r)
	}
}

// Kill stops a store. Its regions elect other leaders if they have a quorum.
func (c *Cluster) Kill(id uint64) {
	s := c.stores[id]
	s.Alive, s.died = false, c.now
	for _, r := range c.Regions() {
		if p := region.FindPeerOn(r.Meta, id); p != nil {
			if p.Id == r.Leader {
				c.elect(r)
			}
			c.at(downAfter+time.Millisecond, func() { c.reportIfThere(r) })
		}
	}
}

// Revive starts a killed store again.
func (c *Cluster) Revive(id uint64) {
	s := c.stores[id]
	s.Alive = true
	c.at(0, func() { c.storeBeat(s) })
	for _, r := range c.Regions() {
		if region.FindPeerOn(r.Meta, id) != nil {
			if r.Leader == 0 {
				c.elect(r)
			}
			c.report(r)
		}
	}
}

// elect chooses another leader for a region, if it has a quorum.
func (c *Cluster) elect(r *Region) {
	r.Leader = 0
	var alive, voters int
	var next uint64
	for _, p := range r.Meta.Peers {
		if p.Role == metapb.PeerRole_Learner {
			continue
		}
		voters++
		if c.stores[p.StoreId].Alive {
			if alive++; next == 0 && !r.isPending(p.Id) {
				next = p.Id
			}
		}
	}
	if 2*alive > voters && next != 0 {
		r.Leader = next
		r.Term++
		c.at(time.Second, func() { c.reportIfThere(r) })
	}
}

// Run advances virtual time by d, or until done returns true. It calls done after each tick; done may be nil.
// Run returns false if done never returned true.
func (c *Cluster) Run(d time.Duration, done func() bool) bool {
	until := c.now.Add(d)
	for e, ok := c.nextEvent(until); ok; e, ok = c.nextEvent(until) {
		c.now = e.at
		tick := c.ticks
		e.do()
		if done != nil && c.ticks != tick && done() {
			return true
		}
	}
	c.now = until
	return false
}

// Fall ends the scheduler's term and begins the next one with the saved data.
func (c *Cluster) Fall() {
	c.load()
	for _, id := range slices.Sorted(maps.Keys(c.stores)) {
		if s := c.stores[id]; s.Alive {
			_, _ = c.Term.StoreHeartbeat(id, s.Stats, s.Self, c.moment())
		}
	}
	for _, r := range c.Regions() {
		c.report(r)
	}
}

func (c *Cluster) load() {
	l := machine.NewLoader(machine.Config{
		ClusterID: 1, Schedule: c.cfg.Schedule, TimestampWindow: time.Second, Seed: c.cfg.Seed + uint64(c.term),
	}, c.now)
	c.term++
	for _, prefix := range l.Prefixes() {
		for _, key := range slices.Sorted(maps.Keys(c.durable)) {
			if len(key) >= len(prefix) && key[:len(prefix)] == prefix {
				if err := l.Take(key, c.durable[key]); err != nil {
					panic(err)
				}
			}
		}
	}
	term, save := l.Term(c.moment())
	c.Term = term
	c.save(save, nil)
}

func (c *Cluster) save(s *machine.Save, err error) {
	if err != nil {
		panic(errors.ErrorStack(err))
	}
	if s != nil {
		c.write(s.Ops)
		s.Done(c.now)
	}
}

// Save makes a change of the term durable, and reports it as done.
func (c *Cluster) Save(s *machine.Save, err error) error {
	if err == nil {
		c.save(s, nil)
	}
	return err
}

func (c *Cluster) write(ops []machine.Op) {
	for _, op := range ops {
		if op.Value == nil {
			delete(c.durable, op.Key)
		} else {
			c.durable[op.Key] = op.Value
		}
	}
}

func (c *Cluster) moment() machine.Now {
	return machine.Now{Now: c.now, LeaseEnd: c.now.Add(time.Hour), Wall: c.now}
}

func (c *Cluster) tick() {
	c.ticks++
	for _, command := range c.Term.Tick(c.moment()) {
		c.obey(command)
	}
	if c.ticks%machine.UpkeepEvery == 0 {
		c.save(c.Term.FinishRemovals(c.moment()))
	}
	c.save(c.Term.RenewIDs(c.moment()))
	if c.cfg.Forget {
		c.Settle()
	}
	for save := c.Term.PendingRegions(); save != nil; save = c.Term.PendingRegions() {
		c.save(save, nil)
	}
	c.at(machine.TickEvery, c.tick)
}

func (c *Cluster) storeBeat(s *Store) {
	if !s.Alive {
		return
	}
	if known := c.Term.Cluster.Store(s.Meta.Id); known != nil && known.Meta.State != metapb.StoreState_Tombstone {
		c.measure(s)
		stats := s.Stats
		stats.RegionCount = uint32(c.Term.Cluster.Tally(s.Meta.Id).Regions)
		_, _ = c.Term.StoreHeartbeat(s.Meta.Id, stats, s.Self, c.moment())
	}
	c.at(c.cfg.StoreHeartbeat, func() { c.storeBeat(s) })
}

// beat reports a region, repeatedly if again is true.
func (c *Cluster) beat(id uint64, again bool) {
	r := c.regions[id]
	if r == nil {
		return
	}
	c.report(r)
	if again {
		c.afterHeartbeat(func() { c.beat(id, true) })
	}
}

func (c *Cluster) reportIfThere(r *Region) {
	if c.regions[r.Meta.Id] == r {
		c.report(r)
	}
}

// report sends one heartbeat of a region's leader, and executes the order in the answer.
func (c *Cluster) report(r *Region) {
	leader := region.FindPeer(r.Meta, r.Leader)
	if leader == nil || !c.stores[leader.StoreId].Alive || c.cfg.LoseReport != nil && c.cfg.LoseReport(r.Meta.Id) {
		return
	}
	hb := &cluster.Region{Meta: r.Meta, Leader: leader, Term: r.Term, Load: c.loadOf(r), Pending: r.pending}
	for _, p := range r.Meta.Peers {
		if s := c.stores[p.StoreId]; !s.Alive && c.now.Sub(s.died) > downAfter {
			hb.Down = append(hb.Down, cluster.DownPeer{Peer: p, Seconds: uint64(c.now.Sub(s.died).Seconds())})
		}
	}
	c.Heartbeats++
	command, err := c.Term.RegionHeartbeat(hb, c.moment())
	if err == nil && command != nil {
		c.obey(command)
	}
}

// Report processes a heartbeat that the caller has created, and drops the answer.
func (c *Cluster) Report(r *cluster.Region) error {
	_, err := c.Term.RegionHeartbeat(r, c.moment())
	return err
}

// Settle drops the region metas that wait to be saved.
func (c *Cluster) Settle() {
	for save := c.Term.PendingRegions(); save != nil; save = c.Term.PendingRegions() {
		save.Done(c.now)
	}
}
