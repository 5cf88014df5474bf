package schedule

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// BalancerConfig is the configuration of a running balancer, or of a default one that was removed.
type BalancerConfig struct {
	Name string `json:"name"`
	// Stores are the stores of evict-leader and grant-leader.
	Stores []uint64 `json:"stores,omitempty"`
	// Batch is the maximum number of operators per round; 0 means the default.
	Batch int `json:"batch,omitempty"`
	// Removed is true if the balancer does not run.
	Removed bool `json:"removed,omitempty"`
}

// DefaultBatch and MaxBatch are the default and the limit for the number of operators per round.
const (
	DefaultBatch = 8
	MaxBatch     = 100
)

// Batches returns the maximum number of operators per round.
func (s BalancerConfig) Batches() int {
	if s.Batch > 0 {
		return s.Batch
	}
	return DefaultBatch
}

// Check returns an error for an invalid configuration.
func (s BalancerConfig) Check() error {
	if s.Batch < 0 || s.Batch > MaxBatch {
		return errors.Errorf("batch is %d; it must lie between 1 and %d", s.Batch, MaxBatch)
	}
	switch s.Name {
	case api.BalanceLeader, api.BalanceRegion, api.HotRegion, api.EvictSlow, api.ShuffleLeader, api.ShuffleRegion,
		api.GatherLeader:
		return nil
	case api.EvictLeader, api.GrantLeader:
		if len(s.Stores) == 0 && !s.Removed {
			return errors.Errorf("%s needs the id of a store", s.Name)
		}
		return nil
	}
	return errors.Errorf("scheduler %q not found", s.Name)
}

// balancer examines the stores, and creates operators for regions that it chooses.
type balancer interface {
	// schedule adds the operators that are useful now. It records in the job what it did, or why it did nothing.
	schedule(j *job)
}

// job is one round of a balancer.
type job struct {
	*Coordinator
	now  time.Time
	w    *worker
	done int
	// limited is true if a store's limit has prevented the move of a chosen region.
	limited bool
}

// add starts an operator; it returns false if that is impossible.
func (j *job) add(op *operator.Operator) bool {
	if err := j.ctl.Add(j.now, op); err != nil {
		j.w.idleReason = err.Error()
		return false
	}
	j.done++
	return true
}

// idle records why nothing was done.
func (j *job) idle(format string, args ...any) { j.w.idleReason = fmt.Sprintf(format, args...) }

const (
	// minBackoff and maxBackoff limit a balancer's pause between two rounds. The pause becomes longer each time
	// there is nothing to do.
	minBackoff = 50 * time.Millisecond
	maxBackoff = 5 * time.Second
	// tries is the number of regions that are drawn from a store before the next store is tried.
	tries = 10
)

// worker is a running balancer.
type worker struct {
	cfg BalancerConfig
	do  balancer
	// next is the time of its next round, backoff its last pause.
	next          time.Time
	backoff       time.Duration
	paused        time.Time
	idleReason    string
	lastRound     time.Time
	operatorCount uint64
}

// SetBalancer starts, changes or removes a balancer.
func (c *Coordinator) SetBalancer(cfg BalancerConfig, now time.Time) error {
	if err := cfg.Check(); err != nil {
		return err
	}
	at := slices.IndexFunc(c.workers, func(w *worker) bool { return w.cfg.Name == cfg.Name })
	switch {
	case cfg.Removed && at >= 0:
		c.workers = slices.Delete(c.workers, at, at+1)
	case cfg.Removed:
	case at >= 0:
		c.workers[at].cfg, c.workers[at].next = cfg, now
	default:
		do := c.newBalancer(cfg.Name, now)
		c.workers = append(c.workers, &worker{cfg: cfg, do: do, next: now, backoff: minBackoff})
		slices.SortFunc(c.workers, func(a, b *worker) int { return strings.Compare(a.cfg.Name, b.cfg.Name) })
	}
	return nil
}

