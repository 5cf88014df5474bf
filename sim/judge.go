package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"runtime/debug"
	"sort"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/sim/disk"
	"github.com/shoal-kv/shoal/sim/world"
)

const (
	// recovery is the time limit for the recovery of a healed cluster: every region answers and every replica is
	// complete.
	recovery = 60 * time.Second
	// rereading is the time in which the watcher must have all changes. After the last change of a region, it
	// may have to read all versions again, in pages with two or three rows.
	rereading = 10 * recovery
	// searchSteps limits the search for a valid order in one group of keys.
	searchSteps = 2_000_000
)

// judge checks the end of a run. All faults are healed and every process runs. Within the time of recovery
// every operation must be answered, every region must have one leader and all its replicas, and the replicas
// must be equal. Leaders must be distributed as evenly as the replicas allow, and the schedulers' state must
// match the stores. Then the schedulers must find nothing more to do. P7: if they continue to move regions
// without a reason, their rules are wrong. Finally, the results that clients saw in the whole run must be
// linearizable.
func (c *Cluster) judge() {
	deadline := c.w.Now() + world.Time(recovery)
	c.sched.calm()
	for _, cl := range c.clients {
		cl.resting = true
	}
	if x := c.tenant; x != nil {
		x.resting = true
		c.w.RunWhile(deadline, func() bool { return x.busy })
		if x.busy && !c.w.Halted() {
			c.violate("a keyspace is not deleted %s after healing: %s", recovery, c.lacking())
		}
	}
	c.w.RunWhile(deadline, c.clientsBusy)
	c.sweep(deadline)
	c.stopComparisons(deadline)
	c.settle(deadline)
	if c.txns != nil {
		c.txns.caughtUp(c.w.Now() + world.Time(rereading))
	}
	c.rest()
	c.drain()
	if c.w.Halted() {
		return
	}
	c.compareReplicas()
	if c.txns != nil && c.txns.rawWatcher != nil {
		c.txns.rawWatcher.checkRaw()
	}
	if c.txns != nil {
		c.txns.judge()
	}
	v := c.history.Check(groupOf, searchSteps)
	c.result.Counts.Unknown = v.Unknown
	if v.Violation != "" {
		c.violate("%s", v.Violation)
	}
}

// guard converts a panic of the product into a violation. In a real store it would end the process.
func (c *Cluster) guard(run func()) {
	defer func() {
		if what := recover(); what != nil {
			c.violate("panic: %v", what)
			c.w.Trace.Tell(world.Fault, nil, nil, string(debug.Stack()))
		}
	}()
	run()
}

func (c *Cluster) clientsBusy() bool {
	for _, cl := range c.clients {
		if cl.busy {
			return true
		}
	}
	return false
}

// sweep writes to every group of keys and reads all keys, with one client for each set of keys.
func (c *Cluster) sweep(deadline world.Time) {
	if len(c.clients) == 0 || c.w.Halted() {
		return
	}
	if c.clientsBusy() {
		c.violate("a client's operation is not over %s after healing", recovery)
		return
	}
	sweeping := 0
	for _, cl := range c.clients[:min(len(c.clients), len(c.spaces))] {
		sweeping++
		if end := func() { sweeping-- }; cl.keys.txn {
			c.txns.sweep(cl, deadline, end)
		} else {
			c.sweepRaw(cl, deadline, end)
		}
	}
	c.w.RunWhile(deadline, func() bool { return sweeping > 0 })
	if sweeping > 0 && !c.w.Halted() {
		c.violate("not every operation is answered, or not every transaction is over, %s after healing: %s", recovery, c.lacking())
	}
}

func (c *Cluster) sweepRaw(cl *client, deadline world.Time, end func()) {
	var tasks []*task
	for _, g := range cl.keys.groups {
		tasks = append(tasks, cl.put(g.keys[0], g.swaps()))
	}
	tasks = append(tasks, cl.scan(cl.keys.start, cl.keys.end, allKeys))
	var next func()
	next = func() {
		if len(tasks) == 0 {
			end()
			return
		}
		t := tasks[0]
		tasks = tasks[1:]
		cl.timeout = time.Duration(deadline - c.w.Now())
		cl.do(t, func(ok bool) {
			if !ok {
				c.violate("a %s at %q is not answered %s after healing", t.name, t.keys[0], recovery)
				return
			}
			next()
		})
	}
	next()
}

