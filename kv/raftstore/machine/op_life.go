package machine

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft"
)

// The life cycle of a peer:
//
// bootstrap  The first region's only peer is written before the store starts (package raftstore).
// restore    A start restores a peer from its region state, apply state, raft state and the end of its log.
//            This includes a peer that has applied its removal, but does not know that the others know it:
//            without its vote they may be unable to elect a leader (R4).
// create     The StoreMachine creates an empty peer when it receives a message for an unknown region. A
//            snapshot completes the peer.
// destroy    A peer is destroyed when its removal is applied, when a newer epoch proves the removal, or when
//            a message for a newer peer of the region arrives. First a synced batch deletes the data and
//            writes a tombstone with the peer's ID. Then the log is deleted. Only after that do the
//            RaftMachine and the StoreMachine remove the peer, except its term and vote (RetainedHardState).
//            All steps pass through the region's own queues, after earlier work. Completions contain the
//            peer's ID, and late ones of an earlier peer are dropped (S9: they must not affect the next
//            peer).

// Restored is the state of one initialized region that a start reads from disk. If the region does not
// contain PeerID, the peer was removed.
type Restored struct {
	Region *metapb.Region
	PeerID uint64
	Apply  *raft_serverpb.RaftApplyState
	Raft   *raft_serverpb.RaftLocalState
	// Tail contains the log's entries after the applied index, and at least the last entry if the log is not
	// empty.
	Tail []eraftpb.Entry
	// Merge is the merge for which the region is prepared, or nil. Records are the merges that it has
	// absorbed.
	Merge   *raft_serverpb.MergeState
	Records []*raft_serverpb.MergedRecord
	// Gaps are the changes that have bypassed change feeds.
	Gaps gap.List
	// Doubts are what comparisons have not confirmed.
	Doubts apply.Doubts
	// LogBytes is the approximate size of the log on disk.
	LogBytes uint64
}

func restorePeer(in *round, r Restored) (*peer, error) {
	applied := logstore.EntryID{Index: r.Apply.GetAppliedIndex(), Term: r.Apply.GetCommitTerm()}
	truncated := logstore.EntryID{
		Index: r.Apply.GetTruncatedState().GetIndex(),
		Term:  r.Apply.GetTruncatedState().GetTerm(),
	}
	hs := *r.Raft.GetHardState()
	// The commit index is written lazily, but an applied entry is committed.
	hs.Commit = max(hs.Commit, applied.Index)
	last := logstore.EntryID{Index: r.Raft.GetLastIndex(), Term: truncated.Term}
	if n := len(r.Tail); n > 0 {
		last.Term = r.Tail[n-1].Term
	}
	// S1: the raft engine and the data engine must agree. Otherwise entries would be applied twice or never.
	switch {
	case hs.Commit > last.Index:
		return nil, &OlderCopyError{
			StoreID: in.cfg.StoreID, RegionID: r.Region.Id, PeerID: r.PeerID, Last: last.Index,
			Acknowledged: hs.Commit,
		}
	case truncated.Index > applied.Index:
		return nil, errors.Errorf("region %d: the log is truncated at %d, but only %d is applied", r.Region.Id,
			truncated.Index, applied.Index)
	case last.Index > truncated.Index && len(r.Tail) == 0:
		return nil, errors.Errorf("region %d: the log should end at %d and has no entries", r.Region.Id, last.Index)
	case len(r.Tail) > 0 && r.Tail[len(r.Tail)-1].Index != last.Index:
		return nil, errors.Errorf("region %d: the log should end at %d and ends at %d", r.Region.Id, last.Index,
			r.Tail[len(r.Tail)-1].Index)
	case hs.Term < last.Term:
		return nil, errors.Errorf("region %d: term %d is below the log's last term %d", r.Region.Id, hs.Term, last.Term)
	}
	p := &peer{
		regionID: r.Region.Id, id: r.PeerID, region: r.Region, applied: applied, merge: merging{state: r.Merge},
		persist: persistence{commit: hs.Commit}, heal: healing{differsAt: r.Doubts.DiffersAt},
	}
	p.log = &peerLog{
		initial: hs, truncated: truncated, last: last, start: applied, window: r.Tail,
		conf: *rules.ConfStateOf(r.Region),
	}
	p.log.bytes = restoredBytes(truncated.Index, last.Index, r.LogBytes)
	p.removed = region.FindPeer(r.Region, r.PeerID) == nil
	if err := p.start(in, in.heldBefore()); err != nil {
		return nil, err
	}
	p.log.keep(nil) // raft has loaded them
	if len(r.Region.Peers) == 1 && !p.removed {
		// No other peer can win. If the peer campaigns at once, a new cluster need not wait for an election
		// timeout.
		return p, p.node.Campaign()
	}
	return p, nil
}

