package sim

import (
	"fmt"
	"time"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// The stores of a cluster may have different settings, and a store gets new settings only when it starts.

// settings are the settings of a store that could affect the safety of other stores.
type settings struct {
	tick                          time.Duration
	electionTicks, heartbeatTicks int
	lease                         machine.Instant
}

// anyLease is longer than every election timeout. The product itself must limit a leader's lease.
const anyLease = machine.Instant(time.Hour)

func (c *Config) settings() settings {
	m := &c.Machine
	return settings{c.Tick, m.ElectionTicks, m.HeartbeatTicks, m.LeaseDuration}
}

// apply sets the settings in a machine's configuration. Other durations that are counted in ticks stay the
// same.
func (s settings) apply(m *machine.Config, tick time.Duration) {
	m.TickInterval, m.LeaseDuration = machine.Instant(s.tick), s.lease
	m.ElectionTicks, m.HeartbeatTicks = s.electionTicks, s.heartbeatTicks
	m.RegionHeartbeatTicks = max(1, m.RegionHeartbeatTicks*int(tick/time.Millisecond)/max(1, int(s.tick/time.Millisecond)))
}

// drawSettings draws a starting store's settings: its last ones, or new ones. Election timeouts differ at
// most by a factor of two, as the manual demands. Otherwise the liveness messages of the slowest store would
// arrive too late for the others, which would never give it a leader.
func (s *store) drawSettings() {
	if s.lives == 1 {
		s.settings = s.c.cfg.settings()
	}
	rng := world.Stream(s.c.cfg.Seed, fmt.Sprintf("settings/%s/%d", s.p.Name, s.lives))
	if !s.c.cfg.Varied || s.lives > 1 && rng.IntN(2) == 0 {
		return
	}
	s.settings = s.c.cfg.settings()
	shorterTick, moreTicks := rng.IntN(3) > 0, rng.IntN(3) == 0
	if shorterTick {
		s.settings.tick /= 2
	}
	if shorterTick && moreTicks {
		s.settings.electionTicks *= 2
	}
	s.settings.lease = pick(rng, 0, anyLease, anyLease, anyLease)
}
