package machine

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/pairlease"
	"github.com/shoal-kv/shoal/proto/region"
)

// A stale peer was removed but does not know it, because it was partitioned away or the message was lost. It
// must be destroyed, and no other peer may be (S8).
//
// ask    A peer that has heard from no leader for a long time asks the stores of its region's other peers,
//        and repeats this until it hears from a leader. A peer without data asks all stores that it knows.
//        Silence proves nothing: a peer without an answer stays. A peer asks sooner if another region's peer
//        waits for its range (rangeConflict), or if it has learned of newer members, which it then asks too.
//        A hibernating peer asks its leader's store in each report interval, which wakes no peer: it has no
//        other way to learn of its removal (S21).
// tell   Only a leader may state that a peer was removed, and only when a majority knows of the removal.
//        Until then, peers that do not know of it may need the removed peer's vote (R4). A store whose own
//        peer was removed later than the asking one may state it too, because the earlier removal had to be
//        known by then.
// guide  Any other peer answers with the members that it knows, if it knows at least as much as the asking
//        peer and does not count it among them. Each of those members is still one, or has left a tombstone
//        with later members. So the asking peer finds the region's current members step by step. After the
//        first such answer it no longer campaigns: a member that does not know of the removal would vote for
//        it, and the others need that vote.
// end    The peer is destroyed. Its tombstone keeps the members that it has learned, for the next peer that
//        asks.

// staleAfter is the number of election timeouts without a leader after which a peer asks.
const staleAfter = 10

// contact is what a peer knows about its own membership and that of others.
type contact struct {
	// leaderSeenAt is the tick of the last message from a leader, and lastQueryAt the tick of the last question.
	leaderSeenAt, lastQueryAt uint64
	// cover is a follower's part in a pair lease (pair_lease.go).
	cover pairlease.Cover
	// confVer is the highest conf_ver in messages from peers for which this peer is a member.
	confVer uint64
	// maybeStale is true if another region's peer waits for a part of the range, if the region was absorbed
	// elsewhere, or if the peer has learned of members without itself.
	maybeStale bool
	// newerMembers are later members of the region, from a peer that knows more. lastMembers are members
	// without this peer, from a sender that may state its removal.
	newerMembers, lastMembers *metapb.Region
	// departed are the removed peers that this leader must still inform.
	departed []*metapb.Peer
}

// noteLeader records a message from a leader for which this peer is a member.
func (p *peer) noteLeader(msg *raft_serverpb.RaftMessage) {
	switch msg.Message.GetMsgType() {
	case eraftpb.MessageType_MsgAppend, eraftpb.MessageType_MsgHeartbeat, eraftpb.MessageType_MsgSnapshot:
		p.noteLeaderSeen()
	}
	p.contact.confVer = max(p.contact.confVer, msg.RegionEpoch.GetConfVer())
}

func (p *peer) noteLeaderSeen() {
	p.contact.leaderSeenAt, p.contact.maybeStale, p.hibernation.slept = p.ticks, false, 0
}

// confVer returns the conf_ver of the last change of members that is known to include this peer. If the peer
// has applied its removal, it is the conf_ver of the removal.
func (p *peer) confVer() uint64 {
	known := p.region.RegionEpoch.GetConfVer()
	if p.initialized() {
		return known
	}
	return max(known, p.contact.confVer)
}

// requestStaleCheck runs at each tick, and asks other stores if the peer may be stale.
func (ms *membership) requestStaleCheck(p *peer) {
	c := &p.contact
	if p.isLeader() {
		c.leaderSeenAt = p.ticks
		return
	}
	wait := uint64(staleAfter * ms.cfg.ElectionTicks)
	if p.removed || c.maybeStale {
		// The peer waits for the others to learn of its removal, or has reason to doubt its membership.
		wait = uint64(ms.cfg.ElectionTicks)
	}
	if p.ticks-max(c.leaderSeenAt, c.lastQueryAt) < wait {
		return
	}
	c.lastQueryAt, c.maybeStale = p.ticks, false
	peers := append(append([]*metapb.Peer(nil), p.region.Peers...), p.members.senders...)
	if c.newerMembers != nil {
		peers = append(peers, c.newerMembers.Peers...)
	}
	if !p.initialized() { // it may know only the leader that created it, and that may be lost
		peers = append(peers, ms.knownStores()...)
	}
	asked := map[uint64]bool{ms.cfg.StoreID: true}
	for _, q := range peers {
		if !asked[q.StoreId] {
			asked[q.StoreId] = true
			ms.send(ms.staleMessage(p, q, raft_serverpb.ExtraMessageType_MsgCheckStalePeer))
		}
	}
}

// requestFromLeader asks a hibernating peer's leader whether the peer is still a member. If it is, the leader
// does not answer, and continues to hibernate.
func (ms *membership) requestFromLeader(p *peer) {
	if lead := p.leader(); lead != nil {
		ms.send(ms.staleMessage(p, lead, raft_serverpb.ExtraMessageType_MsgCheckStalePeer))
	}
}

// knownStores returns every store that is known to be alive, or that has a peer of a region on this store.
func (ms *membership) knownStores() (peers []*metapb.Peer) {
	for _, id := range ms.stores.aliveStores() {
		peers = append(peers, &metapb.Peer{StoreId: id})
	}
	for _, p := range ms.peers.all() {
		for _, q := range p.region.Peers {
			peers = append(peers, &metapb.Peer{StoreId: q.StoreId})
		}
	}
	return peers
}

