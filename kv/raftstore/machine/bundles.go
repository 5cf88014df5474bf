package machine

import (
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft"
)

// Two stores exchange the heartbeats of all their regions in bundles: one message in a tick, and one response
// to it. A region then adds a few numbers to these messages, and its peers are not processed for a heartbeat
// that brings no news. Without bundles, a store with thousands of regions that are written to once in a while
// would spend most of its time on heartbeats, because such regions never hibernate.
//
// One lease for the pair of stores would save these numbers too. But then a leader that steps down would have
// to release its followers, a follower that restarts or is removed would have to revoke its promise, and
// commit indexes would need a way of their own. A bundle names each region and its term, so every rule of
// raft stays as it is (raft's bundle.go), and a lost bundle is no more than lost heartbeats.

// bundles are the bundles of the current round.
type bundles struct {
	byStore map[uint64]*storemsg.Bundle
	// receivers are the stores whose bundles have been used in this round, in the order of their first use.
	receivers []uint64
}

// tickNode passes a tick to a peer's raft node.
func (m *RaftMachine) tickNode(p *peer) {
	if !feature.Bundles.On(m.cluster) {
		p.node.Tick()
		return
	}
	p.node.TickBundled(func(h raft.Heartbeat) {
		if to := p.members.find(p.region, h.To); to != nil {
			b := m.bundleFor(to.StoreId)
			b.Heartbeats = append(b.Heartbeats, storemsg.Heartbeat{RegionID: p.regionID, Heartbeat: h})
		}
	})
}

// bundleFor returns the bundle for a store, with room for another heartbeat or response.
func (m *RaftMachine) bundleFor(storeID uint64) *storemsg.Bundle {
	b := m.bundles.byStore[storeID]
	if b == nil {
		b = new(storemsg.Bundle)
		m.bundles.byStore[storeID] = b
	}
	switch b.Len() {
	case 0:
		m.bundles.receivers = append(m.bundles.receivers, storeID)
	case storemsg.MaxBundle:
		m.sendBundle(storeID)
	}
	return b
}

// sendBundles must precede the processing of the round's peers. A follower that received the request to
// hibernate before the heartbeat of the same tick would wake again at once.
func (m *RaftMachine) sendBundles() {
	for _, storeID := range m.bundles.receivers {
		m.sendBundle(storeID)
	}
	m.bundles.receivers = m.bundles.receivers[:0]
}

func (m *RaftMachine) sendBundle(storeID uint64) {
	b := m.bundles.byStore[storeID]
	msg := &raft_serverpb.RaftMessage{
		FromPeer: &metapb.Peer{StoreId: m.cfg.StoreID}, ToPeer: &metapb.Peer{StoreId: storeID},
		DiskUsage: m.fullDisks[m.cfg.StoreID],
	}
	b.Put(msg, m.cluster)
	m.effects.Send = append(m.effects.Send, msg)
	b.Heartbeats, b.Responses = b.Heartbeats[:0], b.Responses[:0]
}

// handleBundle handles the parts of a bundle that belong to this machine's regions. Every raft machine of the
// store receives the whole bundle.
func (m *RaftMachine) handleBundle(msg *raft_serverpb.RaftMessage) {
	own, _ := storemsg.Decode(msg)
	bundle, _ := own.(storemsg.Bundle)
	sender := msg.FromPeer.GetStoreId()
	for _, h := range bundle.Heartbeats {
		if p := m.peers[h.RegionID]; p != nil && p.acceptsBundles(h.From, sender) {
			m.stepHeartbeat(p, h.Heartbeat, sender)
		}
	}
	for _, h := range bundle.Responses {
		// A late response does not wake a leader.
		if p := m.peers[h.RegionID]; p != nil && p.acceptsBundles(h.From, sender) && !p.hibernation.asleep {
			m.stepHeartbeatResponse(p, h.HeartbeatResponse)
		}
	}
}

// acceptsBundles reports whether a bundled heartbeat or response from a peer may go directly to raft. In the
// other cases handleStep or takeReady has a special rule for a message, for example to tell a sender that it
// was removed. So the peer ignores the bundle, and the leader falls back to messages.
func (p *peer) acceptsBundles(from, storeID uint64) bool {
	if p.ending || p.removed || p.merge.yielded || p.snap.installing || p.isFirstStatePending() {
		return false
	}
	member := region.FindPeer(p.region, from)
	return member != nil && member.StoreId == storeID
}

func (m *RaftMachine) stepHeartbeat(p *peer, h raft.Heartbeat, sender uint64) {
	p.node.SetTime(uint64(m.now))
	response, ok := p.node.StepHeartbeat(h)
	if !ok {
		return
	}
	b := m.bundleFor(sender)
	b.Responses = append(b.Responses, storemsg.HeartbeatResponse{RegionID: p.regionID, HeartbeatResponse: response})
	p.noteLeaderSeen()
	p.members.noteHeard(h.From, p.ticks)
	if p.hibernation.asleep || p.node.HasReady() {
		m.markDirty(p)
	}
	p.hibernation.callLeader = false
}

func (m *RaftMachine) stepHeartbeatResponse(p *peer, h raft.HeartbeatResponse) {
	p.node.SetTime(uint64(m.now))
	if p.node.StepHeartbeatResponse(h) {
		p.members.noteHeard(h.From, p.ticks)
		m.listIfBusy(p)
	}
}
