// Package sim (internal) runs a whole cluster in one goroutine from one seed: stores, schedulers and clients,
// with faults of the network, disks and clocks. It tests the product's own code: machines, router, queues and
// their limits, disk steps, storage and the commands of clients. Only the engine (memdb), the network, the
// clocks and the schedulers' durable map are modelled.
//
// A run consists of a Config (Draw) and a list of Steps (Plan), both drawn from the seed. In the first phase
// the steps are performed: faults begin and end. Then all faults are healed, and the cluster must recover
// within a limited time: every region has a leader and answers requests. The invariants are checked after
// every round of a machine (package check), and at the end the clients' history is checked for
// linearizability. The trace shows what happened. Its hash is the same in every run of the same seed and
// commit.
//
//	world        time, processes, network, trace; independent of the database
//	store.go     a store: the product's code, whose workers run step by step
//	settings.go  settings that differ between stores, and between starts
//	replaced.go  a process that another one has replaced as the store
//	ticker.go    ticks, late and bunched like those of a real ticker
//	disk.go      the store's engines, which lose unsynced data, and fail
//	front.go     the handling of client requests on a store
//	scheduler.go the scheduler group; it lists its other files
//	client.go    clients with a real client's routing and retries
//	txn.go       clients that use transactions; it lists its other files
//	keyspaces.go the keys of clients in clusters with keyspaces, and keyspaces_client.go what only these
//	             clients do
//	tenant.go    a keyspace with limits that is deleted, and tenant_check.go what must hold for it
//	feed.go      change feeds, and feed_client.go a client that follows all changes
//	data_kind.go changes of the kind of data, and data_kind_client.go the clients that cause them
//	watch.go     passes the decisions and writes of stores to the checker (package check), with the sums of
//	             ledger.go
//	judge.go     the checks at the end of a run: the cluster is complete, and the history is valid (packages
//	             history and isolation)
//	nemesis.go   faults: their steps and their end; each kind has a nemesis_*.go
//	swarm.go     draws a seed's configuration
//	shrink.go    fewer steps that still show a violation
package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/sim/check"
	"github.com/shoal-kv/shoal/sim/history"
	"github.com/shoal-kv/shoal/sim/world"
)

// Result is the result of a run.
type Result struct {
	Seed uint64 `json:"seed"`
	// Hash covers every message, write, reply and published view. The same seed always gives the same hash.
	Hash    uint64        `json:"hash"`
	Virtual time.Duration `json:"virtual"`
	// Healed is how long the cluster took to recover after all faults were healed.
	Healed time.Duration `json:"healed"`
	// Violations are the detected violations, in order. A run ends at the first one that an event shows.
	Violations []string `json:"violations,omitempty"`
	Counts     Counts   `json:"counts"`
}

// Counts show how much a run exercised.
type Counts struct {
	Events, Messages, Lost          int
	Operations, Answered, Undecided int
	// Committed counts the transactions that changed something, and AtOnce those that needed no second phase.
	// Collected counts the deleted records of old versions.
	Committed, AtOnce, Collected      int
	Kills, Suspensions, Snapshots     int
	Elections, Cuts, SchedulerChanges int
	// Regions is the number of regions at the end. Changes counts the configurations and ranges of all regions.
	Regions, Changes int
	// Unknown counts the groups of keys whose check exceeded its limit.
	Unknown int
	// DiskFailures counts the stores that stopped, or did not start, because of their disk. Flips counts the
	// snapshot files with a flipped bit.
	DiskFailures, Flips int
	// Ingests counts the tables of bulk loads that became visible.
	Ingests int
	// OverQuota counts the puts that a full keyspace has refused, and DeletedKeyspaces the finished deletions.
	OverQuota, DeletedKeyspaces int
	// ExtraTicks counts the closed timestamps on demand.
	ExtraTicks int `json:",omitempty"`
	// Batches counts the entries that commits on one key have shared.
	Batches int `json:",omitempty"`
	// Turns counts the turns that the queues of keys have given, and GaveUp the transactions that have ended
	// after a read with an error of their own.
	Turns, GaveUp int `json:",omitempty"`
	// KindChanges counts the changes of the cluster's kind of data.
	KindChanges int `json:",omitempty"`
	// Faults counts the steps of each nemesis that had an effect.
	Faults map[string]int `json:",omitempty"`
}

// Err returns the first violation, or nil.
func (r *Result) Err() error {
	if len(r.Violations) == 0 {
		return nil
	}
	return errors.Errorf("seed %d: %s", r.Seed, r.Violations[0])
}

// Cluster is one run.
type Cluster struct {
	cfg    Config
	w      *world.World
	net    *world.Network
	stores []*store
	// copies are the stores on copied disks that are not the accepted store with their ID, or were not at first.
	copies []*store
	sched  *schedulers
	// clients are those of the current scenario.
	clients []*client
	faults  faults
	rot     rot
	answers lateAnswers
	// spaces are the sets of keys that the clients use.
	spaces []*keySpace
	// tenant is nil in most runs.
	tenant  *tenant
	history *history.History
	// txns is nil in a cluster with raw data.
	txns    *transactions
	checker *check.Checker
	result  Result
	// packets numbers the messages for readers of the trace.
	packets uint64
	// home is the first region's id.
	home uint64
	// filter, if not nil, handles raft messages before the network. If it returns false, the network does not
	// deliver the message.
	filter func(from, to *store, m *raft_serverpb.RaftMessage, deliver func()) bool
	// pairLeases lets the requests for pair leases pass the filter. Most scripts lose them, so that the loss of
	// a region's heartbeats ends its lease.
	pairLeases bool
}

