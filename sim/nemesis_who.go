package sim

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/sim/world"
)

// This file determines the targets of a nemesis. Steps name them before the run, and the names are resolved
// when a step is performed.

// servers returns the processes that can fail: stores, then schedulers.
func (c *Cluster) servers() []*world.Process {
	var ps []*world.Process
	for _, s := range c.stores {
		ps = append(ps, s.p)
	}
	return append(ps, c.sched.processes()...)
}

// processes returns all processes.
func (c *Cluster) processes() []*world.Process {
	ps := c.servers()
	for _, cl := range c.clients {
		ps = append(ps, cl.p)
	}
	return ps
}

// kill ends a process as if its machine had crashed.
func (c *Cluster) kill(p *world.Process) {
	if s := c.storeOf(p); s != nil {
		s.kill()
	} else if m := c.sched.member(p); m != nil {
		m.kill()
	} else {
		p.Kill()
	}
}

// revive starts a process that is down.
func (c *Cluster) revive(p *world.Process) {
	if s := c.storeOf(p); s != nil {
		s.start()
	} else if m := c.sched.member(p); m != nil {
		m.start()
	} else if !p.Up() {
		p.Start()
	}
}

// storeWith returns the store that has this ID at present. It returns nil if the store's disk was lost,
// because the machine then has another ID.
func (c *Cluster) storeWith(id uint64) *store {
	for _, s := range c.stores {
		if s.id == id {
			return s
		}
	}
	return nil
}

func (c *Cluster) storeOf(p *world.Process) *store {
	for _, s := range c.stores {
		if s.p == p {
			return s
		}
	}
	return nil
}

// who returns the processes that a step names. If there is no leader, "leader" selects none.
func (c *Cluster) who(s Step, names []string) []*world.Process {
	var found []*world.Process
	for _, name := range names {
		for _, p := range c.processes() {
			if p.Name == name || name == leader && p == c.leaderOf(s.Key) || name == follower && p == c.followerOf(s.Key) ||
				name == leadingScheduler && p == c.sched.leadingProcess() {
				found = append(found, p)
				break
			}
		}
	}
	return found
}

// whoStores returns the stores among them.
func (c *Cluster) whoStores(s Step) []*store {
	var found []*store
	for _, p := range c.who(s, s.Who) {
		if st := c.storeOf(p); st != nil {
			found = append(found, st)
		}
	}
	return found
}

// views returns the views of the running stores, by region and store.
func (c *Cluster) views() map[uint64]map[uint64]*machine.RegionView {
	all := make(map[uint64]map[uint64]*machine.RegionView)
	for _, s := range c.stores {
		if !s.p.Up() {
			continue
		}
		s.st.Views(func(id uint64, v *machine.RegionView) bool { // order-free: a map of them
			if all[id] == nil {
				all[id] = make(map[uint64]*machine.RegionView)
			}
			all[id][s.id] = v
			return true
		})
	}
	return all
}

// leading returns the leader of the newest term.
func leading(views map[uint64]*machine.RegionView) (best *machine.RegionView, store uint64) {
	for id, v := range views { // order-free: one leader a term
		if v.IsLeader && (best == nil || v.Term > best.Term) {
			best, store = v, id
		}
	}
	return best, store
}

// leadership returns the leader of the region that contains a key, and its store. It returns nil if no
// running store has such a leader.
func (c *Cluster) leadership(key []byte) (*machine.RegionView, *store) {
	all := c.views()
	var best *machine.RegionView
	var on *store
	for _, id := range slices.Sorted(maps.Keys(all)) {
		v, at := leading(all[id])
		if v == nil || !region.Contains(v.Region, key) {
			continue
		}
		// An outdated leader may still show its region's former range.
		if best == nil || v.Region.RegionEpoch.GetVersion() > best.Region.RegionEpoch.GetVersion() {
			best, on = v, c.storeWith(at)
		}
	}
	return best, on
}

// initialized reports whether all peers of a region have its data.
func (c *Cluster) initialized(v *machine.RegionView) bool {
	for _, q := range v.Region.Peers {
		s := c.storeWith(q.StoreId)
		if s == nil || !s.p.Up() {
			return false
		}
		if mine := s.st.View(v.Region.Id); mine == nil || mine.PeerID != q.Id || !mine.Initialized {
			return false
		}
	}
	return true
}

// These names in steps stand for processes that are determined when the step is performed.
const (
	leader   = "leader"
	follower = "follower"
)

func (c *Cluster) leaderOf(key string) *world.Process {
	if v, s := c.leadership([]byte(key)); v != nil {
		return s.p
	}
	return nil
}

// followerOf returns the first of the region's other peers.
func (c *Cluster) followerOf(key string) *world.Process {
	v, s := c.leadership([]byte(key))
	if v == nil {
		return nil
	}
	for _, q := range v.Region.Peers {
		if other := c.storeWith(q.StoreId); other != nil && other != s {
			return other.p
		}
	}
	return nil
}

// draft provides the inputs for drawing steps: a nemesis' random stream, and the run's configuration.
type draft struct {
	cfg *Config
	rng *rand.Rand
}

// between draws a duration with a logarithmic distribution.
func (d *draft) between(lo, hi time.Duration) time.Duration {
	ratio := float64(hi) / float64(lo)
	return time.Duration(float64(lo) * math.Pow(ratio, d.rng.Float64())).Truncate(time.Millisecond / 10)
}

// smallestError is the lower end of the sizes of wrong clocks, pauses and delays. The product treats errors
// within a tolerance differently from those beyond it, so a fault that is always large tests only one side.
const smallestError = time.Millisecond

// errorUpTo draws the size of a clock's error, a pause or a delay, with a logarithmic distribution.
func (d *draft) errorUpTo(most time.Duration) time.Duration { return d.between(smallestError, most) }

// amount draws a number from [lo, hi) with a logarithmic distribution.
func (d *draft) amount(lo, hi float64) float64 { return lo * math.Pow(hi/lo, d.rng.Float64()) }

// drawKey draws a key from those that clients use.
func drawKey(rng *rand.Rand) string {
	return fmt.Sprintf("g%02d.%03d/%d", rng.IntN(groupSlots), rng.IntN(2), rng.IntN(groupKeys))
}

// stores returns the names of n stores.
func (d *draft) stores(n int) []string {
	names := make([]string, 0, n)
	for _, i := range d.rng.Perm(d.cfg.Stores)[:n] {
		names = append(names, storeName(uint64(i+1)))
	}
	return names
}

// server returns the name of one process: often a store, sometimes a leader, rarely a scheduler.
func (d *draft) server() string {
	switch x := d.rng.Float64(); {
	case x < 0.15:
		return schedulerName(1 + d.rng.IntN(d.cfg.Schedulers))
	case x < 0.45:
		return leader
	case x < 0.5:
		return follower
	default:
		return d.stores(1)[0]
	}
}

// side divides all processes into two sides, and returns the names of one side.
func (d *draft) side(stores []string) []string {
	who := slices.Clone(stores)
	for i := range d.cfg.Schedulers {
		if world.Chance(d.rng, 0.3) {
			who = append(who, schedulerName(i+1))
		}
	}
	for i := range d.cfg.Clients {
		if world.Chance(d.rng, 0.3) {
			who = append(who, clientName(i))
		}
	}
	return who
}
