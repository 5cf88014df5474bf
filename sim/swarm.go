package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// Draw draws a seed's configuration, with a subset of the faults and a strength for each. Many runs with few
// kinds of faults each find more than runs with all of them, because some bugs appear only if a certain fault
// is absent.
func Draw(seed uint64) Config {
	rng := world.Stream(seed, "swarm")
	cfg := Default(seed)
	cfg.Stores = 3 + rng.IntN(5)
	cfg.Replicas = 3
	if cfg.Stores >= 5 && rng.IntN(3) == 0 {
		cfg.Replicas = 5
	}
	cfg.Clients = 1 + rng.IntN(12)
	cfg.Think = pick(rng, 20*time.Millisecond, 50*time.Millisecond, 100*time.Millisecond, 200*time.Millisecond)
	cfg.Schedulers = pick(world.Stream(seed, "swarm/schedulers"), 1, 3, 3, 5)
	cfg.RaftWorkers = pick(world.Stream(seed, "swarm/workers"), 1, 1, 2, 3, 4, 16)
	drawMachine(rng, &cfg)
	cfg.Limits = drawLimits(rng)
	cfg.Weather = drawSky(rng)
	cfg.Faults = drawFaults(rng)
	if cfg.Faults["replace"] > 0 { // a region is repaired step by step, and each step needs a report
		cfg.Machine.RegionHeartbeatTicks = min(cfg.Machine.RegionHeartbeatTicks, int(4*time.Second/cfg.Tick))
	}
	schedule := world.Stream(seed, "swarm/schedule")
	cfg.LostAfter = pick(schedule, 3*time.Second, 10*time.Second)
	cfg.MergeAfter = pick(schedule, 0, 0, 0, 5*time.Second)
	cfg.SnapshotPatience = pick(world.Stream(seed, "swarm/patience"), 0, 3*time.Second, 10*time.Second)
	cfg.Machine.Split = drawSplits(world.Stream(seed, "swarm/regions"))
	cfg.Padding = pick(world.Stream(seed, "swarm/padding"), 0, 20, 100)
	if cfg.Varied = pick(world.Stream(seed, "swarm/settings"), false, true); cfg.Varied {
		// Heartbeats must be in time for the follower with the shortest timeout.
		cfg.Machine.HeartbeatTicks = min(cfg.Machine.HeartbeatTicks, cfg.Machine.ElectionTicks/5)
	}
	cfg.Gather = pick(world.Stream(seed, "swarm/messages"), 0, 5*time.Millisecond, 50*time.Millisecond)
	cfg.ReplicaReads = pick(world.Stream(seed, "swarm/reads"), 0, 0.2, 0.7)
	cfg.EngineLog = pick(world.Stream(seed, "swarm/log"), false, false, true)
	cfg.Grants = pick(world.Stream(seed, "swarm/grants"), false, true)
	cfg.Tenant = pick(world.Stream(seed, "swarm/tenant"), false, true, true)
	cfg.SetTxn(pick(world.Stream(seed, "swarm/data"), false, false, true))
	if seed%kindSeeds == kindSeeds-1 {
		cfg.SetChangesKind()
	}
	if seed%crowdedSeeds == crowdedSeeds-2 {
		cfg.setCrowded()
	}
	return cfg
}

// kindSeeds is the distance between two seeds whose clusters change their kind of data, and crowdedSeeds that
// between two crowded ones.
const kindSeeds, crowdedSeeds = 50, 10

// setCrowded lets many transactions overlap while answers are late, and while regions split and change their
// leaders. In other runs, a store seldom has transactions of several regions that wait for the same answer.
func (c *Config) setCrowded() {
	c.SetOwnClient()
	c.Duration /= 3 // it has many more transactions in a second
	c.Crowded, c.Clients, c.Machine.Split = true, 16, machine.SplitLimits{}
	c.Faults["answers"], c.Faults["transfer"], c.Faults["split"] = 2, 10, 3
}

// SetTxn chooses between transactions and raw keys, and draws the settings that only one of them has.
func (c *Config) SetTxn(txn bool) {
	c.Txn, c.VersionLife, c.TTL, c.Watched, c.LocksInMemory = txn, 0, false, false, 0
	c.Crowded = false
	c.ChangesKind, c.HotKeys = false, txn && pick(world.Stream(c.Seed, "swarm/hot"), false, false, false, true)
	c.Keyspaces = pick(world.Stream(c.Seed, "swarm/keyspaces"), false, false, true)
	if c.OwnClient = 0; txn {
		c.OwnClient = pick(world.Stream(c.Seed, "swarm/own"), 0.1, 0.3, 0.5, 0.8)
		c.Watched = pick(world.Stream(c.Seed, "swarm/watcher"), false, false, true)
		c.TxnCache = pick(world.Stream(c.Seed, "swarm/cache"), 0, 1<<10, 1<<20, 1<<20)
		c.LocksInMemory = pick(world.Stream(c.Seed, "swarm/locks"), 0, 0, 0, 1<<10, 1<<20, 1<<20)
		c.VersionLife = pick(world.Stream(c.Seed, "swarm/versions"), 0, 500*time.Millisecond, 2*time.Second, 5*time.Second)
	} else {
		c.TTL = pick(world.Stream(c.Seed, "swarm/expiry"), false, false, false, true)
	}
}

