package schedule

import (
	"slices"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// A store's load is the cost of its peers (cluster.Cost) for each of its cores. Its measured CPU time would
// be a worse guide: that includes compactions and backups, shows a move only much later, and grows little
// with the requests, because a busier store makes larger batches. The measurement only shows whether the
// store is short of CPU.

const (
	// Load leaves a store that has more than overloaded times the mean load, and goes to a store that has less
	// than underloaded times the mean.
	overloaded, underloaded = 1.1, 0.75
	// Loads are estimated from samples. So the target of a move must stay below the source's former load by
	// storeNoise of that load, even if the region costs regionNoise times its estimate (P7).
	storeNoise, regionNoise = 0.1, 1.2
	// worthCopying is the cost of a store's peers, in microseconds per second, below which no data is copied
	// because of it.
	worthCopying = 5000
)

// loads compares the stores that are up.
type loads struct {
	// stores are ordered by descending load. They and the mean omit a store that is held back for its stalls,
	// which leads nothing and is often paused, and so would always seem the best target.
	stores []*cluster.Store
	cost   map[uint64]int64
	mean   float64
	// knowsCores is false unless all stores report their cores. If it is false, all stores count as having the
	// same number of cores.
	knowsCores bool
}

// loads returns the loads as they will be after the operators in flight.
func (c *Coordinator) loads(now time.Time) *loads {
	l := &loads{cost: make(map[uint64]int64), knowsCores: true}
	for _, s := range c.alive() {
		if s.State(now) == cluster.Up {
			l.stores = append(l.stores, s)
			l.cost[s.ID()] = c.comingCost(s)
			l.knowsCores = l.knowsCores && s.Self.Load.Cores > 0
		}
	}
	l.stores = slices.DeleteFunc(l.stores, c.holdsBack)
	var cost, cores float64
	for _, s := range l.stores {
		cost, cores = cost+float64(l.cost[s.ID()]), cores+l.cores(s)
	}
	if cost > 0 {
		l.mean = cost / cores
	}
	l.stores = ranked(l.stores, l.of)
	return l
}

// comingCost returns the cost of a store's peers after the operators in flight. Those of all balancers count,
// or each would move the same load.
func (c *Coordinator) comingCost(s *cluster.Store) int64 {
	return max(0, c.cl.Tally(s.ID()).Cost+c.ctl.Influences().Of(s.ID()).Cost)
}

func (l *loads) cores(s *cluster.Store) float64 {
	if !l.knowsCores {
		return 1
	}
	return s.Self.Load.Cores
}

// of returns a store's load.
func (l *loads) of(s *cluster.Store) float64 { return float64(l.cost[s.ID()]) / l.cores(s) }

// uneven reports whether load should move from one store to another.
func (l *loads) uneven(from, to *cluster.Store) bool {
	farFromMean := l.of(from) > overloaded*l.mean || l.of(to) < underloaded*l.mean
	return farFromMean && l.of(to) < (1-storeNoise)*l.of(from)
}

// targets returns the stores that should take load from a store, the least loaded first.
func (l *loads) targets(from *cluster.Store) (list []*cluster.Store) {
	for _, to := range slices.Backward(l.stores) {
		if !l.uneven(from, to) {
			break
		}
		if to.Tuning.LeaderWeight > 0 && (!to.ShortOfCPU() || !from.HasSpareCPU()) {
			list = append(list, to)
		}
	}
	return list
}

// gain returns by how much the higher load of two stores falls if a cost moves between them; 0 if it might
// not fall.
func (l *loads) gain(from, to *cluster.Store, cost int64) float64 {
	leaves, arrives := float64(cost)/l.cores(from), float64(cost)/l.cores(to)
	if l.of(to)+regionNoise*arrives >= (1-storeNoise)*l.of(from) {
		return 0
	}
	return min(leaves, l.of(from)-l.of(to)-arrives)
}

// unsettlesLoad reports whether balance-hot-region might undo a move that takes a part of a region's cost to
// another store (P7). The balancers of leaders and of data then choose another region.
func (c *Coordinator) unsettlesLoad(r *cluster.Region, from, to *cluster.Store, cost int64, now time.Time) bool {
	if cost == 0 || !r.Cost.Hot() || !c.balancesLoad(now) {
		return false
	}
	l := loads{knowsCores: from.Self.Load.Cores > 0 && to.Self.Load.Cores > 0}
	source := float64(c.comingCost(from)) / l.cores(from)
	target := float64(c.comingCost(to)+cost) / l.cores(to)
	return target > (1+storeNoise/2)*source || c.hotMoves.forbid(r, to, now)
}

// keepsLeader is unsettlesLoad for a transfer of leadership. It is false if the source has a leader weight of
// 0, because such a store must give up all its leaders.
func (j *job) keepsLeader(r *cluster.Region, from, to *cluster.Store) bool {
	return from.Tuning.LeaderWeight > 0 && j.unsettlesLoad(r, from, to, r.Cost.Leadership(), j.now)
}

// keepsPeer is unsettlesLoad for the move of a peer. It is false if the source lacks space, because disk
// space matters more than load. A peer that is a notable part of the source's load also stays until the
// difference between the stores has lasted. Balance-region tries again and again, and would otherwise at some
// moment find estimates whose noise allows the copy.
func (j *job) keepsPeer(r *cluster.Region, from, to *cluster.Store) bool {
	cost := r.CostOn(from.ID())
	isWatched := j.balancesLoad(j.now) && to.Tuning.LeaderWeight > 0 && !j.holdsBack(to) // see loads.targets
	mayBeNoise := r.Cost.Hot() && j.weighsOn(from, cost) && isWatched && !j.overloadHasLasted(from, to)
	return j.hasSpace(from) && (mayBeNoise || j.unsettlesLoad(r, from, to, cost, j.now))
}

// hasSpace reports whether a store has a region weight above 0 and enough free space. Only then may its load
// decide whether its peers move.
func (c *Coordinator) hasSpace(s *cluster.Store) bool {
	return s.Tuning.RegionWeight > 0 && (s.Used() <= c.cfg.HighSpaceRatio || c.nearlyEmpty(s))
}

// balancesLoad reports whether balance-hot-region works.
func (c *Coordinator) balancesLoad(now time.Time) bool {
	runs := func(w *worker) bool { return w.cfg.Name == api.HotRegion && !now.Before(w.paused) }
	allowed := c.cfg.HotRegionScheduleLimit > 0 && !c.cfg.HaltScheduling
	return allowed && slices.ContainsFunc(c.workers, runs) && !c.gathers(now)
}
