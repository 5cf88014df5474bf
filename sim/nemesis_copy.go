package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/sim/world"
)

// A store's disk is copied while the store is down, and both are started, the copy on another machine. The
// schedulers accept one of them as the store. The other one must serve nothing, because it lacks the votes
// and entries that the accepted one has acknowledged since.

func copyNemeses() []nemesis {
	return []nemesis{{name: "copy", every: 20 * time.Second, draw: drawCopy, do: doCopy}}
}

// These are the variants, named for the disk that is started first.
const (
	originalFirst = "original-first"
	copyFirst     = "copy-first"
)

func drawCopy(d *draft) Step {
	s := Step{Who: d.stores(1), How: originalFirst, For: d.between(time.Millisecond, 10*time.Second)}
	if world.Chance(d.rng, 0.5) {
		s.How = copyFirst
	}
	return s
}

func doCopy(c *Cluster, s Step) (func(), bool) {
	who := c.whoStores(s)
	if len(who) == 0 || !who[0].p.Up() {
		return nil, false
	}
	first := who[0]
	first.kill()
	second := first.copied()
	if s.How == copyFirst {
		first, second = second, first
	}
	first.start()
	return second.start, true
}

// rivalry is the state of a store whose disk was copied, until the schedulers have accepted one of the disks.
type rivalry uint8

const (
	// unrivalled: no other disk claims to be this store.
	unrivalled rivalry = iota
	// rival: it may start after the schedulers have accepted it.
	rival
	// asking: it has asked the schedulers.
	asking
	// out: the schedulers have accepted another disk, which is final.
	out
)

// firstCopy is the ID of the first process that runs on a copied disk.
const firstCopy = 401

// copied copies the disk of a store that is down or suspended. It returns a rival store on another machine.
func (s *store) copied() *store {
	n := len(s.c.copies)
	twin := newStore(s.c, s.id)
	twin.p = s.c.w.NewProcess(firstCopy+n, fmt.Sprintf("%s-copy-%d", storeName(s.id), n+1))
	twin.safePoint = s.safePoint
	twin.disk = s.disk.Copy(s.c.w, twin.p.Name)
	twin.lives, twin.settings, twin.random = s.lives+1<<20, s.settings, s.c.w.Rand(twin.p.Name+"/starts")
	s.rivalry, twin.rivalry = rival, rival
	s.c.copies = append(s.c.copies, twin)
	return twin
}

// contend asks the schedulers to accept this start, like kv/node at every start. The process does nothing
// else until then.
func (s *store) contend() {
	if s.rivalry != rival {
		return
	}
	s.rivalry = asking
	var err error
	if s.starts, err = s.beginStart(); err != nil {
		s.ended(err)
		return
	}
	g := s.c.sched
	g.register(s, g.founder, func(refusal error) {
		if refusal != nil {
			s.rivalry = out
			s.c.w.Trace.Tell(world.Fault, nil, nil, s.p.Name+" stays out: "+refusal.Error())
			return
		}
		s.rivalry = unrivalled
		s.takePlace()
		s.start()
	})
}

// takePlace makes this process the store with its id.
func (s *store) takePlace() {
	i := slices.IndexFunc(s.c.stores, func(other *store) bool { return other.id == s.id })
	if was := s.c.stores[i]; was != s {
		if was.p.Up() {
			s.c.checker.Killed(s.id)
		}
		s.c.stores[i] = s
		s.c.copies = append(s.c.copies, was)
	}
}

// at returns the store that has or had this address, or nil.
func (c *Cluster) at(address string) *store {
	for _, s := range slices.Concat(c.stores, c.copies) {
		if s.address() == address {
			return s
		}
	}
	return nil
}
