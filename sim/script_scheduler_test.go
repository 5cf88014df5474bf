package sim

import (
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/sim/world"
)

// This file has the steps for the leading scheduler. Probes continuously request timestamps and IDs.

// schedulers changes the leading scheduler: it cuts it off from the others, but not from its clients,
// suspends it, suspends it between the grant of a timestamp and the answer, or turns its calendar back by an
// hour. With heal, all schedulers run and are connected. With right, their clocks are correct.
func (s *script) schedulers(w []string) error {
	switch w[0] {
	case "heal":
		s.c.net.HealAll()
		for _, m := range s.c.sched.members {
			m.p.Resume()
		}
		return nil
	case "right":
		for _, m := range s.c.sched.members {
			m.p.SetWallRight()
		}
		return nil
	case "idle":
		s.c.sched.limit("leader", "region", "replica", "merge")
		return nil
	}
	var leader *world.Process
	if err := s.until(30*time.Second, func() bool {
		leader = s.c.sched.leadingProcess()
		return leader != nil
	}); err != nil {
		return err
	}
	switch w[0] {
	case "cut":
		for _, m := range s.c.sched.members {
			if m.p != leader {
				s.c.net.Cut(leader, m.p)
				s.c.net.Cut(m.p, leader)
			}
		}
	case "suspend":
		leader.Suspend()
	case "grant":
		s.c.sched.leading().timestamps(1, func(any) {})
		leader.Suspend()
	case "back":
		leader.StepWall(-time.Hour)
	default:
		return errors.Errorf("cannot do %s to a scheduler", w[0])
	}
	return nil
}
