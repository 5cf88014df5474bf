package sim

import (
	"time"

	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/sim/world"
)

// ticker calls a store's raft worker like time.Ticker: at fixed intervals of the store's clock. If the worker
// does not receive a tick in time, only this one waits for it, and the next one may follow at once. After a
// pause of the process there may be one additional tick.
type ticker struct {
	// due is the time of the next tick, on the store's clock.
	due int64
	// missed is set while a tick waits for the worker. stalls counts the faults that stall the worker.
	missed bool
	stalls int
}

func (s *store) startTicker() {
	s.ticker = ticker{due: s.p.Monotonic()}
	s.awaitTick()
}

// awaitTick schedules the next tick in the future.
func (s *store) awaitTick() {
	every, now := int64(s.settings.tick), s.p.Monotonic()
	s.ticker.due += every * max(1, (now-s.ticker.due)/every+1)
	late := world.Between(s.disk.Rand, 0, s.settings.tick/20)
	s.p.After(time.Duration(s.ticker.due-now)+late, func() {
		if s.ticker.stalls > 0 {
			s.ticker.missed = true
		} else {
			s.tick()
		}
		if s.p.Up() {
			s.awaitTick()
		}
	})
}

func (s *store) tick() {
	if !s.still {
		s.ended(s.step.Tick())
		s.pump()
	}
}

// stall stops the raft worker until the returned function is called.
func (s *store) stall() (resume func()) {
	life := s.p.Life()
	s.ticker.stalls++
	return func() {
		if s.p.Life() != life {
			return
		}
		if s.ticker.stalls--; s.ticker.stalls > 0 {
			return
		}
		if s.ticker.missed {
			s.ticker.missed = false
			s.tick()
		}
		s.pump()
	}
}

// stands reports whether a worker is stalled.
func (s *store) stands(kind raftstore.WorkerKind) bool {
	return s.stalled[kind] || kind == raftstore.RaftWorker && s.ticker.stalls > 0
}

func tickerNemeses() []nemesis {
	return []nemesis{{name: "ticks", every: 2 * time.Second, draw: drawTicks, do: doTicks}}
}

// drawTicks draws a pause of a store's raft worker, after which ticks follow each other at once. The other
// workers continue.
func drawTicks(d *draft) Step {
	return Step{Who: d.store(), For: d.between(10*time.Millisecond, time.Second)}
}

func doTicks(c *Cluster, s Step) (func(), bool) {
	var resume []func()
	for _, st := range c.whoStores(s) {
		if st.p.Up() {
			resume = append(resume, st.stall())
		}
	}
	return func() {
		for _, r := range resume {
			r()
		}
	}, len(resume) > 0
}
