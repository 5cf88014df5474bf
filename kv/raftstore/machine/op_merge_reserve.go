package machine

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/region"
)

// The store's side of a merge. It decides what happens to a source whose target has received a snapshot from
// after the merge, or has left the store (S3: snapshots must not overwrite other regions; S8: no removed peer
// may stay).
//
// A snapshot reserves its range. If the range overlaps another region, the reservation is rejected, unless
// the snapshot's records show that its region has absorbed the other one. In that case the other region's
// peer is asked to yield, the reservation waits for this, and the install absorbs the region. An absorbed
// region is removed even if it does not overlap, because nothing else might ever remove it. There is one
// exception: while the target that absorbed it may still apply the merge from its log on this store, the
// target needs the source, and the source stays.

// mergeState is what the StoreMachine knows about merges.
type mergeState struct {
	// into contains the target of each region of the store that is prepared for a merge.
	into map[uint64]uint64
	// yielded are the regions that wait to be absorbed, and waiting the reservations that wait for others to
	// yield.
	yielded map[uint64]bool
	waiting []reserveRange
}

func newMergeState(restored []Restored) mergeState {
	d := mergeState{into: make(map[uint64]uint64), yielded: make(map[uint64]bool)}
	for _, r := range restored {
		if r.Merge != nil {
			d.into[r.Region.Id] = r.Merge.Target.GetId()
		}
	}
	return d
}

func (d *mergeState) note(regionID, into uint64) {
	if into == 0 {
		delete(d.into, regionID)
	} else {
		d.into[regionID] = into
	}
}

func (d *mergeState) forget(regionID uint64) {
	delete(d.into, regionID)
	delete(d.yielded, regionID)
}

func (d *mergeState) release(regionID uint64) {
	d.waiting = slices.DeleteFunc(d.waiting, func(c reserveRange) bool { return c.Region.Id == regionID })
}

func (m *StoreMachine) handleReserveRange(round *Effects, c reserveRange) {
	id := c.Region.Id
	absorbs := m.absorbs(c)
	if m.taken(c.Region, absorbs) {
		m.forward(round, id, rangeReserved{RegionID: id})
		m.reportConflict(round, c.Region, absorbs)
		return
	}
	m.reserved[id] = c.Region
	ready := true
	for _, s := range absorbs {
		if !m.merges.yielded[s] {
			m.forward(round, s, prepareAbsorb{s})
			ready = false
		}
	}
	if !ready {
		m.merges.waiting = append(m.merges.waiting, c)
		return
	}
	m.forward(round, id, rangeReserved{RegionID: id, Granted: true, Absorbs: absorbs})
}

// retryReservations repeats the reservations that were waiting for other regions to yield.
func (m *StoreMachine) retryReservations(round *Effects) {
	waiting := m.merges.waiting
	m.merges.waiting = nil
	for _, c := range waiting {
		delete(m.reserved, c.Region.Id)
		m.handleReserveRange(round, c)
	}
}

// absorbs returns the regions of this store that a snapshot replaces, because the snapshot's region has
// absorbed them, directly or through another region. It leaves out a region whose own target may still apply
// the merge from its log on this store, and needs the region's data for that.
func (m *StoreMachine) absorbs(c reserveRange) (found []uint64) {
	for more := true; more; {
		more = false
		for _, r := range c.Records {
			s := r.SourceRegionId
			if m.index.Get(s) == nil || slices.Contains(found, s) {
				continue
			}
			if t := r.TargetRegionId; t == c.Region.Id || slices.Contains(found, t) || !m.mayNeed(t, r.TargetPeers) {
				found, more = append(found, s), true
			}
		}
	}
	return found
}

// mayNeed reports whether a target that had these peers may still apply its merge from its log on this store.
func (m *StoreMachine) mayNeed(target uint64, peers []*metapb.Peer) bool {
	self := region.FindPeerOn(&metapb.Region{Peers: peers}, m.storeID)
	return self != nil && m.tombstones[target].PeerID < self.Id
}

// sourcesOf returns the regions of the store that are prepared for a merge into a region.
func (m *StoreMachine) sourcesOf(id uint64) (found []uint64) {
	for source, into := range m.merges.into { // order-free: a set
		if into == id {
			found = append(found, source)
		}
	}
	return found
}

// handleRegionMerged moves the range of a source to its target.
func (m *StoreMachine) handleRegionMerged(mail apply.RegionMerged) {
	m.index.Remove(mail.From)
	m.merges.forget(mail.From)
	if _, ok := m.present[mail.Region.Id]; ok {
		m.index.Put(mail.Region)
	}
}

// handleMergedAway decides what happens to a peer that has learned from another store that its region was
// absorbed.
func (m *StoreMachine) handleMergedAway(round *Effects, mail mergedAway) {
	if m.present[mail.RegionID] != mail.PeerID {
		return
	}
	target := mail.Into.Target
	if _, ok := m.present[target.GetId()]; !ok {
		if !m.mayNeed(target.GetId(), target.GetPeers()) {
			m.forward(round, mail.RegionID, mail.DropSource)
			return
		}
		from := m.sourcesOf(target.GetId())
		if mail.Stuck { // it will never apply a split that creates the target
			from = append(from, mail.RegionID)
		}
		m.createTarget(round, target, from)
	} else if mail.Stuck { // the target waits for entries that the peer never applies; only a snapshot helps
		m.forward(round, target.GetId(), Damaged{
			RegionID: target.GetId(), PeerID: m.present[target.GetId()], Stuck: true,
			Reason: "it absorbs a region whose replica here lacks data",
		})
	}
	// The peer's log contains everything that the target needs from it, and the peer must apply it. Until the
	// peer knows its current range, it may block other regions.
	m.forward(round, mail.RegionID, apply.CatchUp{RegionID: mail.RegionID, PeerID: mail.PeerID, Index: mail.Into.Commit})
}

// createTarget creates the target's peer on this store, so that the peer asks other stores for its state. No
// split on this store will create it, and it may have been removed before it was ever created. Then no
// message about its removal would arrive, and its source would wait for it forever. from are the regions in
// its range whose logs cannot create it.
func (m *StoreMachine) createTarget(round *Effects, target *metapb.Region, from []uint64) {
	if m.taken(target, from) {
		return
	}
	self := region.FindPeerOn(target, m.storeID)
	guide := &raft_serverpb.RaftMessage{
		RegionId: target.Id, FromPeer: self, ToPeer: self, RegionEpoch: target.RegionEpoch,
		ExtraMsg: &raft_serverpb.ExtraMessage{
			Type:       raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse,
			CheckPeers: target.Peers,
		},
	}
	m.create(round, guide)
	m.forward(round, target.Id, rangeConflict{target.Id})
}

// sendMerged informs a member of an absorbed region which region has absorbed it.
func sendMerged(round *Effects, msg *raft_serverpb.RaftMessage, into *raft_serverpb.MergeState) {
	round.Send = append(round.Send, &raft_serverpb.RaftMessage{
		RegionId: msg.RegionId, FromPeer: msg.ToPeer, ToPeer: msg.FromPeer, RegionEpoch: msg.RegionEpoch, IsTombstone: true,
		MergeTarget: into.Target,
		ExtraMsg: &raft_serverpb.ExtraMessage{
			Type:  raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse,
			Index: into.Commit,
		},
	})
}
