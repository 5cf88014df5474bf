package schedule

import (
	"slices"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// A stall can happen to any machine. After manyStalls recent ones, a store leads nothing for firstHold.
// Each further stall doubles that time, up to longestHold.
const (
	manyStalls  = 3
	firstHold   = 30 * time.Second
	longestHold = 10 * time.Minute
)

// StallHold returns for how long after its last heartbeat a store should lead nothing because of its stalls.
func StallHold(s *cluster.Store) time.Duration {
	load := &s.Self.Load
	if load.Stalls < manyStalls {
		return 0
	}
	hold := min(longestHold, firstHold<<min(load.Stalls-manyStalls, 10))
	return max(0, hold-load.SinceStall)
}

// holdsBack reports whether a store gets no leaders and no hot replicas because of its stalls. That applies
// only while most stores do not stall. Otherwise the cause is a common one, and the few other stores would
// get all the work.
func (c *Coordinator) holdsBack(s *cluster.Store) bool {
	if StallHold(s) == 0 || !slices.ContainsFunc(c.workers, func(w *worker) bool { return w.cfg.Name == api.EvictSlow }) {
		return false
	}
	stores, stalling := c.alive(), 0
	for _, other := range stores {
		if StallHold(other) > 0 {
			stalling++
		}
	}
	return 2*stalling < len(stores)
}

// StallRemedy is the advice for a store that stalls.
const StallRemedy = "look for swapping, an overloaded host or a hanging disk at the times of the stalls in the store's log"

// evictStalling moves the remaining leaders away from the stores that holdsBack selects.
func (j *job) evictStalling() {
	for _, s := range j.alive() {
		if j.holdsBack(s) && s.State(j.now) == cluster.Up {
			j.evict(s.ID(), "evict-slow-store")
			j.idle("store %d stalls, and leads nothing that others could lead", s.ID())
		}
	}
}