func (ms *membership) staleMessage(p *peer, to *metapb.Peer,
	kind raft_serverpb.ExtraMessageType,
) *raft_serverpb.RaftMessage {
	msg := p.messageTo(ms.cfg.StoreID, to)
	msg.RegionEpoch = &metapb.RegionEpoch{Version: p.region.RegionEpoch.GetVersion(), ConfVer: p.confVer()}
	msg.ExtraMsg = &raft_serverpb.ExtraMessage{Type: kind, CheckPeers: p.region.Peers}
	return msg
}

// handleStaleCheck handles a question of a peer that may be stale, or an answer with newer members. It
// reports whether the message was one of these.
func (ms *membership) handleStaleCheck(p *peer, msg *raft_serverpb.RaftMessage) bool {
	if msg.ExtraMsg == nil || msg.IsTombstone || p.ending {
		return false
	}
	switch msg.ExtraMsg.Type {
	case raft_serverpb.ExtraMessageType_MsgCheckStalePeer:
		ms.sendStale(p, msg)
	case raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse:
		if msg.ToPeer.GetId() == p.id && p.isNewer(msg.RegionEpoch.GetConfVer()) {
			p.contact.newerMembers = &metapb.Region{Id: p.regionID, RegionEpoch: msg.RegionEpoch, Peers: msg.ExtraMsg.CheckPeers}
			p.contact.lastQueryAt, p.contact.maybeStale = 0, true // ask the newer members soon
			if p.hibernation.asleep {
				ms.peers.markDirty(p)
			}
		}
		if n := p.contact.newerMembers; n != nil && p.initialized() &&
			n.RegionEpoch.GetConfVer() > p.region.RegionEpoch.ConfVer && region.FindPeer(n, p.id) == nil {
			p.node.StopCampaigning()
		}
	default:
		return false
	}
	return true
}

// sendStale answers a peer that asks, or whose message shows that it does not know of its removal.
func (ms *membership) sendStale(p *peer, msg *raft_serverpb.RaftMessage) {
	known, theirs := p.region.RegionEpoch.GetConfVer(), msg.RegionEpoch.GetConfVer()
	if !p.initialized() || known < theirs || region.FindPeer(p.region, msg.FromPeer.GetId()) != nil {
		return
	}
	if p.isLeader() && p.node.ChangesKnown() {
		ms.send(ms.tombstoneMessage(p, msg.FromPeer))
		return
	}
	ms.send(ms.staleMessage(p, msg.FromPeer, raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse))
}

// isNewer reports whether members with this conf_ver are newer than those that the peer knows. For a peer
// without data, an equal conf_ver counts as newer: it may have learned the number from the last message of
// the leader that removed it, without learning the members.
func (p *peer) isNewer(confVer uint64) bool {
	known := p.confVer()
	if guided := p.contact.newerMembers.GetRegionEpoch().GetConfVer(); p.contact.newerMembers != nil && guided >= known {
		return confVer > guided
	}
	return confVer > known || confVer == known && !p.initialized()
}

// tombstoneMessage returns the message that informs a peer of its removal.
func (ms *membership) tombstoneMessage(p *peer, gone *metapb.Peer) *raft_serverpb.RaftMessage {
	msg := ms.staleMessage(p, gone, raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse)
	msg.IsTombstone = true
	return msg
}

// handleTombstone destroys a peer if the sender knows a later conf_ver. An equal one is enough for a peer
// that has applied its removal, and for one without data, which may have its latest epoch from the leader
// that removed it.
func (ms *membership) handleTombstone(p *peer, msg *raft_serverpb.RaftMessage) {
	if theirs := msg.RegionEpoch.GetConfVer(); theirs > p.confVer() || theirs == p.confVer() &&
		(p.removed || !p.initialized()) {
		p.contact.lastMembers = &metapb.Region{RegionEpoch: msg.RegionEpoch, Peers: msg.ExtraMsg.GetCheckPeers()}
		ms.destroy(p)
	}
}

// noteDeparted records removed peers and their stores, so that the leader can inform them when a majority
// knows of the removal.
func (p *peer) noteDeparted(before, now *metapb.Region) {
	for _, q := range before.Peers {
		if q.Id != p.id && region.FindPeer(now, q.Id) == nil {
			p.members.remember(now, q)
			p.contact.departed = append(p.contact.departed, q)
		}
	}
}

// sendTombstones informs the removed peers of their removal, once. A peer that does not receive the message
// asks later.
func (ms *membership) sendTombstones(p *peer) {
	if len(p.contact.departed) == 0 || p.isLeader() && !p.node.ChangesKnown() {
		return
	}
	for _, q := range p.contact.departed {
		if p.isLeader() {
			ms.send(ms.tombstoneMessage(p, q))
		}
	}
	p.contact.departed = nil
}

// maxConflicts limits the number of regions that one message can mark as possibly stale.
const maxConflicts = 8

// reportConflict sends rangeConflict to the regions that overlap a range for which another region's peer
// waits. Usually that region will be created by a split of one of them. But they may be stale, and have no
// other way to learn it, while the waiting peer may be the vote that its group needs.
func (m *StoreMachine) reportConflict(round *Effects, r *metapb.Region, but []uint64) {
	n := 0
	for o := range m.index.Overlapping(r.StartKey, r.EndKey) {
		if id := o.Region.Id; id != r.Id && !slices.Contains(but, id) && n < maxConflicts {
			m.forward(round, id, rangeConflict{id})
			n++
		}
	}
}

// handleRangeConflict makes a peer ask other stores if it has heard from no leader for an election timeout.
func (ms *membership) handleRangeConflict(mail rangeConflict) {
	if p := ms.peers.find(mail.RegionID); p != nil && !p.ending && !p.isLeader() {
		p.contact.maybeStale = true
		ms.peers.markDirty(p)
	}
}