// New creates a cluster of stores that are down. sink receives the events from now on; it may be nil.
func New(cfg Config, sink func(world.Entry)) *Cluster {
	c := &Cluster{
		cfg: cfg, w: world.New(cfg.Seed, world.NewTrace(sink)), faults: newFaults(),
		result: Result{Seed: cfg.Seed},
	}
	c.net, c.spaces = c.w.NewNetwork(), cfg.keySpaces()
	c.answers = lateAnswers{rng: c.w.Rand("late answers"), longest: make(map[string]time.Duration)}
	c.checker = check.New(func(what string) { c.violate("%s", what) })
	c.history = history.New(func() time.Duration { return time.Duration(c.w.Now()) })
	c.result.Counts.Faults = make(map[string]int)
	c.rot.compared, c.rot.healing = make(map[uint64]bool), make(map[[2]uint64]bool)
	if cfg.Txn {
		c.txns = newTransactions(c)
	}
	c.sched = newSchedulers(c)
	for id := uint64(1); id <= uint64(cfg.Stores); id++ {
		c.stores = append(c.stores, newStore(c, id))
	}
	return c
}

// Boot creates the first region on the first store and starts everything.
func (c *Cluster) Boot() {
	c.sched.start()
	for _, s := range c.stores {
		s.join()
	}
	for _, s := range c.stores {
		s.found()
	}
	for _, s := range c.stores {
		s.start()
	}
	if c.cfg.ChangesKind {
		return // its clients begin after the set-up
	}
	for i := range c.cfg.Clients {
		c.clients = append(c.clients, newClient(c, i))
	}
	for _, cl := range c.clients {
		cl.start()
	}
	if c.txns != nil {
		c.txns.startCollection()
	}
	if c.cfg.Watched {
		c.txns.follow()
	}
	if c.cfg.hasTenant() {
		c.startTenant()
	}
}

// Run runs one seed to its end.
func Run(cfg Config, sink func(world.Entry)) Result { return Play(cfg, Plan(cfg), sink) }

// Play is Run with given steps: all steps of an earlier run, which repeats it, or some of them.
func Play(cfg Config, steps []Step, sink func(world.Entry)) Result {
	c := New(cfg, sink)
	c.guard(func() { c.live(steps) })
	return c.finish()
}

// live performs the three parts of a run: set-up, faults, and recovery.
func (c *Cluster) live(steps []Step) {
	c.Boot()
	c.setUp()
	if c.cfg.ChangesKind {
		c.changeKinds(steps)
		return
	}
	c.endure(steps)
	healed := c.w.Now()
	c.judge()
	c.result.Healed = time.Duration(c.w.Now() - healed)
}

// endure performs the phase with faults, and heals them.
func (c *Cluster) endure(steps []Step) {
	c.net.Weather = c.cfg.Weather
	c.strike(steps)
	c.w.RunUntil(c.w.Now() + world.Time(c.cfg.Duration))
	c.heal()
}

// setUp waits until the first region has its replicas, and all of them vote.
func (c *Cluster) setUp() {
	deadline := c.w.Now() + world.Time(recovery)
	for !c.w.Halted() {
		v, _ := c.leadership(nil)
		if v != nil && len(v.Region.Peers) == min(c.cfg.Replicas, len(c.stores)) &&
			!slices.ContainsFunc(v.Region.Peers, learns) && c.initialized(v) {
			return
		}
		if c.w.Now() >= deadline {
			c.violate("the first region has no replicas %s after its beginning", recovery)
		}
		c.w.RunUntil(c.w.Now() + world.Time(100*time.Millisecond))
	}
}

func learns(p *metapb.Peer) bool { return p.Role == metapb.PeerRole_Learner }

func (c *Cluster) finish() Result {
	c.w.StopPrograms()
	c.result.Hash = c.w.Trace.Sum()
	c.result.Virtual = time.Duration(c.w.Now())
	c.result.Counts.Events = c.w.Events
	c.result.Counts.Messages, c.result.Counts.Lost = c.net.Sent, c.net.Lost
	for _, s := range c.stores {
		c.result.Counts.Flips += s.disk.Flips
	}
	c.result.Counts.Elections, c.result.Counts.Changes = c.checker.Elections, c.checker.Changes
	c.result.Counts.Regions = len(c.regions())
	return c.result
}

// violate records a violation and ends the run, because later events of an incorrect state prove nothing.
func (c *Cluster) violate(format string, args ...any) {
	what := fmt.Sprintf("at %s: %s", c.w.Now(), fmt.Sprintf(format, args...))
	c.result.Violations = append(c.result.Violations, what)
	c.w.Trace.Tell(world.Fault, nil, nil, "VIOLATION "+what)
	c.w.Halt()
}

// must reports an error as a violation. Only a fault of the simulator can cause one.
func (c *Cluster) must(err error) {
	if err != nil {
		c.violate("unexpected error: %+v", err)
	}
}