// emptyPeer returns a peer without data, which votes for no other node before the Instant held. state, if not
// nil, contains the term and vote of its predecessor.
func emptyPeer(r *round, regionID, id uint64, state *raft_serverpb.RaftLocalState, held Instant) (*peer, error) {
	p := &peer{regionID: regionID, id: id, region: &metapb.Region{Id: regionID}, log: &peerLog{}}
	if state != nil {
		p.log.initial = *state.HardState
		p.log.initial.Commit = 0
	}
	return p, p.start(r, held)
}

// commitLag is the maximum number of committed entries that a peer may not know to be committed after a
// restart. The raft state is written once for this many entries instead of with each, which saves one of the
// two keys of a log write.
const commitLag = 64

// start creates the peer's raft node, which votes for no other node before the Instant held.
func (p *peer) start(r *round, held Instant) error {
	l := r.cfg.Raft
	if held <= r.now {
		held = 0
	}
	node, err := raft.NewRawNode(&raft.Config{
		ID: p.id, ElectionTick: r.cfg.ElectionTicks, HeartbeatTick: r.cfg.HeartbeatTicks,
		Storage: p.log, Applied: p.applied.Index, Seed: r.cfg.Seed ^ p.regionID<<16, AsyncStorage: true,
		PreVote: r.cfg.PreVote, CheckQuorum: true, LazyCommit: true, AnnounceApplied: true, CommitLag: commitLag,
		VoteHold: uint64(r.cfg.VoteHold()), HeldUntil: uint64(held), MaxLease: uint64(r.cfg.LeaseDuration),
		MaxSizePerMsg: l.MaxSizePerMsg, MaxCommittedSizePerReady: l.MaxCommittedPerReady,
		MaxUncommittedEntriesSize: l.MaxUncommitted,
		MaxInflightMsgs:           l.MaxInflightMsgs, MaxInflightBytes: l.MaxInflightBytes, MaxCachedBytes: l.MaxCached,
		OnVote: func(vote raft.VoteReport) { p.noteVote(r, vote) },
	})
	p.node, p.persist.term, p.persist.vote = node, p.log.initial.Term, p.log.initial.Vote
	return errors.Annotatef(err, "region %d peer %d", p.regionID, p.id)
}

// handleCreate creates an empty peer, and delivers the message for which it was created.
func (m *RaftMachine) handleCreate(c createPeer) {
	if m.peers.find(c.RegionID) != nil {
		m.handleStep(c.First)
		return
	}
	p, err := emptyPeer(m.round, c.RegionID, c.PeerID, c.State, m.heldAfter(c.State))
	if err != nil {
		panic(err) // all peers use the same configuration
	}
	m.peers.add(p)
	m.peers.markDirty(p)
	p.contact.confVer = c.First.RegionEpoch.GetConfVer() // to the sender, the peer is a member
	m.handleStep(c.First)
}

// isForPeer reports whether a message is for the region's current peer. If it is not, isForPeer handles the
// consequences.
func (ms *membership) isForPeer(p *peer, msg *raft_serverpb.RaftMessage) bool {
	if p.ending || p.merge.yielded {
		return false
	}
	to := msg.ToPeer.GetId()
	newer := msg.RegionEpoch.GetConfVer() > p.confVer()
	switch {
	case to < p.id:
		return false // for an earlier peer of the region, which is destroyed
	case to > p.id:
		// This peer was removed and does not know it. After it is destroyed, the next message creates the new
		// peer.
		if newer || !p.initialized() {
			ms.destroy(p)
		}
		return false
	case msg.IsTombstone && msg.MergeTarget != nil:
		ms.handleMerged(p, msg)
		return false
	case msg.IsTombstone:
		ms.handleTombstone(p, msg)
		return false
	case p.initialized() && region.FindPeer(p.region, msg.FromPeer.GetId()) == nil &&
		msg.RegionEpoch.GetConfVer() < p.region.RegionEpoch.ConfVer:
		if unawareOfRemoval(msg) {
			ms.sendStale(p, msg)
		}
		return false
	}
	return true
}

