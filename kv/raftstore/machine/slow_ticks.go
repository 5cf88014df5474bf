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
//   - A follower that hears from its leader gets one tick for each of these heartbeats.
//
// Safety does not depend on ticks (op_hibernate.go). A failure is noticed as early as usual: a follower whose
// leader is silent counts the skipped ticks towards its election timeout, and a leader without a lease skips
// none. Only the regular work that is counted in a peer's ticks, such as the compaction of its log, is done
// less often.

// slowTicks is a peer's state.
type slowTicks struct {
	// skip is the number of ticks that the peer may still skip. unheard counts the skipped ticks since its
	// last tick or its leader's last message.
	skip, unheard uint32
}

// ticksSlowly reports whether peers may skip ticks. With half as many heartbeats, an election timeout must
// still have two, so that one may be lost.
func (m *RaftMachine) ticksSlowly() bool {
	c := &m.cfg
	needed := m.groups.shortOfCPU && c.ManyAwake > 0 && len(m.awake) >= c.ManyAwake
	allowed := 4*c.HeartbeatTicks < c.ElectionTicks && feature.Bundles.On(m.cluster)
	handsOver := m.stall.kind != raft.StallNone || m.leaving
	return needed && allowed && !handsOver
}

// skipsTick reports whether the peer skips this tick.
func (s *slowTicks) skipsTick(slowly bool) bool {
	if !slowly || s.skip == 0 {
		return false
	}
	s.skip--
	s.unheard++
	return true
}

// countSkipped precedes a peer's tick. It adds the ticks that a follower has skipped to its election clock.
func (p *peer) countSkipped() {
	if s := &p.hibernation.slow; s.unheard > 0 {
		p.node.AdvanceClock(uint64(s.unheard))
		s.unheard = 0
	}
}

// ticksToSkip follows a peer's tick. A peer that is on the round's list has work.
func (m *RaftMachine) ticksToSkip(p *peer) uint32 {
	switch {
	case p.dirty:
		return 0
	case p.isLeader() && p.view.HasLease(m.now):
		return 1
	case p.node.Raft.State == raft.StateFollower && p.ticks-p.contact.leaderSeenAt <= 1:
		return uint32(2*m.cfg.HeartbeatTicks - 1)
	}
	return 0
}
