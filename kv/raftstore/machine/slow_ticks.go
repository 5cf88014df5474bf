package machine

import (
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/raft"
)

// A region that is written to about once a second never hibernates. With thousands of these, a store spends
// more time on ticks and heartbeats than on the writes, mostly because each peer's memory has left the
// processor's caches since its last tick. So while a store has many awake peers and is short of CPU, the
// peers without work skip ticks:
//
//   - A leader with a lease skips every second tick. It sends half as many heartbeats, which still renew the
//     lease in time.
//   - A follower that hears from its leader is ticked only as often as these heartbeats arrive.
//
// Safety does not depend on ticks (op_hibernate.go). A skipped tick still counts in peer.ticks and in a
// follower's election timeout, so timeouts keep their lengths. The price is that a leader's last heartbeat
// may be twice as old when its store pauses, so a shorter pause causes an election.

// slowTicks is a peer's state.
type slowTicks struct {
	// toSkip is the number of ticks that the peer may still skip, and skipped the number since its last tick.
	toSkip, skipped uint32
}

// allowsSlowTicks reports whether stores with these settings ever skip ticks. With half as many heartbeats,
// an election timeout must still have two, so that one may be lost, and a lease must outlast the next one.
func (m *RaftMachine) allowsSlowTicks() bool {
	c := &m.cfg
	fits := 4*c.HeartbeatTicks < c.ElectionTicks && Instant(3*c.HeartbeatTicks)*c.TickInterval <= c.LeaseDuration
	return c.ManyAwake > 0 && fits && feature.Bundles.On(m.cluster)
}

// ticksSlowly reports whether peers may skip ticks now.
func (m *RaftMachine) ticksSlowly() bool {
	needed := m.groups.shortOfCPU && len(m.awake) >= m.cfg.ManyAwake
	handsOver := m.stall.kind != raft.StallNone || m.leaving
	return needed && !handsOver && m.allowsSlowTicks()
}

// skipsTick reports whether the peer skips this tick.
func (m *RaftMachine) skipsTick(p *peer) bool {
	s := &p.hibernation.slow
	if !m.slowly || s.toSkip == 0 {
		return false
	}
	s.toSkip--
	s.skipped++
	p.ticks++
	return true
}

// countSkipped precedes a peer's tick. It adds the ticks that a follower has skipped since its leader's last
// message to its election clock.
func (p *peer) countSkipped() {
	if skipped := p.hibernation.slow.skipped; skipped > 0 {
		p.node.AdvanceClock(min(uint64(skipped), p.ticks-p.contact.leaderSeenAt))
	}
}

// reaches reports, during a peer's tick, whether this is the given tick or the first one after it that the
// peer does not skip.
func (p *peer) reaches(tick uint64) bool {
	return p.ticks >= tick && p.ticks-tick <= uint64(p.hibernation.slow.skipped)
}

// every is reaches for all multiples of an interval. It is false if the interval is 0.
func (p *peer) every(interval int) bool {
	return interval > 0 && p.reaches(p.ticks-p.ticks%uint64(interval))
}

// ticksToSkip follows a peer's tick. A peer is dirty if the tick has found work for it. A follower must not
// skip the tick at which it would send a silent leader a wake-up.
func (m *RaftMachine) ticksToSkip(p *peer) uint32 {
	switch {
	case !m.slowly || p.dirty:
		return 0
	case p.isLeader() && p.view.HasLease(m.now):
		return 1
	case p.node.Raft.State == raft.StateFollower:
		if silent := p.node.SilentTicks(); silent < m.callAfter() {
			return uint32(min(uint64(2*m.cfg.HeartbeatTicks), m.callAfter()-silent) - 1)
		}
	}
	return 0
}