// settle waits until every region is complete.
func (c *Cluster) settle(deadline world.Time) {
	for !c.w.Halted() {
		lacking := c.lacking()
		if lacking == "" {
			return
		}
		if c.w.Now() >= deadline {
			c.violate("%s after healing %s", recovery, lacking)
			return
		}
		c.w.RunUntil(c.w.Now() + world.Time(100*time.Millisecond))
	}
}

// quiet is how long the schedulers must find nothing to do. Each of them checks again within half of this
// time.
const quiet = 10 * time.Second

// rest waits until the schedulers have nothing to do, and checks that the cluster is still correct. The time
// limit starts again whenever the number of regions grows, because the stores then still split regions.
func (c *Cluster) rest() {
	if c.sched.off || c.w.Halted() {
		return
	}
	deadline := c.w.Now() + world.Time(recovery)
	var term *schedulerTerm
	var made uint64
	most := 0
	for since := c.w.Now(); c.w.Now() < since+
		world.Time(quiet); c.w.RunUntil(c.w.Now() + world.Time(100*time.Millisecond)) {
		t := c.sched.leading()
		if t != nil && t.m.Cluster.RegionCount() > most {
			most, deadline = t.m.Cluster.RegionCount(), c.w.Now()+world.Time(recovery)
		}
		if t == nil || t != term || t.made() != made {
			if since = c.w.Now(); since > deadline {
				c.violate("the schedulers find no rest %s after the cluster is right: %s", recovery, c.sched.busyWith())
			}
			if term = t; t != nil {
				made = t.made()
			}
		}
		if c.w.Halted() {
			return
		}
	}
	// A store may propose an entry by itself at any time, for example to compact the log.
	for deadline = c.w.Now() + world.Time(quiet); c.lacking() != ""; c.w.RunUntil(c.w.Now() +
		world.Time(100*time.Millisecond)) {
		if c.w.Now() >= deadline {
			c.violate("at rest %s", c.lacking())
		}
		if c.w.Halted() {
			return
		}
	}
}

// drain checks that no request, latch, waiter or queue remains in a store. Delayed copies of requests may
// still arrive, so each store need only be idle at some moment.
func (c *Cluster) drain() {
	for _, s := range c.stores {
		busy := func() bool { return s.p.Up() && s.front.busy() != "" }
		c.w.RunWhile(c.w.Now()+world.Time(recovery), busy)
		if busy() && !c.w.Halted() {
			c.violate("at rest, on store %d, %s", s.id, s.front.busy())
		}
	}
}

// shown is what the stores' views show of one region.
type shown struct {
	id      uint64
	leader  *store
	region  *metapb.Region // the leader's
	applied uint64         // the leader's
	on      []*store
	leaders int
}

// regions returns the content of the stores' views, ordered by region ID.
func (c *Cluster) regions() []*shown {
	byID := make(map[uint64]*shown)
	var all []*shown
	for _, s := range c.stores {
		if !s.p.Up() {
			continue
		}
		s.st.Views(func(id uint64, v *machine.RegionView) bool { // order-free: sorted below
			if !v.Initialized {
				return true
			}
			r := byID[id]
			if r == nil {
				r = &shown{id: id}
				byID[id], all = r, append(all, r)
			}
			r.on = append(r.on, s)
			if v.IsLeader && v.Ready {
				r.leaders++
				r.leader, r.region, r.applied = s, v.Region, s.appliedIndex(id)
			}
			return true
		})
	}
	sort.Slice(all, func(i, j int) bool { return all[i].id < all[j].id })
	return all
}

func (s *store) appliedIndex(regionID uint64) uint64 {
	state := new(raft_serverpb.RaftApplyState)
	if b := s.read(s.disk.State, keys.ApplyState(regionID)); b != nil {
		s.c.must(state.Unmarshal(b))
	}
	return state.AppliedIndex
}

