package machine

import "slices"

// roster contains the peers of a RaftMachine, and knows which of them receive ticks and which have work.
type roster struct {
	*round
	stall *stallWatch

	byRegion map[uint64]*peer
	// order contains all peers, oldest first, and awake those that receive ticks (op_hibernate.go).
	order, awake []*peer
	// dirty are the peers that this round must process, in the order in which mail reached them.
	dirty []*peer
}

// find returns the region's peer, or nil.
func (ro *roster) find(regionID uint64) *peer { return ro.byRegion[regionID] }

// live returns the peer for which a completion is meant, or nil if that peer is gone or being destroyed.
func (ro *roster) live(regionID, peerID uint64) *peer {
	if p := ro.byRegion[regionID]; p != nil && p.id == peerID && !p.ending {
		return p
	}
	return nil
}

// all returns the peers, oldest first. The caller must not change the slice.
func (ro *roster) all() []*peer { return ro.order }

// add adds a peer, which is awake. It takes the place of the region's former peer, if there is one.
func (ro *roster) add(p *peer) {
	if old := ro.byRegion[p.regionID]; old != nil {
		ro.order[slices.Index(ro.order, old)] = p
	} else {
		ro.order = append(ro.order, p)
	}
	ro.byRegion[p.regionID] = p
	ro.awake = append(ro.awake, p)
	p.hibernation.listed = true
	p.view = &RegionView{}
}

func (ro *roster) remove(p *peer) {
	delete(ro.byRegion, p.regionID)
	ro.order = slices.DeleteFunc(ro.order, func(q *peer) bool { return q == p })
}

// markDirty adds a peer to this round's list, and wakes it if it hibernates or skips ticks.
func (ro *roster) markDirty(p *peer) {
	p.slow.toSkip = 0
	ro.wake(p)
	ro.list(p)
}

// list adds a peer to this round's list without waking it.
func (ro *roster) list(p *peer) {
	if !p.dirty {
		p.dirty = true
		ro.dirty = append(ro.dirty, p)
	}
}

// wake starts a peer's ticks again. A leader sends a heartbeat at once; any other peer sends its leader a
// wake-up.
func (ro *roster) wake(p *peer) {
	s := &p.hibernation
	if !s.asleep {
		return
	}
	s.asleep, s.busyAt, s.slept = false, p.ticks, ro.ticks-s.since
	if !s.listed {
		s.listed = true
		ro.awake = append(ro.awake, p)
	}
	p.setTime(ro.now)
	p.node.SetStall(ro.stall.ofStore())
	p.node.Beat()
	s.callLeader = !p.isLeader()
}

// drain calls process for each peer on the round's list, and empties the list.
func (ro *roster) drain(process func(*peer)) {
	for i := 0; i < len(ro.dirty); i++ { // the list may grow during the loop
		process(ro.dirty[i])
	}
	for _, p := range ro.dirty {
		p.dirty = false
	}
	clear(ro.dirty)
	ro.dirty = ro.dirty[:0]
}

// tickAwake calls tick for the peers that are awake, so its cost does not depend on the number of the others.
// Unless all is true, peers may skip the tick (slow_ticks.go).
func (ro *roster) tickAwake(all bool, tick func(*peer)) {
	kept := ro.awake[:0]
	for _, p := range ro.awake {
		if !all && p.slow.toSkip > 0 {
			p.skipTick()
			kept = append(kept, p)
			continue
		}
		if p.hibernation.listed = !p.hibernation.asleep && ro.byRegion[p.regionID] == p; !p.hibernation.listed {
			continue
		}
		kept = append(kept, p)
		if !p.ending && !p.merge.yielded {
			tick(p)
		}
	}
	clear(ro.awake[len(kept):])
	ro.awake = kept
}
