package schedule

import (
	"time"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// gatherLeader keeps leaders together while no store is short of CPU: of a region's stores, the one with the
// lowest ID leads. Leaders on one store share the batches of clients, raft's messages and the syncs of the
// log, so each request costs less. But the loss of that store stops all its regions for an election, which is
// why this balancer does not run by default.
type gatherLeader struct {
	// short is the last store that was short of CPU, at shortAt. While it is not 0, the other balancers spread
	// the leaders.
	short   uint64
	shortAt time.Time
}

const (
	// A store is short of CPU if it uses shortOfCPU percent of its cores.
	shortOfCPU = 80
	// Leaders are gathered again after spreadFor, if the percentages of all stores add up to at most
	// fitsOneStore. With a limit for each store, the same load would move the leaders back and forth.
	spreadFor    = 10 * time.Minute
	fitsOneStore = 60
)

func (g *gatherLeader) schedule(j *job) {
	g.watchCPU(j)
	if g.short != 0 {
		j.idle("store %d was short of CPU, so the leaders stay spread until one store could carry the load", g.short)
		return
	}
	room := min(j.w.cfg.Batches(), j.ctl.Room(operator.Leader))
	if room <= 0 {
		j.idle("there are as many leader operators as may be (leader-schedule-limit)")
		return
	}
	j.idle("the leaders are together")
	for _, s := range j.alive() {
		for try := 0; try < tries && j.done < room && j.givesLead(s); try++ {
			if r := j.draw(s.ID(), cluster.Leads); r != nil && !j.ctl.Has(r.ID()) && !j.justSplit(r) {
				j.gather(r)
			}
		}
	}
}

func (g *gatherLeader) watchCPU(j *job) {
	sum := uint64(0)
	for _, s := range j.alive() {
		if s.State(j.now) != cluster.Up {
			continue
		}
		sum += s.Stats.CPU
		if s.Stats.CPU >= shortOfCPU {
			g.short, g.shortAt = s.ID(), j.now
		}
	}
	if sum <= fitsOneStore && j.now.Sub(g.shortAt) >= spreadFor {
		g.short = 0
	}
}

// gather moves a region's leader to the store with the lowest ID that may lead it.
func (j *job) gather(r *cluster.Region) {
	to := r.LeaderStore()
	for _, p := range j.canLead(r) {
		if s := j.cl.Store(p.StoreId); p.StoreId < to && s != nil && j.leads(s) {
			to = p.StoreId
		}
	}
	if to != r.LeaderStore() {
		j.add(transfer("gather-leader", operator.Low, operator.Leader, r, to))
	}
}

// gathers reports whether leaders are kept together, so that no balancer may spread them.
func (c *Coordinator) gathers(now time.Time) bool {
	for _, w := range c.workers {
		if g, ok := w.do.(*gatherLeader); ok {
			return g.short == 0 && !now.Before(w.paused)
		}
	}
	return false
}
