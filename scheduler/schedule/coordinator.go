// Package schedule (internal) decides about changes of the cluster: which region needs another replica, a
// better place, another leader, a split or a merge.
//
// A Coordinator examines the cluster in two ways. Checkers examine one region at a time, at each of its
// heartbeats and in a patrol over all regions: they compare it with the placement rules, and find regions
// that are too small (check_*.go). Balancers examine stores, each at its own interval, which becomes longer
// while there is nothing to do: they spread leaders, regions and load, and move all leaders away from a
// store (balancer_*.go). Both create operators, which package operator executes within limits.
//
// Decisions depend only on the view of the cluster, the configuration, the time, and a seeded stream of
// random numbers for arbitrary choices. The coordinator stores nothing that the next leader needs: a new
// leader sees unfinished changes in its first heartbeats, and continues from there. It neither moves nor
// removes anything until most regions have reported to it (P6). score.go prevents regions from being moved
// back and forth (P7).
//
// If a necessary change is not made, the coordinator records the reason as a text (reasons.go).
package schedule

import (
	"bytes"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

const (
	// patrolled is the number of regions that one tick checks.
	patrolled = 128
	// minReported is the share of known regions that must report before anything is moved. waitLongest is the
	// maximum time to wait for this.
	minReported = 0.9
	waitLongest = 2 * time.Minute
)

// Coordinator makes the decisions of one term.
type Coordinator struct {
	cl    *cluster.Cluster
	ctl   *operator.Controller
	cfg   Config
	rules *placement.Set
	newID func() (uint64, bool)
	// boundary returns an error for a key at which no region may begin.
	boundary func(key []byte) error
	// divided is Options.Divided.
	divided func(start, end []byte) [][]byte
	rng     random
	workers []*worker
	reasons reasons
	scatter scatterGroups
	choices choices
	// snapshots records the peers that wait for snapshots.
	snapshots snapshotWaits
	// weakest has the regions whose repair comes first.
	weakest  weakest
	hotMoves hotMoves
	// overloads has the differences of load that balance-hot-region has seen.
	overloads overloads
	// hotBoundaries are the keys at which this term has split regions for their load.
	hotBoundaries map[string]bool
	// cursor is the position of the patrol. lap is when it began, and how long the previous one took.
	cursor []byte
	lap    patrolTime
	born   time.Time
	// mergesPaused is the end of a pause of merges.
	mergesPaused time.Time
	// prepared is true once enough regions have reported.
	prepared bool
	// split maps regions to the times of their last known splits.
	split map[uint64]time.Time
}

type patrolTime struct {
	began time.Time
	took  time.Duration
}

// Options are a coordinator's parameters in addition to the view of the cluster.
type Options struct {
	// NewID returns one of the reserved ids; false if there is none.
	NewID func() (uint64, bool)
	Seed  uint64
	Now   time.Time
	// SnapshotPatience is how long an operator waits until a new peer has its data, in addition to the time for
	// the region's size; 0 means the default.
	SnapshotPatience time.Duration
	// CheckBoundary returns an error for a key at which no region may begin; nil allows all keys.
	CheckBoundary func(key []byte) error
	// Divided returns the keys inside [start, end), in order, at which regions must be split in addition to
	// those of placement rules; nil means none. Regions are never merged across them.
	Divided func(start, end []byte) [][]byte
}

// New creates a coordinator with the default configuration and balancers.
func New(cl *cluster.Cluster, opts Options) *Coordinator {
	c := &Coordinator{
		cl: cl, ctl: operator.NewController(cl), newID: opts.NewID, rng: random{opts.Seed}, born: opts.Now,
		reasons: newReasons(), scatter: make(scatterGroups), choices: newChoices(), split: make(map[uint64]time.Time),
		snapshots: newSnapshotWaits(), boundary: opts.CheckBoundary, divided: opts.Divided,
		hotMoves: newHotMoves(), hotBoundaries: make(map[string]bool),
	}
	if c.boundary == nil {
		c.boundary = func([]byte) error { return nil }
	}
	if c.divided == nil {
		c.divided = func(_, _ []byte) [][]byte { return nil }
	}
	if opts.SnapshotPatience > 0 {
		c.ctl.SetPatience(opts.SnapshotPatience)
	}
	if err := c.Configure(DefaultConfig(), nil, nil); err != nil {
		panic("the default configuration is wrong: " + err.Error())
	}
	for _, name := range api.DefaultBalancers() {
		if err := c.SetBalancer(BalancerConfig{Name: name}, opts.Now); err != nil {
			panic("a default scheduler is wrong: " + err.Error())
		}
	}
	return c
}

// CheckConfig returns the error that Configure would return.
func CheckConfig(cfg Config, rules []*placement.Rule, groups []placement.Group) (*placement.Set, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	all := rules
	own := cfg.NoDefaultRule
	for _, r := range rules {
		if err := r.Check(); err != nil {
			return nil, err
		}
		own = own || r.GroupID == placement.DefaultGroup && r.ID == placement.DefaultID
	}
	if !own {
		all = append([]*placement.Rule{cfg.DefaultRule()}, rules...)
	}
	for i := range groups {
		if err := groups[i].Check(); err != nil {
			return nil, err
		}
	}
	return placement.NewSet(all, groups)
}

// Configure changes the configuration and the placement rules.
func (c *Coordinator) Configure(cfg Config, rules []*placement.Rule, groups []placement.Group) error {
	set, err := CheckConfig(cfg, rules, groups)
	if err != nil {
		return err
	}
	c.cfg, c.rules = cfg, set
	c.ctl.SetLimits(cfg.limits())
	c.cl.SetDownAfter(time.Duration(cfg.MaxStoreDownTime))
	return nil
}

// Config returns the configuration.
func (c *Coordinator) Config() Config { return c.cfg }

// Rules returns the placement rules, including the default one.
func (c *Coordinator) Rules() *placement.Set { return c.rules }

// Operators returns the controller with the operators in flight and the ended ones. The caller must not
// change it.
func (c *Coordinator) Operators() *operator.Controller { return c.ctl }

// Prepared reports whether enough regions have reported in this term, so that the coordinator may move and
// remove peers (P6).
func (c *Coordinator) Prepared(now time.Time) bool {
	if !c.prepared {
		c.prepared = float64(c.cl.Heard()) >= minReported*float64(c.cl.RegionCount()) || now.Sub(c.born) > waitLongest
	}
	return c.prepared
}

// Heartbeat checks a region after its report was stored; change is the effect of the report. It returns an
// order for the region's leader, or nil.
func (c *Coordinator) Heartbeat(r *cluster.Region, grown bool, change cluster.Change, now time.Time) *operator.Order {
	for _, gone := range change.Overlapped {
		c.ctl.Gone(gone.ID(), now)
		c.forget(gone.ID())
		c.forgetBoundaries(gone, r)
	}
	c.noteWaits(r, now)
	if change.Leader {
		c.noteNewLeader(r, now)
	}
	if grown {
		c.split[r.ID()] = now
		delete(c.hotMoves.left, r.ID()) // a part may fit where the whole did not
	}
	if command := c.ctl.Judge(r, now); command != nil {
		if op := c.urgent(r, now); op == nil || c.ctl.Add(now, op) != nil {
			return command
		}
		return c.ctl.Judge(r, now)
	}
	if c.ctl.Has(r.ID()) {
		return nil
	}
	c.check(r, now)
	return c.ctl.Judge(r, now)
}

// Tick does all periodic work: it ends operators that take too long, checks regions, and runs balancers. It
// returns orders for leaders that do not wait for the next heartbeat. Call it about ten times per second.
func (c *Coordinator) Tick(now time.Time) []*operator.Order {
	if !c.cfg.HaltScheduling {
		c.repairWeakest(now)
		c.patrol(now)
		if c.Prepared(now) {
			c.work(now)
		}
	}
	return c.ctl.Tick(now)
}

// patrol checks the next regions in the order of their keys.
func (c *Coordinator) patrol(now time.Time) {
	if len(c.cursor) == 0 {
		c.lap.began = now
	}
	list := c.cl.Scan(c.cursor, nil, patrolled)
	for _, r := range list {
		if !c.ctl.Has(r.ID()) {
			c.check(r, now)
		}
	}
	c.cursor = nil
	if len(list) == patrolled {
		c.cursor = list[len(list)-1].Meta.EndKey
	}
	if len(c.cursor) == 0 {
		c.lap.took = now.Sub(c.lap.began)
		c.forgetFailures(now)
		for id, at := range c.split { // order-free: each region is judged alone
			if now.Sub(at) > time.Duration(c.cfg.SplitMergeInterval) {
				delete(c.split, id)
			}
		}
	}
}

// SplitAt returns the time of the last known split that changed or created a region; false if there was none
// lately.
func (c *Coordinator) SplitAt(region uint64) (at time.Time, split bool) {
	at, split = c.split[region]
	return at, split
}

// PatrolTime returns the duration of the last complete patrol.
func (c *Coordinator) PatrolTime() time.Duration { return c.lap.took }

// check checks one region without an operator, and adds the operator that the region needs.
func (c *Coordinator) check(r *cluster.Region, now time.Time) {
	if r.Leader == nil || c.cfg.HaltScheduling {
		return
	}
	op := c.checkJoint(r)
	if op == nil {
		op = c.checkBoundary(r)
	}
	if op == nil {
		op = c.checkRules(r, now)
	}
	if op != nil {
		if err := c.ctl.Add(now, op); err != nil {
			c.reasons.note(r.ID(), op.Desc, err.Error(), now)
		}
		return
	}
	if !c.checkCut(r, now) {
		c.checkMerge(r, now)
	}
}

// urgent returns an operator that may replace the region's current one, because it repairs the region instead
// of only moving it.
func (c *Coordinator) urgent(r *cluster.Region, now time.Time) *operator.Operator {
	if p, _ := c.ctl.Priority(r.ID()); p >= operator.High || len(r.Down) == 0 || c.cfg.HaltScheduling {
		return nil
	}
	return c.checkRules(r, now)
}

func (c *Coordinator) forget(region uint64) {
	c.reasons.clear(region)
	delete(c.split, region)
	delete(c.snapshots.waits, region)
}

// options returns the options for building operators.
func (c *Coordinator) options() operator.Options {
	return operator.Options{
		Joint: c.cfg.EnableJointConsensus, Learners: c.cfg.EnableRaftLearner, NewID: c.newID, Best: c.bestLeader,
		Distance: c.distanceFrom,
	}
}

// distanceFrom returns how far a store is from others, by the location labels of a region's rules.
func (c *Coordinator) distanceFrom(r *cluster.Region, store uint64, others []uint64) (sum float64) {
	for _, rule := range c.rules.For(r.Meta.StartKey) {
		for _, other := range others {
			if a, b := c.cl.Store(store), c.cl.Store(other); a != nil && b != nil {
				sum += placement.Distance(rule.Locations(), a, []*cluster.Store{b})
			}
		}
	}
	return sum
}

// divisions returns the keys inside [start, end), in order, at which a region must be split.
func (c *Coordinator) divisions(start, end []byte) [][]byte {
	rules, others := c.rules.Boundaries(start, end), c.divided(start, end)
	if len(others) == 0 {
		return rules
	}
	all := slices.Concat(rules, others)
	slices.SortFunc(all, bytes.Compare)
	return slices.CompactFunc(all, bytes.Equal)
}

// CheckBoundaries returns an error if no region may begin at one of the keys.
func (c *Coordinator) CheckBoundaries(keys [][]byte) error {
	for _, key := range keys {
		if err := c.boundary(key); err != nil {
			return err
		}
	}
	return nil
}

// Add adds an operator that an administrator requests.
func (c *Coordinator) Add(now time.Time, op *operator.Operator) error { return c.ctl.Add(now, op) }

// Cancel ends a region's operator; it returns false if there is none.
func (c *Coordinator) Cancel(region uint64, now time.Time) bool {
	return c.ctl.Cancel(region, "by an operator of the cluster", now)
}

// store looks up a store for package placement.
func (c *Coordinator) store(id uint64) *cluster.Store { return c.cl.Store(id) }

// led returns a region that has a leader, or the reason why there is none.
func (c *Coordinator) led(id uint64) (*cluster.Region, error) {
	r := c.cl.Region(id)
	switch {
	case r == nil:
		return nil, errors.Errorf("region %d not found", id)
	case r.Leader == nil:
		return nil, errors.Errorf("region %d: it has no leader", id)
	}
	return r, nil
}

// present returns a region's current peers as targets.
func present(r *cluster.Region) []operator.Target {
	var list []operator.Target
	for _, p := range r.Meta.Peers {
		role := metapb.PeerRole_Voter
		if p.Role == metapb.PeerRole_Learner || p.Role == metapb.PeerRole_DemotingVoter {
			role = metapb.PeerRole_Learner
		}
		list = append(list, operator.Target{Store: p.StoreId, Role: role})
	}
	return list
}
