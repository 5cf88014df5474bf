package machine

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

// StoreMachine owns what belongs to the whole store: the ranges of its regions, the peers that exist, are
// being created or were destroyed, and the ranges that are reserved for snapshots.
type StoreMachine struct {
	storeID uint64
	index   *region.Index[struct{}]
	// present contains the peer of every region that a RaftMachine has, or must create.
	present map[uint64]uint64
	// creating contains the regions that this store is creating, and whether their peers lead (op_create.go).
	creating map[uint64]bool
	reserved map[uint64]*metapb.Region
	// tombstones contains the last destroyed peer of each region. S7: neither this peer nor an older one may
	// be created again, because it could vote a second time.
	tombstones map[uint64]rules.Tombstone
	// voteOnlyStates are the raft states of peers that voted before they received a snapshot, or that were
	// destroyed. The next peer of the region must keep their votes.
	voteOnlyStates map[uint64]*raft_serverpb.RaftLocalState
	merges         mergeState
	early          earlyMessages
	rebuilds       rebuilds
	// liveness is nil before WatchStores.
	liveness *liveness
	level    uint32
}

// StoreState is the state that a store restores from disk.
type StoreState struct {
	Regions        []Restored
	Tombstones     map[uint64]rules.Tombstone
	VoteOnlyStates map[uint64]*raft_serverpb.RaftLocalState
}

// NewStoreMachine returns the machine of a store with the restored regions.
func NewStoreMachine(storeID uint64, s StoreState) (*StoreMachine, error) {
	m := &StoreMachine{
		storeID: storeID, index: region.NewIndex[struct{}](), present: make(map[uint64]uint64),
		reserved: make(map[uint64]*metapb.Region), creating: make(map[uint64]bool),
		tombstones: make(map[uint64]rules.Tombstone), voteOnlyStates: make(map[uint64]*raft_serverpb.RaftLocalState),
		merges: newMergeState(s.Regions),
	}
	for id, t := range s.Tombstones { // order-free: a copy
		m.tombstones[id] = t
	}
	for id, o := range s.VoteOnlyStates { // order-free: a copy
		m.voteOnlyStates[id] = o
	}
	for _, r := range s.Regions {
		for o := range m.index.Overlapping(r.Region.StartKey, r.Region.EndKey) {
			return nil, errors.Errorf("store %d: regions %d and %d overlap", storeID, o.Region.Id, r.Region.Id)
		}
		m.index.Put(r.Region)
		m.present[r.Region.Id] = r.PeerID
	}
	return m, nil
}

// NewApplyMachine returns the machine that applies the entries of the restored regions.
func NewApplyMachine(storeID uint64, s StoreState) *apply.Machine {
	m := apply.New(storeID, s.Tombstones)
	for _, r := range s.Regions {
		m.Restore(r.Region, r.PeerID, r.Apply, r.Merge, r.Records)
		m.RestoreGaps(r.Region.Id, r.Gaps)
		m.RestoreDoubts(r.Region.Id, r.Doubts)
	}
	return m
}

// Handle processes a batch of mail.
func (m *StoreMachine) Handle(mail []Mail, now Instant) Effects {
	var round Effects
	for _, one := range mail {
		switch mail := one.(type) {
		case unknownRegion:
			m.handleUnknown(&round, mail.Msg)
		case reserveRange:
			m.handleReserveRange(&round, mail)
		case releaseRange:
			delete(m.reserved, mail.RegionID)
			m.merges.release(mail.RegionID)
		case regionChanged:
			delete(m.reserved, mail.Region.Id)
			if t := m.index.Get(mail.Into); t != nil && region.Overlaps(t.Region, mail.Region) {
				break // outdated: the target has absorbed this region
			}
			if _, ok := m.present[mail.Region.Id]; ok {
				m.index.Put(mail.Region)
				m.merges.note(mail.Region.Id, mail.Into)
			}
		case apply.RegionMerged:
			m.handleRegionMerged(mail)
		case absorbPrepared:
			m.merges.yielded[mail.RegionID] = true
			m.retryReservations(&round)
		case mergedAway:
			m.handleMergedAway(&round, mail)
		case regionSplit:
			m.handleRegionSplit(&round, mail)
		case CreateRegion:
			m.handleCreateRegion(&round, mail)
		case apply.RegionCreated:
			m.handleRegionCreated(&round, mail.Region)
		case awaitRebuild:
			m.rebuilds.add(&round, mail)
		case rebuildEnded:
			m.rebuilds.end(&round, mail)
		case peerDestroyed:
			m.rebuilds.end(&round, rebuildEnded{mail.RegionID, mail.PeerID})
			m.handlePeerDestroyed(mail)
			m.retryReservations(&round)
		case Tick:
			m.handleStoreTick(&round, mail.Contact, now)
		case Step:
			m.handleStoreAliveMessage(&round, mail.Msg, now)
		case ClusterLevel:
			m.handleClusterLevel(&round, mail.Cluster)
		default:
			panic(errors.Errorf("machine: the StoreMachine got %T", one))
		}
	}
	return round
}

