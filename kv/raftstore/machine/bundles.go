package machine

import (
	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/diskbudget"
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

// bundles collects the heartbeats that the current round sends, and answers those of other stores.
type bundles struct {
	*round
	peers  *roster
	disks  *diskbudget.Budget
	leases *pairLeases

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
func (bs *bundles) tickNode(p *peer) {
	if !bs.cfg.Bundles {
		p.node.Tick()
		return
	}
	p.node.TickBundled(func(h raft.Heartbeat) {
		if to := p.members.find(p.region, h.To); to != nil {
			b := bs.bundleFor(to.StoreId)
			b.heartbeats = append(b.heartbeats, storemsg.Heartbeat{RegionID: p.regionID, Heartbeat: h})
		}
	})
}

// bundleFor makes the round send a bundle to a store, and returns it with room for another heartbeat.
func (bs *bundles) bundleFor(storeID uint64) *pendingBundle {
	b := bs.byStore[storeID]
	if b == nil {
		b = new(pendingBundle)
		bs.byStore[storeID] = b
	}
	if !b.listed {
		b.listed = true
		bs.receivers = append(bs.receivers, storeID)
	}
	if len(b.heartbeats) == storemsg.MaxBundle {
		bs.sendHeartbeats(storeID, b)
	}
	return b
}

// includeStore makes the round send a bundle to a store, even one without heartbeats.
func (bs *bundles) includeStore(storeID uint64) { bs.bundleFor(storeID) }

// sendBundles must precede the processing of the round's peers. A follower that received the request to
// hibernate before the heartbeat of the same tick would wake again at once.
func (bs *bundles) sendBundles() {
	for _, storeID := range bs.receivers {
		b := bs.byStore[storeID]
		bs.sendHeartbeats(storeID, b)
		b.listed = false
	}
	bs.receivers = bs.receivers[:0]
}

func (bs *bundles) sendHeartbeats(storeID uint64, pending *pendingBundle) {
	request := bs.leases.request(storeID, len(pending.heartbeats) > 0)
	bs.sendBundle(storeID, storemsg.Bundle{Heartbeats: pending.heartbeats, Request: request})
	pending.heartbeats = pending.heartbeats[:0]
}

func (bs *bundles) sendBundle(storeID uint64, b storemsg.Bundle) {
	msg := &raft_serverpb.RaftMessage{
		FromPeer: &metapb.Peer{StoreId: bs.cfg.StoreID}, ToPeer: &metapb.Peer{StoreId: storeID},
		DiskUsage: bs.disks.Usage(bs.cfg.StoreID),
	}
	b.Worker = bs.cfg.Worker
	b.Put(msg)
	bs.send(msg)
}

// BundlePart is the part of a received bundle that concerns one RaftMachine.
type BundlePart struct {
	storemsg.Bundle
	// From is the sender's store, and DiskUsage that of its disk.
	From      uint64
	DiskUsage disk_usage.DiskUsage
}

func (BundlePart) IsMail() {}

// DivideBundle returns a bundle's part for each of a store's machines, or nil if nothing concerns it. Each
// heartbeat and response goes to the owner of its region, and a grant to the machine that has requested it.
// A request goes to all machines, because it renews their holds even without a heartbeat.
func (c *Config) DivideBundle(msg *raft_serverpb.RaftMessage, b storemsg.Bundle, workers int,
	owner func(regionID uint64) int,
) []*BundlePart {
	parts := make([]*BundlePart, workers)
	part := func(worker int) *BundlePart {
		if parts[worker] == nil {
			parts[worker] = &BundlePart{From: msg.FromPeer.GetStoreId(), DiskUsage: msg.DiskUsage}
			parts[worker].Worker = b.Worker
		}
		return parts[worker]
	}
	for _, h := range b.Heartbeats {
		p := part(owner(h.RegionID))
		p.Heartbeats = append(p.Heartbeats, h)
	}
	for _, h := range b.Responses {
		p := part(owner(h.RegionID))
		p.Responses = append(p.Responses, h)
	}
	if b.Request.Session != 0 {
		for worker := range workers {
			part(worker).Request = b.Request
		}
	}
	if b.Grant.Session != 0 { // the session of an earlier start selects any machine, which ignores the grant
		part(int(pairlease.WorkerOf(c.bootID(), b.Grant.Session) % uint64(workers))).Grant = b.Grant
	}
	return parts
}

func (bs *bundles) handleBundle(part BundlePart) {
	bs.disks.SetUsage(part.From, part.DiskUsage)
	bundle := part.Bundle
	sender := pairlease.Party{StoreID: part.From, Worker: bundle.Worker}
	bs.answerBundle(sender, &bundle)
	lease := bs.leases.accept(sender, bundle.Grant)
	for _, h := range bundle.Responses {
		// A late response does not wake a leader.
		if p := bs.peers.find(h.RegionID); p != nil && p.acceptsBundles(h.From, sender.StoreID) && !p.hibernation.asleep {
			bs.stepHeartbeatResponse(p, h.HeartbeatResponse, lease)
		}
	}
}

// answerBundle answers each bundle separately, because a grant covers all responses that travel with it.
func (bs *bundles) answerBundle(sender pairlease.Party, bundle *storemsg.Bundle) {
	hold, grant := bs.leases.grant(sender, bundle.Request, len(bundle.Heartbeats) > 0)
	responses := make([]storemsg.HeartbeatResponse, 0, len(bundle.Heartbeats))
	for _, h := range bundle.Heartbeats {
		p := bs.peers.find(h.RegionID)
		if p == nil || !p.acceptsBundles(h.From, sender.StoreID) {
			continue
		}
		response, ok := bs.stepHeartbeat(p, h.Heartbeat)
		if !ok {
			continue
		}
		responses = append(responses, storemsg.HeartbeatResponse{RegionID: p.regionID, HeartbeatResponse: response})
		if hold != nil {
			p.contact.cover = hold.Cover(h.Term, bs.now)
		}
	}
	if hold != nil || len(responses) > 0 {
		bs.sendBundle(sender.StoreID, storemsg.Bundle{Responses: responses, Grant: grant})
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

func (bs *bundles) stepHeartbeat(p *peer, h raft.Heartbeat) (raft.HeartbeatResponse, bool) {
	p.setTime(bs.now)
	response, ok := p.node.StepHeartbeat(h)
	if !ok {
		return response, false
	}
	p.noteLeaderSeen()
	p.members.noteHeard(h.From, p.ticks)
	if p.hibernation.asleep || p.node.HasReady() {
		bs.peers.markDirty(p)
	}
	p.hibernation.callLeader = false
	return response, true
}

func (bs *bundles) stepHeartbeatResponse(p *peer, h raft.HeartbeatResponse, lease *pairlease.Lease) {
	p.setTime(bs.now)
	accepted := p.node.StepHeartbeatResponse(h)
	if !accepted {
		return
	}
	if lease != nil {
		p.extendLease(h, lease)
	}
	p.members.noteHeard(h.From, p.ticks)
	bs.listIfBusy(p)
}

// listIfBusy follows a tick, or a response to a bundled heartbeat. It adds the peer to this round's list only
// if the peer has work, which most peers of a large store do not. Otherwise only the peer's view can be
// outdated: its lease may have become longer, or publish has postponed the indexes of the log.
func (bs *bundles) listIfBusy(p *peer) {
	switch {
	case p.dirty:
	case p.needsProcessing():
		bs.peers.list(p)
	case p.published.postponed, p.leading.extension != p.view.extension,
		p.isLeader() && p.leaseEnd() != p.view.LeaseEnd:
		p.publish(bs.round, bs.leases)
	}
}
