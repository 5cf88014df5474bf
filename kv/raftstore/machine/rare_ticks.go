package machine

// With thousands of busy regions, even one tick in an election timeout (slow_ticks.go) is expensive. A region
// then has hardly more writes than ticks, and each tick is followed by heartbeats, by an append of the
// deferred entries (thrifty.go), and by an applied index on every replica (lazy_apply.go). So the peers of
// such a store have rare ticks: one in rareTimeouts election timeouts.
//
// Followers then lag further, so their store decides. It grants pair leases with a span that is rareTimeouts
// times as long, and a leader's ticks are rare only if all its followers have granted such a span. The span
// is fixed for an epoch, because a leader that missed the change would keep relying on the longer one (R17).
//
// Stale reads need followers that are up to date. So a store has no rare ticks while transactions read from
// its followers, or one of these serves a change feed.

// rareTimeouts is the number of election timeouts from one rare tick to the next.
const rareTimeouts = 4

// readerTimeouts is the number of election timeouts for which a reader of a follower prevents rare ticks.
const readerTimeouts = 60

// rareTicks is the state of a RaftMachine's choice.
type rareTicks struct {
	on bool
	// pausedUntil is the machine's tick until which readers of followers are expected.
	pausedUntil uint64
}

// chooseRareTicks runs at each tick.
func (m *RaftMachine) chooseRareTicks() {
	many := rareTimeouts * m.cfg.ManyAwake
	if m.rare.on {
		many -= many / 4 // each change begins new epochs, so it must not be frequent
	}
	m.rare.on = m.hasPairLeases() && len(m.awake) >= many && m.ticks >= m.rare.pausedUntil
}

func (m *RaftMachine) noteFollowerRead() {
	m.rare.pausedUntil = m.ticks + readerTimeouts*uint64(m.cfg.ElectionTicks)
}

// timeoutsPerTick returns the number of election timeouts from one tick of a covered follower to the next.
func (m *RaftMachine) timeoutsPerTick() uint64 {
	if m.rare.on {
		return rareTimeouts
	}
	return 1
}

// hasRareTicks reports whether the pair leases that cover a peer permit rare ticks.
func (m *RaftMachine) hasRareTicks(p *peer) bool {
	isLong := func(span Instant) bool { return span > m.usualSpan() }
	if !p.isLeader() {
		return p.contact.cover.hold != nil && isLong(p.contact.cover.hold.span)
	}
	for _, f := range p.leading.extension.all() {
		if m.now < f.until() && !isLong(f.lease.span) {
			return false
		}
	}
	return p.leading.extension != nil
}
