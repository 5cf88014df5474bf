package machine

import "slices"

// The groups of all stores share one sync of each log.
//
// A store's log receives entries from several origins: its own groups (cross_region_batch.go), and those of
// each store that leads some of its regions. These groups start at about the same time, but the log writer
// would begin to sync as soon as the first one has arrived. Each further one would then need its own sync,
// its own acknowledgements and its own round of the leader. So a store that forms groups and is short of CPU
// holds the writes to its log until the other origins have sent their entries too.
//
// Thrifty replication (thrifty.go) changes that. A commit then needs each chosen follower, and a store starts
// its next group only after that commit, so stores that held each other's entries could wait in a cycle. A
// thrifty store also receives entries from fewer stores than it would otherwise. So it syncs as soon as
// another store's group arrives.
//
// To raft and to all operations this is only a slower log writer: the writes keep their order, and everything
// that depends on one waits for its Persisted.

const (
	// maxSyncWait limits the time for which a write is held.
	maxSyncWait = 3_000_000 // 3 ms
	// maxHeldBytes is the size of the held entries at which a sync costs little in comparison.
	maxHeldBytes = 256 << 10
	// enoughOrigins is the number of origins for which a sync waits. In a larger cluster the groups of all
	// stores seldom start together, and a sync that is shared three times has most of the gain. A wave starts
	// them all, so under a small quota its sync waits for all origins.
	enoughOrigins = 3
	// waitsPerWave is the usual time between waves, in multiples of the longest wait of their syncs.
	waitsPerWave = 3
)

// sharedSync is the state of these waits on a RaftMachine.
type sharedSync struct {
	// held are the writes that the log writer has not received. since is the time of the first one, and bytes
	// the size of their entries.
	held  []LogWrite
	since Instant
	bytes int
	// origins are the stores whose entries have arrived within maxGroupWait.
	origins []origin
}

type origin struct {
	storeID uint64
	seenAt  Instant
	// held is true if the origin's entries have arrived since the log writer last received writes.
	held bool
}

// noteEntries records that entries of a store's leaders have arrived. The store may be this one.
func (s *sharedSync) noteEntries(storeID uint64, now Instant) {
	seen := origin{storeID: storeID, seenAt: now, held: true}
	if i := slices.IndexFunc(s.origins, func(o origin) bool { return o.storeID == storeID }); i >= 0 {
		s.origins[i] = seen
	} else {
		s.origins = append(s.origins, seen)
	}
}

// forgetOrigins forgets the origins that have sent no entries since an instant.
func (s *sharedSync) forgetOrigins(since Instant) {
	s.origins = slices.DeleteFunc(s.origins, func(o origin) bool { return o.seenAt < since })
}

// heldOrigins returns the number of origins that share the next sync.
func (s *sharedSync) heldOrigins() int {
	held := 0
	for _, o := range s.origins {
		if o.held {
			held++
		}
	}
	return held
}

// awaitsOrigins reports whether the next sync should wait for the entries of further origins.
func (m *RaftMachine) awaitsOrigins() bool {
	isHeldForOther := func(o origin) bool { return o.held && o.storeID != m.cfg.StoreID }
	if m.isThrifty() && slices.ContainsFunc(m.sync.origins, isHeldForOther) {
		return false
	}
	wanted := len(m.sync.origins)
	if !m.groups.groupsWaves() {
		wanted = min(wanted, enoughOrigins)
	}
	return m.sync.heldOrigins() < wanted
}

// syncWait returns the longest time for which a write is held.
//
// A store that was paused proposes two waves at once, and another proposes one wave in two groups. So some
// syncs wait for entries that only the next wave brings. If waves follow each other closely, the stretched
// limit would hold these syncs for most of a wave, and the quota that a store does not use meanwhile is lost.
func (m *RaftMachine) syncWait() Instant {
	g := &m.groups
	stretched := g.stretch(maxSyncWait)
	if !g.groupsWaves() {
		return stretched
	}
	return min(stretched, max(maxSyncWait, g.usualInterval/waitsPerWave))
}

// shareSync ends a round. It holds the round's writes, or passes them to the log writer after the held ones.
func (m *RaftMachine) shareSync() {
	s, writes := &m.sync, m.effects.Write
	if len(writes)+len(s.held) == 0 {
		return
	}
	if len(s.held) == 0 {
		s.since = m.now
	}
	s.forgetOrigins(m.now - m.groups.stretch(maxGroupWait))
	due := s.since + m.syncWait()
	if m.stopped || !m.groups.joinsOthers(m.now) || m.now >= due || !m.awaitsOrigins() || !s.admit(writes) {
		m.releaseWrites()
		return
	}
	s.held = append(s.held, writes...)
	clear(writes)
	m.effects.Write = writes[:0]
	m.wakeAt(due)
}

// admit counts the bytes of writes, and reports whether they may be held. Only appends may: a vote, a
// snapshot or the end of a peer is rare, and should not wait.
func (s *sharedSync) admit(writes []LogWrite) bool {
	for i := range writes {
		if len(writes[i].Entries) == 0 {
			return false
		}
		for j := range writes[i].Entries {
			s.bytes += len(writes[i].Entries[j].Data)
		}
	}
	return s.bytes < maxHeldBytes
}

// releaseWrites puts the held writes before those of the round.
func (m *RaftMachine) releaseWrites() {
	s := &m.sync
	if len(s.held) > 0 {
		writes := m.effects.Write
		m.effects.Write = append(s.held, writes...)
		clear(writes)
		s.held = writes[:0]
	}
	s.bytes = 0
	for i := range s.origins {
		s.origins[i].held = false
	}
}
