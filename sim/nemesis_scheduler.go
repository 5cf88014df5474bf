package sim

import (
	"time"

	"github.com/shoal-kv/shoal/sim/world"
)

// The schedulers, most often their leader, die, are suspended, are cut off from the others, or have their
// clocks changed. The other nemeses affect them too, but rarely.

func schedulerNemeses() []nemesis {
	return []nemesis{{name: "scheduler", every: 10 * time.Second, draw: drawScheduler, do: doScheduler}}
}

// leadingScheduler in a step means the scheduler that leads at that moment.
const leadingScheduler = "scheduler"

func drawScheduler(d *draft) Step {
	s := Step{Who: []string{leadingScheduler}, For: d.between(300*time.Millisecond, 20*time.Second)}
	if d.rng.IntN(4) == 0 {
		s.Who[0] = schedulerName(1 + d.rng.IntN(d.cfg.Schedulers))
	}
	s.How = pick(d.rng, "kill", "suspend", "isolate", "calendar", "drift")
	switch s.How {
	case "isolate":
		for i := range d.cfg.Schedulers {
			s.With = append(s.With, schedulerName(i+1))
		}
	case "calendar":
		s.Amount = d.jump()
	case "suspend":
		s.For = pick(d.rng, s.For, d.errorUpTo(20*time.Second)) // many pauses must outlast the leader's lease
	case "drift":
		s.Amount = drawDrift(d).Amount
	}
	return s
}

func doScheduler(c *Cluster, s Step) (func(), bool) {
	switch s.How {
	case "kill":
		return doKill(c, s)
	case "suspend":
		return doSuspend(c, s)
	case "calendar":
		return doCalendar(c, s)
	case "drift":
		return doDrift(c, s)
	}
	return doPartition(c, s)
}

// leadingProcess returns the process of the leading scheduler, or nil if there is none.
func (g *schedulers) leadingProcess() *world.Process {
	if t := g.leading(); t != nil {
		return t.s.p
	}
	return nil
}
