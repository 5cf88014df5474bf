package sim

import (
	"time"

	"github.com/shoal-kv/shoal/sim/world"
)

// noticeLoss models the transport's report that it cannot reach a store. The report may be so late that the
// store runs again. Half of the crashes are those of a whole machine, whose connections do not break.
func (s *store) noticeLoss(to *store) {
	if to.p.Up() || (to.lives+s.c.cfg.Seed)%2 == 0 || s.lost[to.id] {
		return
	}
	id := to.id
	s.lost[id] = true
	s.p.After(world.Between(s.random, time.Millisecond, time.Second), func() {
		delete(s.lost, id)
		s.st.Unreachable(id)
		s.pump()
	})
}
