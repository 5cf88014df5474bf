package machine

import (
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/pairlease"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft"
)

// Two stores exchange the heartbeats of all their regions in bundles: one message in a tick, and one response
// to it. A region then adds a few numbers to these messages, and its peers are not processed for a heartbeat
// that brings no news. Without bundles, a store with thousands of regions that are written to once in a while
// would spend most of its time on heartbeats, because such regions never hibernate.
//
// A bundle names each region and its term, so every rule of raft stays as it is (raft's bundle.go), and a
// lost bundle is no more than lost heartbeats. Bundles also carry the requests and grants of pair leases
// (pair_lease.go).

// bundles are the bundles of heartbeats that the current round sends.
type bundles struct {
	byStore map[uint64]*pendingBundle
	// receivers are the stores whose bundles have been used in this round, in the order of their first use.
	receivers []uint64
}

type pendingBundle struct {
	heartbeats []storemsg.Heartbeat
	// listed is true if the store is among the receivers.
	listed bool
}

// tickNode passes a tick to a peer's raft node.
func (m *RaftMachine) tickNode(p *peer) {
	if !m.cfg.Bundles {
		p.node.Tick()
		return
	}
	p.node.TickBundled(func(h raft.Heartbeat) {
		if to := p.members.find(p.region, h.To); to != nil {
			b := m.bundleFor(to.StoreId)
			b.heartbeats = append(b.heartbeats, storemsg.Heartbeat{RegionID: p.regionID, Heartbeat: h})
		}
	})
}

// bundleFor makes the round send a bundle to a store, and returns it with room for another heartbeat.
func (m *RaftMachine) bundleFor(storeID uint64) *pendingBundle {
	b := m.bundles.byStore[storeID]
	if b == nil {
		b = new(pendingBundle)
		m.bundles.byStore[storeID] = b
	}
	if !b.listed {
		b.listed = true
		m.bundles.receivers = append(m.bundles.receivers, storeID)
	}
	if len(b.heartbeats) == storemsg.MaxBundle {
		m.sendHeartbeats(storeID, b)
	}
	return b
}

// sendBundles must precede the processing of the round's peers. A follower that received the request to
// hibernate before the heartbeat of the same tick would wake again at once.
func (m *RaftMachine) sendBundles() {
	for _, storeID := range m.bundles.receivers {
		b := m.bundles.byStore[storeID]
		m.sendHeartbeats(storeID, b)
		b.listed = false
	}
	m.bundles.receivers = m.bundles.receivers[:0]
}

func (m *RaftMachine) sendHeartbeats(storeID uint64, pending *pendingBundle) {
	b := storemsg.Bundle{Heartbeats: pending.heartbeats}
	if m.cfg.hasPairLeases() {
		b.Request = m.leases.Request(storeID, len(b.Heartbeats) > 0, m.now, m.ticks)
	}
	m.sendBundle(storeID, b)
	pending.heartbeats = pending.heartbeats[:0]
}

func (m *RaftMachine) sendBundle(storeID uint64, b storemsg.Bundle) {
	msg := &raft_serverpb.RaftMessage{
		FromPeer: &metapb.Peer{StoreId: m.cfg.StoreID}, ToPeer: &metapb.Peer{StoreId: storeID},
		DiskUsage: m.fullDisks[m.cfg.StoreID],
	}
	b.Worker = m.cfg.Worker
	b.Put(msg)
	m.effects.Send = append(m.effects.Send, msg)
}

// handleBundle handles the parts of a bundle that belong to this machine's regions. Every raft machine of the
// store receives the whole bundle.
func (m *RaftMachine) handleBundle(msg *raft_serverpb.RaftMessage) {
	own, _ := storemsg.Decode(msg)
	bundle, _ := own.(storemsg.Bundle)
	sender := pairlease.Party{StoreID: msg.FromPeer.GetStoreId(), Worker: bundle.Worker}
	m.answerBundle(sender, &bundle)
	lease := m.leases.Accept(sender, bundle.Grant, m.cfg.LeaseDuration)
	for _, h := range bundle.Responses {
		// A late response does not wake a leader.
		if p := m.peers[h.RegionID]; p != nil && p.acceptsBundles(h.From, sender.StoreID) && !p.hibernation.asleep {
			m.stepHeartbeatResponse(p, h.HeartbeatResponse, lease)
		}
	}
}

// answerBundle answers each bundle separately, because a grant covers all responses that travel with it.
func (m *RaftMachine) answerBundle(sender pairlease.Party, bundle *storemsg.Bundle) {
	var hold *pairlease.Hold
	var grant storemsg.LeaseGrant
	if bundle.Request.Session != 0 && m.cfg.hasPairLeases() {
		hold, grant = m.holds.Grant(sender, bundle.Request, m.now, m.ticks)
		m.effects.Grants++
	}
	responses := make([]storemsg.HeartbeatResponse, 0, len(bundle.Heartbeats))
	for _, h := range bundle.Heartbeats {
		p := m.peers[h.RegionID]
		if p == nil || !p.acceptsBundles(h.From, sender.StoreID) {
			continue
		}
		response, ok := m.stepHeartbeat(p, h.Heartbeat)
		if !ok {
			continue
		}
		responses = append(responses, storemsg.HeartbeatResponse{RegionID: p.regionID, HeartbeatResponse: response})
		if hold != nil {
			p.contact.cover = hold.Cover(h.Term, m.now)
		}
	}
	if hold != nil || len(responses) > 0 {
		m.sendBundle(sender.StoreID, storemsg.Bundle{Responses: responses, Grant: grant})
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

func (m *RaftMachine) stepHeartbeat(p *peer, h raft.Heartbeat) (raft.HeartbeatResponse, bool) {
	m.setTime(p)
	response, ok := p.node.StepHeartbeat(h)
	if !ok {
		return response, false
	}
	p.noteLeaderSeen()
	p.members.noteHeard(h.From, p.ticks)
	if p.hibernation.asleep || p.node.HasReady() {
		m.markDirty(p)
	}
	p.hibernation.callLeader = false
	return response, true
}

func (m *RaftMachine) stepHeartbeatResponse(p *peer, h raft.HeartbeatResponse, lease *pairlease.Lease) {
	m.setTime(p)
	accepted := p.node.StepHeartbeatResponse(h)
	if !accepted {
		return
	}
	if lease != nil {
		p.extendLease(h, lease)
	}
	p.members.noteHeard(h.From, p.ticks)
	m.listIfBusy(p)
}