// handleMerged handles a message from another store that this region was absorbed (S8: no removed peer may
// stay). The StoreMachine knows whether the target still needs the data on this store.
func (ms *membership) handleMerged(p *peer, msg *raft_serverpb.RaftMessage) {
	into := &raft_serverpb.MergeState{Target: msg.MergeTarget, Commit: msg.ExtraMsg.GetIndex()}
	if into.Commit == 0 || !p.initialized() {
		return
	}
	source := apply.DropSource{RegionID: p.regionID, PeerID: p.id, Into: into}
	ms.tellStore(mergedAway{source, p.damage.stuck})
}

// unawareOfRemoval reports whether a message shows that the sender does not know of its own removal. The
// sender leads, campaigns, looks for its leader after hibernation, or agrees to hibernate long after the last
// request. In the last case a pause may have made it lose the message about its removal.
func unawareOfRemoval(msg *raft_serverpb.RaftMessage) bool {
	if msg.ExtraMsg != nil {
		kind := msg.ExtraMsg.Type
		return kind == raft_serverpb.ExtraMessageType_MsgRegionWakeUp ||
			kind == raft_serverpb.ExtraMessageType_MsgHibernateResponse
	}
	switch msg.Message.GetMsgType() {
	case eraftpb.MessageType_MsgRequestVote, eraftpb.MessageType_MsgRequestPreVote, eraftpb.MessageType_MsgAppend,
		eraftpb.MessageType_MsgHeartbeat:
		return true
	}
	return false
}

// destroy starts the destruction of a peer, which receives no messages from now on.
func (ms *membership) destroy(p *peer) {
	if p.ending {
		return
	}
	p.ending = true
	ms.memory.update(p)
	ms.writes.abandonCallers(p, &region.NotFoundError{RegionID: p.regionID})
	p.dropBuilt(ms.round)
	p.withdraw(ms.round)
	ms.applies.submit(p, apply.Work{
		Destroy: rules.LastKnown(p.region, p.contact.lastMembers), Into: p.merge.into,
	})
}

// handleSourceMerged destroys the peer once another region durably has its range. Only its log remains to be
// deleted.
func (ms *membership) handleSourceMerged(mail apply.SourceMerged) {
	p := ms.peers.live(mail.RegionID, mail.PeerID)
	if p == nil {
		return
	}
	p.ending = true
	ms.memory.update(p)
	p.merge.into = mail.Into // the tombstone contains it, for peers that ask
	ms.handleCleared(apply.Cleared{RegionID: p.regionID, PeerID: p.id})
}

// handleDropSource destroys a source whose target will never be on this store.
func (ms *membership) handleDropSource(mail apply.DropSource) {
	if p := ms.peers.live(mail.RegionID, mail.PeerID); p != nil {
		p.merge.into = mail.Into
		ms.destroy(p)
	}
}

func (ms *membership) handleCleared(mail apply.Cleared) {
	p := ms.peers.find(mail.RegionID)
	if p == nil {
		return
	}
	if p.id != mail.PeerID {
		// This was only the data of an older peer, from a split that was applied late. The log belongs to the
		// current peer (S5: the newer peer stays).
		ms.tellStore(peerDestroyed{RegionID: mail.RegionID, PeerID: mail.PeerID})
		return
	}
	task := LogWrite{PeerID: mail.PeerID, Destroyed: true}
	task.RegionID, task.Destroy, task.Sync, task.State = mail.RegionID, true, true,
		RetainedHardState(p.node.Raft.HardState())
	ms.effects.Write = append(ms.effects.Write, task)
}

// RetainedHardState returns the term and vote that remain after a peer is destroyed, or nil if there are
// none. The region's next peer on this store begins with them. Otherwise the store could vote twice in one
// term of one group.
func RetainedHardState(hs eraftpb.HardState) *raft_serverpb.RaftLocalState {
	if hs.Term == 0 {
		return nil
	}
	return &raft_serverpb.RaftLocalState{HardState: &eraftpb.HardState{Term: hs.Term, Vote: hs.Vote}}
}

func (ms *membership) handleLogDestroyed(mail LogDestroyed) {
	p := ms.peers.find(mail.RegionID)
	if p == nil || p.id != mail.PeerID {
		return
	}
	ms.peers.remove(p)
	ms.tellStore(peerDestroyed{
		RegionID: p.regionID, PeerID: p.id, Region: rules.LastKnown(p.region, p.contact.lastMembers),
		State: RetainedHardState(p.node.Raft.HardState()), Into: p.merge.into,
	})
}
