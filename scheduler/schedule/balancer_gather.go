package schedule

import (
	"cmp"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// gatherLeader keeps leaders together while no store is short of CPU: of a region's stores, the one with the
// highest leader weight leads, and among equal weights the one with the lowest ID. Leaders on one store share
// the batches of clients, raft's messages and the syncs of the log, so each request costs less. But the loss
// of that store stops all its regions for an election, which is why this balancer does not run by default.
type gatherLeader struct {
	// spread is true while the other balancers spread the leaders.
	spread bool
	// shortAt is the last time at which a store was short of CPU, and watchedAt the last time at which the
	// balancer checked that.
	shortAt, watchedAt time.Time
}

const (
	// A store is short of CPU if it uses shortOfCPU percent of its cores.
	shortOfCPU = 80
	// Leaders are gathered again after spreadFor, if the percentages of all stores add up to at most
	// fitsOneStore. With a limit for each store, the same load would move the leaders back and forth.
	spreadFor    = 10 * time.Minute
	fitsOneStore = 60
	// A longer time between two rounds means that the balancer was paused, or ran on another scheduler.
	longestRoundGap = 2 * maxBackoff
)

// newGatherLeader returns the balancer. It gathers at once if an administrator adds it to a working
// scheduler, but not if a new term loads it.
func (c *Coordinator) newGatherLeader(now time.Time) *gatherLeader {
	if c.prepared {
		return &gatherLeader{watchedAt: now}
	}
	return &gatherLeader{}
}

func (g *gatherLeader) schedule(j *job) {
	if j.now.Sub(g.watchedAt) > longestRoundGap {
		// The balancer may have missed a shortage. Three stores at 55 % are not short of CPU, but one store could
		// not carry their load. So the sum decides, and it needs a report of each store.
		unreported := func(s *cluster.Store) bool { return s.Heard.IsZero() && !s.Silent(j.now) }
		if slices.ContainsFunc(j.alive(), unreported) {
			j.idle("not all stores have reported their CPU use yet")
			return
		}
		g.spread = true
	}
	g.watchCPU(j)
	if g.spread {
		j.idle("the leaders stay spread until no store has been short of CPU for %.0f minutes, and one store could "+
			"carry the load", spreadFor.Minutes())
		return
	}
	room := min(j.w.cfg.Batches(), j.ctl.Room(operator.Leader))
	if room <= 0 {
		j.idle("there are as many leader operators as may be (leader-schedule-limit)")
		return
	}
	most := 0
	for _, s := range j.alive() {
		if leaders := j.cl.Tally(s.ID()).Leaders; leaders > most {
			most = leaders
			j.idle("store %d leads %d of %s", s.ID(), leaders, plural(j.cl.RegionCount(), "region"))
		}
	}
	for _, s := range j.alive() {
		for try := 0; try < tries && j.done < room && j.givesLead(s); try++ {
			if r := j.draw(s.ID(), cluster.Leads); r != nil && !j.ctl.Has(r.ID()) && !j.justSplit(r) {
				j.gather(r, s)
			}
		}
	}
}

func (g *gatherLeader) watchCPU(j *job) {
	g.watchedAt = j.now
	sum := uint64(0)
	for _, s := range j.alive() {
		if s.State(j.now) != cluster.Up {
			continue
		}
		sum += s.Stats.CPU
		if s.Stats.CPU >= shortOfCPU {
			g.spread, g.shortAt = true, j.now
		}
	}
	if sum <= fitsOneStore && j.now.Sub(g.shortAt) >= spreadFor {
		g.spread = false
	}
}

// gather moves a region's leader to the most preferred store that may lead it.
func (j *job) gather(r *cluster.Region, from *cluster.Store) {
	to := from
	for _, p := range j.canLead(r) {
		if s := j.cl.Store(p.StoreId); s != nil && gathersBefore(s, to) && j.leads(s) {
			to = s
		}
	}
	if to != from {
		j.add(transfer("gather-leader", operator.Low, operator.Leader, r, to.ID()))
	}
}

// gathersBefore reports whether store a is preferred to store b.
func gathersBefore(a, b *cluster.Store) bool {
	return cmp.Or(cmp.Compare(b.Tuning.LeaderWeight, a.Tuning.LeaderWeight), cmp.Compare(a.ID(), b.ID())) < 0
}

// gathers reports whether leaders are kept together, so that no balancer may spread them.
func (c *Coordinator) gathers(now time.Time) bool {
	for _, w := range c.workers {
		if g, ok := w.do.(*gatherLeader); ok {
			return !g.spread && !now.Before(w.paused)
		}
	}
	return false
}