// handleUnknown decides whether a message for a region without a peer on this store creates one.
func (m *StoreMachine) handleUnknown(round *Effects, msg *raft_serverpb.RaftMessage) {
	id, to := msg.RegionId, msg.ToPeer
	if _, ok := m.creating[id]; ok {
		m.early.keep(msg)
		return
	}
	if _, ok := m.present[id]; ok {
		// The peer was created in the meantime. If the RaftMachine has destroyed it again, the Step returns
		// here after peerDestroyed.
		m.forward(round, id, Step{msg})
		return
	}
	if msg.ExtraMsg.GetType() == raft_serverpb.ExtraMessageType_MsgCheckStalePeer {
		if t, ok := m.tombstones[id]; ok {
			m.sendStale(round, msg, t.Read())
		}
		return
	}
	if to.GetStoreId() != m.storeID || to.GetId() == 0 || msg.IsTombstone || !isInitial(msg) {
		return
	}
	if t, ok := m.tombstones[id]; ok {
		if last := t.Read(); to.Id <= t.PeerID || msg.RegionEpoch.GetConfVer() < last.Region.RegionEpoch.GetConfVer() {
			m.sendStale(round, msg, last)
			return
		}
	}
	announced, sources := &metapb.Region{Id: id, StartKey: msg.StartKey, EndKey: msg.EndKey}, m.sourcesOf(id)
	if m.taken(announced, sources) {
		m.early.keep(msg) // a later split probably creates the peer (S6: its first votes must not be lost)
		m.reportConflict(round, announced, sources)
		return
	}
	m.create(round, msg)
}

// create creates the peer to which a message is addressed.
func (m *StoreMachine) create(round *Effects, first *raft_serverpb.RaftMessage) {
	id, peerID := first.RegionId, first.ToPeer.GetId()
	m.present[id] = peerID
	state := m.voteOnlyStates[id]
	delete(m.voteOnlyStates, id)
	m.forward(round, id, createPeer{RegionID: id, PeerID: peerID, State: state, First: first})
}

// sendStale answers a peer that may have been removed (S8: it would wait forever for the others). If the
// sender was removed before this store's own peer, all other peers that it knows may be gone, so the answer
// states that it was removed. Otherwise the answer contains the members at the time when this store's peer
// was removed, and the sender can ask them.
func (m *StoreMachine) sendStale(round *Effects, msg *raft_serverpb.RaftMessage, last *raft_serverpb.RegionLocalState) {
	members, confVer := last.Region.Peers, last.Region.RegionEpoch.GetConfVer()
	gone := region.FindPeer(last.Region, msg.FromPeer.GetId()) == nil
	if last.MergeState != nil && !gone {
		sendMerged(round, msg, last.MergeState)
		return
	}
	if len(members) == 0 || msg.RegionEpoch.GetConfVer() >= confVer {
		return
	}
	round.Send = append(round.Send, &raft_serverpb.RaftMessage{
		RegionId: msg.RegionId, FromPeer: msg.ToPeer, ToPeer: msg.FromPeer, IsTombstone: gone,
		RegionEpoch: &metapb.RegionEpoch{ConfVer: confVer, Version: msg.RegionEpoch.GetVersion()},
		ExtraMsg: &raft_serverpb.ExtraMessage{
			Type:       raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse,
			CheckPeers: members,
		},
	})
}

// isInitial reports whether a message may be the first one that a new peer receives. All other messages are
// answers.
func isInitial(msg *raft_serverpb.RaftMessage) bool {
	switch msg.Message.GetMsgType() {
	case eraftpb.MessageType_MsgAppend, eraftpb.MessageType_MsgHeartbeat, eraftpb.MessageType_MsgRequestVote,
		eraftpb.MessageType_MsgRequestPreVote:
		return msg.RegionEpoch != nil
	}
	return false
}

func (m *StoreMachine) handlePeerDestroyed(g peerDestroyed) {
	if m.present[g.RegionID] != g.PeerID {
		m.forget(g)
		return
	}
	delete(m.present, g.RegionID)
	delete(m.reserved, g.RegionID)
	m.index.Remove(g.RegionID)
	m.merges.forget(g.RegionID)
	m.merges.release(g.RegionID)
	if g.State != nil {
		m.voteOnlyStates[g.RegionID] = g.State
	}
	m.tombstones[g.RegionID] = rules.TombstoneOf(rules.TombstoneState(g.Region, g.PeerID, m.storeID, nil, g.Into))
}

func (m *StoreMachine) forward(round *Effects, regionID uint64, mail Mail) {
	round.Mail = append(round.Mail, Addressed{RegionID: regionID, Mail: mail})
}