// lacking describes what the cluster lacks to be complete. It returns an empty string if nothing is missing.
func (c *Cluster) lacking() string {
	if what := cmp.Or(c.hollow(), c.tenant.leftover()); what != "" {
		return what
	}
	regions := c.regions()
	for _, r := range regions {
		if r.leaders != 1 {
			return fmt.Sprintf("region %d has %d leaders that are ready", r.id, r.leaders)
		}
		if what := c.lacks(r); what != "" {
			return fmt.Sprintf("region %d, led by store %d: %s%s", r.id, r.leader.id, what, c.sched.why(r.id))
		}
	}
	sort.Slice(regions, func(i, j int) bool {
		return bytes.Compare(regions[i].region.StartKey,
			regions[j].region.StartKey) < 0
	})
	var end []byte
	for i, r := range regions {
		if !bytes.Equal(end, r.region.StartKey) || i > 0 && len(end) == 0 {
			return fmt.Sprintf("no region begins where the one before ends, at %q: the next is region %d at %q", end, r.id,
				r.region.StartKey)
		}
		end = r.region.EndKey
	}
	if len(regions) == 0 || len(end) > 0 {
		return fmt.Sprintf("no region holds the keys from %q on", end)
	}
	return c.sched.settled()
}

// hollow returns a peer that has no data and is unlikely to get any, because an old message created it.
func (c *Cluster) hollow() (what string) {
	for _, s := range c.stores {
		if !s.p.Up() {
			continue
		}
		s.st.Views(func(id uint64, v *machine.RegionView) bool { // order-free: the greatest text
			if text := fmt.Sprintf("store %d has peer %d of region %d without data", s.id, v.PeerID, id); !v.Initialized &&
				!v.Gone && text > what {
				what = text
			}
			return true
		})
	}
	return what
}

func (c *Cluster) lacks(r *shown) string {
	if key := c.undivided(r.region); key != nil {
		return fmt.Sprintf("it is not divided at the boundary %X of a keyspace", key)
	}
	if want := min(c.cfg.Replicas, len(c.stores)); len(r.region.Peers) < want {
		return fmt.Sprintf("it has %d peers, not %d", len(r.region.Peers), want)
	}
	for _, p := range r.region.Peers {
		if p.Role != metapb.PeerRole_Voter {
			return fmt.Sprintf("peer %d is a %s", p.Id, p.Role)
		}
		s := c.storeWith(p.StoreId)
		if s == nil || !s.p.Up() {
			return fmt.Sprintf("store %d is down", p.StoreId)
		}
		v := s.st.View(r.id)
		switch {
		case v == nil || v.Gone || v.PeerID != p.Id || !v.Initialized:
			return fmt.Sprintf("peer %d on store %d is not there", p.Id, p.StoreId)
		case !region.SameEpoch(v.Region.RegionEpoch, r.region.RegionEpoch):
			return fmt.Sprintf("peer %d on store %d has epoch %v, not %v", p.Id, p.StoreId, v.Region.RegionEpoch,
				r.region.RegionEpoch)
		case s.appliedIndex(r.id) != r.applied:
			return fmt.Sprintf("peer %d on store %d has applied index %d, not %d", p.Id, p.StoreId, s.appliedIndex(r.id),
				r.applied)
		}
	}
	for _, s := range r.on {
		if region.FindPeerOn(r.region, s.id) == nil {
			return fmt.Sprintf("store %d still has a peer of it", s.id)
		}
	}
	return ""
}

// compareReplicas computes the fingerprints of all replicas again and compares them. It also checks that no
// store has data outside its regions: the data of a range must be deleted when the range moves to other
// stores.
func (c *Cluster) compareReplicas() {
	for _, s := range c.stores {
		if key := disk.NewLedger(s.disk.State).Stray(s.regionsOnDisk()); key != "" {
			c.violate("store %d holds the key %q, which none of its regions has", s.id, key)
		}
	}
	for _, r := range c.regions() {
		sum := func(s *store) uint64 {
			ledger := disk.NewLedger(s.disk.State)
			if r.id == c.rot.undecided && c.tied() {
				ledger = s.disk.Ledger // which ignores the changed value
			}
			return ledger.Sum(r.region.StartKey, r.region.EndKey)
		}
		want := sum(r.leader)
		for _, s := range r.on {
			if s.appliedIndex(r.id) == r.applied && sum(s) != want {
				c.violate("region %d: stores %d and %d hold different data at applied index %d", r.id, r.leader.id, s.id, r.applied)
			}
			gaps := func(s *store) string { return string(s.read(s.disk.State, keys.Gaps(r.id))) }
			if s.appliedIndex(r.id) == r.applied && gaps(s) != gaps(r.leader) {
				c.violate("region %d: stores %d and %d have different gaps at applied index %d", r.id, r.leader.id, s.id, r.applied)
			}
		}
	}
}