// SetKeyspaces makes the clients use keyspaces, in two of three runs with transactions.
func (c *Config) SetKeyspaces() {
	c.SetTxn(pick(world.Stream(c.Seed, "swarm/neighbours"), false, true, true))
	c.Keyspaces = true
}

// SetTenant makes the clients use keyspaces, beside one that has limits and is deleted again and again.
func (c *Config) SetTenant() {
	c.SetKeyspaces()
	c.Tenant, c.Watched = true, false
}

// SetCareless makes careless transactions meet each other often. In an ordinary run, they spend most of their
// time waiting for a cluster that is busy with its faults. So this run has a small and quick cluster, and
// fewer faults.
func (c *Config) SetCareless() {
	c.SetTxn(true)
	c.Careless, c.Keyspaces, c.Watched, c.OwnClient = true, false, false, 0
	c.Stores, c.Replicas, c.Schedulers, c.Clients = 3, 3, 1, 8
	c.Think, c.Gather, c.Weather = 10*time.Millisecond, min(c.Gather, 5*time.Millisecond), world.Fair
	c.Machine.Split, c.Limits = machine.SplitLimits{}, Default(c.Seed).Limits
	for name := range c.Faults { // order-free: each strength changes by itself
		c.Faults[name] /= 4
	}
}

// SetOwnClient makes most transactions serializable, in a cluster in which they meet each other often.
// Half of the runs keep their small regions, so that many transactions span several.
func (c *Config) SetOwnClient() {
	splits := c.Machine.Split
	c.SetCareless()
	c.Machine.Split = pick(world.Stream(c.Seed, "swarm/own-regions"), splits, c.Machine.Split)
	c.Careless, c.HotKeys, c.OwnClient = false, false, 0.85
}

// pick draws one of several values.
func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

func drawMachine(rng *rand.Rand, cfg *Config) {
	m := &cfg.Machine
	cfg.Tick = pick(rng, 50*time.Millisecond, 100*time.Millisecond, 200*time.Millisecond)
	m.ElectionTicks = pick(rng, 5, 10, 20)
	m.HeartbeatTicks = 1 + rng.IntN(m.ElectionTicks/2)
	m.StallTicks = m.ElectionTicks
	m.PreVote = rng.IntN(4) > 0
	m.LeaseDuration = 0
	if rng.IntN(3) > 0 {
		m.LeaseDuration = anyLease
	}
	m.LogGC.Ticks = pick(rng, 1, 5, 20)
	m.LogGC.Threshold = pick[uint64](rng, 1, 3, 10, 50)
	m.LogGC.Count = m.LogGC.Threshold * pick[uint64](rng, 1, 4, 20)
	m.RegionHeartbeatTicks = pick(rng, 5, 20, 100)
	m.HibernateTicks = pick(world.Stream(cfg.Seed, "swarm/sleep"), 0, 1, 3, m.ElectionTicks)
	m.ApplyDelay = machine.Instant(pick(world.Stream(cfg.Seed, "swarm/apply"), 0, time.Millisecond, 300*time.Millisecond,
		2*time.Second))
	m.Raft = machine.RaftLimits{
		MaxMemory:     pick[uint64](world.Stream(cfg.Seed, "swarm/memory"), 0, 1<<11, 1<<14, 1<<20),
		MaxSizePerMsg: pick[uint64](rng, 1, 256, 1<<16), MaxCommittedPerReady: pick[uint64](rng, 1, 256, 1<<16),
		MaxUncommitted: pick[uint64](rng, 1<<10, 1<<20), MaxInflightBytes: pick[uint64](rng, 1<<10, 1<<20),
		MaxInflightMsgs: pick(rng, 1, 4, 64), MaxCached: pick[uint64](rng, 1, 512, 1<<20),
		MaxEntry: 1 << 20, MaxBatch: pick[uint64](rng, 1, 1<<10, 1<<16),
	}
}

// drawSplits draws the size above which regions are split. In most runs it is very small, in bytes or in
// keys.
func drawSplits(rng *rand.Rand) machine.SplitLimits {
	s := machine.SplitLimits{Diff: pick[uint64](rng, 1, 50), Batch: pick(rng, 1, 3, 10), CheckTicks: pick(rng, 2, 5, 20)}
	switch rng.IntN(4) {
	case 0:
		return machine.SplitLimits{} // no limit
	case 1:
		s.MaxSize, s.SplitSize = 1<<20, 1<<20
		s.MaxKeys, s.SplitKeys = 6, 4
	default:
		s.MaxSize, s.SplitSize = 300, 200
	}
	return s
}