func (c *Coordinator) newBalancer(name string, now time.Time) balancer {
	switch name {
	case api.BalanceLeader:
		return balanceLeader{}
	case api.BalanceRegion:
		return balanceRegion{}
	case api.HotRegion:
		return hotRegion{}
	case api.EvictLeader:
		return evictLeader{}
	case api.GrantLeader:
		return grantLeader{}
	case api.GatherLeader:
		return c.newGatherLeader(now)
	case api.EvictSlow:
		return &evictSlow{}
	case api.ShuffleLeader:
		return shuffleLeader{}
	case api.ShuffleRegion:
		return shuffleRegion{}
	}
	panic("no scheduler is called " + name)
}

// Pause stops a balancer until the given time; it returns false if the balancer does not run.
func (c *Coordinator) Pause(name string, until time.Time) bool {
	for _, w := range c.workers {
		if w.cfg.Name == name {
			w.paused = until
			return true
		}
	}
	return false
}

// BalancerState is the state of a balancer for display.
type BalancerState struct {
	BalancerConfig
	Paused time.Time
	// Why is the reason why it did nothing in its last round, at Looked; empty if it did something.
	Why    string
	Looked time.Time
	// Made is the number of operators that it has created in this term.
	Made uint64
}

// Balancers returns the running balancers.
func (c *Coordinator) Balancers() []BalancerState {
	list := make([]BalancerState, 0, len(c.workers))
	for _, w := range c.workers {
		list = append(list, BalancerState{
			BalancerConfig: w.cfg, Paused: w.paused, Why: w.idleReason, Looked: w.lastRound,
			Made: w.operatorCount,
		})
	}
	return list
}

// work runs the balancers that are due.
func (c *Coordinator) work(now time.Time) {
	for _, w := range c.workers {
		if now.Before(w.next) || now.Before(w.paused) {
			continue
		}
		j := &job{Coordinator: c, now: now, w: w}
		w.idleReason, w.lastRound = "", now
		w.do.schedule(j)
		if w.operatorCount += uint64(j.done); j.done > 0 {
			w.backoff, w.idleReason = minBackoff, ""
		} else {
			w.backoff = min(maxBackoff, w.backoff*13/10)
		}
		w.next = now.Add(w.backoff)
	}
}

// sheds returns the reason why a store should not lead any region; Open if it may lead. One reason is a full
// disk: the store then rejects the writes to the regions that it leads. Under another leader, a region with
// one full store accepts writes.
func (c *Coordinator) sheds(store uint64) Filter {
	if s := c.cl.Store(store); s != nil {
		switch {
		case s.Full():
			return TooFull
		case s.Stats.IsStopping:
			return Stopping
		case c.holdsBack(s):
			return Stalling
		}
	}
	for _, w := range c.workers {
		switch do := w.do.(type) {
		case evictLeader:
			if slices.Contains(w.cfg.Stores, store) {
				return Evicted
			}
		case *evictSlow:
			if do.store == store {
				return Slow
			}
		}
	}
	return Open
}

// SlowStore returns the store that must not lead because it is slow; 0 if there is none.
func (c *Coordinator) SlowStore() uint64 {
	for _, w := range c.workers {
		if slow, ok := w.do.(*evictSlow); ok {
			return slow.store
		}
	}
	return 0
}

// granted reports whether a store must keep all its leaders.
func (c *Coordinator) granted(store uint64) bool {
	for _, w := range c.workers {
		if w.cfg.Name == api.GrantLeader && slices.Contains(w.cfg.Stores, store) {
			return true
		}
	}
	return false
}

// draw returns a random region whose peer on a store has this role; nil if there is none.
func (c *Coordinator) draw(store uint64, role cluster.Role) *cluster.Region {
	n := c.cl.CountOn(store, role)
	if n == 0 {
		return nil
	}
	return c.cl.RegionOn(store, role, c.rng.below(n))
}

// alive returns the stores that are neither being drained nor tombstones.
func (c *Coordinator) alive() []*cluster.Store {
	var list []*cluster.Store
	for _, s := range c.cl.Stores() {
		if s.Meta.State == 0 {
			list = append(list, s)
		}
	}
	return list
}