func drawLimits(rng *rand.Rand) raftstore.Limits {
	return raftstore.Limits{
		MailboxMessages: pick(rng, 16, 256, 4096), ProposalBytes: pick[int64](rng, 1<<11, 1<<20),
		Reads: pick[int64](rng, 4, 1024), LogQueueBytes: pick[int64](rng, 1<<10, 1<<20),
	}
}

// drawSky draws the network's usual behaviour.
func drawSky(rng *rand.Rand) world.Weather {
	sky := world.Fair
	switch rng.IntN(4) {
	case 0: // one machine
		sky.MinDelay, sky.MaxDelay = 10*time.Microsecond, 50*time.Microsecond
	case 1: // between cities
		sky.MinDelay, sky.MaxDelay = 5*time.Millisecond, 30*time.Millisecond
	}
	if rng.IntN(3) == 0 {
		sky.Loss = 0.02 * rng.Float64()
	}
	if rng.IntN(3) == 0 {
		sky.Duplicate = 0.05 * rng.Float64()
	}
	if rng.IntN(3) == 0 {
		sky.Slow, sky.SlowDelay = 0.02*rng.Float64(), 300*time.Millisecond
	}
	return sky
}

// drawFaults draws the nemeses and the strength of each. One run in twenty has no faults.
func drawFaults(rng *rand.Rand) map[string]float64 {
	share := rng.Float64()
	if rng.IntN(20) == 0 {
		share = 0
	}
	faults := make(map[string]float64)
	for _, n := range nemeses() {
		present, strength := world.Chance(rng, share), pick(rng, 0.3, 1, 3)
		if present {
			faults[n.name] = strength
		}
	}
	return faults
}

// String returns the configuration as one line.
func (c Config) String() string {
	m := &c.Machine
	var b strings.Builder
	fmt.Fprintf(&b, "seed=%d for=%s stores=%d/%d schedulers=%d clients=%d/%s tick=%s election=%d/%d prevote=%t lease=%s",
		c.Seed, c.Duration, c.Replicas, c.Stores, c.Schedulers, c.Clients, c.Think, c.Tick, m.HeartbeatTicks, m.ElectionTicks,
		m.PreVote,
		time.Duration(m.LeaseDuration))
	fmt.Fprintf(&b, " gc=%d/%d/%d report=%d sleep=%d workers=%d", m.LogGC.Ticks, m.LogGC.Threshold, m.LogGC.Count,
		m.RegionHeartbeatTicks, m.HibernateTicks, c.RaftWorkers)
	r := &m.Raft
	fmt.Fprintf(&b, " raft=%d,%d,%d,%d,%d,%d,%d,%d,%d", r.MaxSizePerMsg, r.MaxCommittedPerReady, r.MaxUncommitted,
		r.MaxInflightBytes, r.MaxInflightMsgs,
		r.MaxCached, r.MaxEntry, r.MaxBatch, r.MaxMemory)
	x := &m.Split
	fmt.Fprintf(&b, " split=%d/%d,%d/%d,%d,%d,%d padding=%d replicareads=%g",
		x.SplitSize, x.MaxSize, x.SplitKeys, x.MaxKeys, x.Diff, x.Batch, x.CheckTicks, c.Padding, c.ReplicaReads)
	l := &c.Limits
	fmt.Fprintf(&b, " limits=%d,%d,%d,%d", l.MailboxMessages, l.ProposalBytes, l.Reads, l.LogQueueBytes)
	w := &c.Weather
	fmt.Fprintf(&b, " net=%s-%s,%.3f,%.3f,%.3f:%s faults=", w.MinDelay, w.MaxDelay, w.Loss, w.Duplicate, w.Slow,
		w.SlowDelay)
	for i, name := range slices.Sorted(maps.Keys(c.Faults)) {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(&b, "%s:%g", name, c.Faults[name])
	}
	fmt.Fprintf(&b, " lost=%s merge=%s varied=%t patience=%s txn=%t versions=%s ttl=%t keyspaces=%t gather=%s enginelog=%t", c.LostAfter, c.MergeAfter,
		c.Varied,
		c.SnapshotPatience, c.Txn, c.VersionLife, c.TTL, c.Keyspaces, c.Gather, c.EngineLog)
	if c.Txn {
		fmt.Fprintf(&b, " txncache=%d memorylocks=%d hotkeys=%t careless=%t own=%g", c.TxnCache, c.LocksInMemory, c.HotKeys,
			c.Careless, c.OwnClient)
	}
	if c.Keyspaces {
		fmt.Fprintf(&b, " grants=%t tenant=%t", c.Grants, c.hasTenant())
	}
	if c.Crowded {
		b.WriteString(" crowded=true")
	}
	if c.ChangesKind {
		b.WriteString(" changeskind=true")
	}
	return b.String()
}
