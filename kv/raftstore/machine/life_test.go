package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft"
)

func testConfig(storeID uint64) Config {
	return Config{
		StoreID: storeID, ElectionTicks: 10, HeartbeatTicks: 2, PreVote: true, LeaseDuration: 700,
		Raft: RaftLimits{
			MaxSizePerMsg: 1 << 20, MaxCommittedPerReady: 1 << 20, MaxUncommitted: 1 << 20,
			MaxInflightBytes: 1 << 20, MaxInflightMsgs: 16, MaxCached: 1 << 20, MaxEntry: 1 << 10, MaxBatch: 1 << 16,
		},
	}
}

func message(regionID, from, to uint64, kind eraftpb.MessageType, confVer uint64) *raft_serverpb.RaftMessage {
	return &raft_serverpb.RaftMessage{
		RegionId: regionID, FromPeer: &metapb.Peer{Id: from, StoreId: from}, ToPeer: &metapb.Peer{Id: to, StoreId: 1},
		RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: confVer}, Message: &eraftpb.Message{
			MsgType: kind, From: from,
			To: to, Term: 6,
		},
	}
}

func unknown(m *StoreMachine, msg *raft_serverpb.RaftMessage) []Addressed {
	round := m.Handle([]Mail{unknownRegion{msg}}, 0)
	return round.Mail
}

// buried returns a tombstone as a start reads it from disk.
func buried(last *metapb.Region, peerID uint64, into *raft_serverpb.MergeState) rules.Tombstone {
	return rules.TombstoneOf(rules.TombstoneState(last, peerID, 1, nil, into))
}

// S7: an old message never creates a removed peer again, before or after a restart. A newer peer of the
// region may be created.
func TestTombstonesHold(t *testing.T) {
	m, err := NewStoreMachine(1, StoreState{})
	require.NoError(t, err)
	created := unknown(m, message(7, 20, 30, eraftpb.MessageType_MsgHeartbeat, 5))
	require.IsType(t, createPeer{}, created[0].Mail)
	last := &metapb.Region{
		Id: 7, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 6},
		Peers: []*metapb.Peer{{Id: 20, StoreId: 20}},
	}
	m.Handle([]Mail{peerDestroyed{RegionID: 7, PeerID: 30, Region: last}}, 0)

	restarted, err := NewStoreMachine(1, StoreState{Tombstones: map[uint64]rules.Tombstone{7: buried(last, 30, nil)}})
	require.NoError(t, err)
	for _, m := range []*StoreMachine{m, restarted} {
		for kind := range eraftpb.MessageType_name {
			for _, confVer := range []uint64{4, 5, 6, 9} {
				require.Empty(t, unknown(m, message(7, 20, 30, eraftpb.MessageType(kind), confVer)), "peer 30 is dead")
				require.Empty(t, unknown(m, message(7, 20, 29, eraftpb.MessageType(kind), confVer)), "and so are its elders")
			}
		}
		require.Empty(t, unknown(m, message(7, 20, 31, eraftpb.MessageType_MsgHeartbeat, 5)),
			"an epoch before the removal proves nothing")
		require.IsType(t, createPeer{}, unknown(m, message(7, 20, 31, eraftpb.MessageType_MsgHeartbeat, 7))[0].Mail)
	}
}

// S8: a peer was removed without knowing it, and since then all members that it knows have left the region. A
// store whose own peer was removed later informs it of its removal. A store whose peer was removed earlier
// only sends the other members.
func TestTombstonesReachForgottenPeers(t *testing.T) {
	last := &metapb.Region{
		Id: 7, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 6},
		Peers: []*metapb.Peer{{Id: 20, StoreId: 20}},
	}
	m, err := NewStoreMachine(1,
		StoreState{Tombstones: map[uint64]rules.Tombstone{7: buried(last, 30, nil), 8: buried(nil, 30, nil)}})
	require.NoError(t, err)
	told := func(regionID, from, confVer uint64, kind eraftpb.MessageType) []*raft_serverpb.RaftMessage {
		round := m.Handle([]Mail{unknownRegion{message(regionID, from, 30, kind, confVer)}}, 0)
		require.Empty(t, round.Mail)
		return round.Send
	}
	sent := told(7, 10, 4, eraftpb.MessageType_MsgRequestVote)
	require.Len(t, sent, 1)
	require.True(t, sent[0].IsTombstone)
	require.Equal(t, uint64(10), sent[0].ToPeer.Id)
	require.Equal(t, uint64(6), sent[0].RegionEpoch.ConfVer)
	guided := told(7, 20, 4, eraftpb.MessageType_MsgRequestVote)
	require.False(t, guided[0].IsTombstone, "it was a member")
	require.Equal(t, last.Peers, guided[0].ExtraMsg.CheckPeers)
	require.Empty(t, told(7, 10, 6, eraftpb.MessageType_MsgRequestVote), "it may know better")
	require.Empty(t, told(7, 10, 4, eraftpb.MessageType_MsgRequestVoteResponse), "an answer")
	require.Empty(t, told(8, 10, 4, eraftpb.MessageType_MsgRequestVote), "a peer that never had its data knows nobody")
}

// S5: a peer without data is replaced by a newer one of its region. Its vote is kept, and it receives no more
// messages.
func TestUninitializedPeerIsReplaced(t *testing.T) {
	m, err := NewRaftMachine(testConfig(1), nil)
	require.NoError(t, err)
	vote := &raft_serverpb.RaftLocalState{HardState: &eraftpb.HardState{Term: 6, Vote: 20}}
	m.Handle([]Mail{createPeer{
		RegionID: 7, PeerID: 30, State: vote,
		First: message(7, 20, 30, eraftpb.MessageType_MsgHeartbeat, 2),
	}}, 1)
	require.Equal(t, uint64(20), m.peers.find(7).node.Raft.Vote, "a vote that was given before the restart is remembered")

	round := m.Handle([]Mail{Step{message(7, 20, 31, eraftpb.MessageType_MsgHeartbeat, 4)}}, 2)
	require.Len(t, round.Apply, 1)
	require.NotNil(t, round.Apply[0].Destroy)
	require.True(t, round.Views[0].Gone)
	silent := m.Handle([]Mail{Step{message(7, 20, 30, eraftpb.MessageType_MsgHeartbeat, 2)}, Tick{}}, 3)
	require.Empty(t, silent.Send)
	require.Empty(t, silent.Write)

	round = m.Handle([]Mail{apply.Cleared{RegionID: 7, PeerID: 30}}, 4)
	require.True(t, round.Write[0].Destroy && round.Write[0].Sync)
	require.Equal(t, vote, round.Write[0].State, "its vote outlives it")
	round = m.Handle([]Mail{LogDestroyed{7, 30}, apply.Cleared{RegionID: 7, PeerID: 30}}, 5)
	require.Equal(t, peerDestroyed{RegionID: 7, PeerID: 30, Region: &metapb.Region{Id: 7}, State: vote},
		round.Mail[0].Mail)
	require.Empty(t, m.peers.byRegion)
	late := m.Handle([]Mail{Persisted{7, 30, 3}, apply.Applied{RegionID: 7, PeerID: 30}, LogDestroyed{7, 30}}, 6)
	require.Empty(t, late.Write, "completions of a peer that is gone are dropped")
}

// loaded returns the state that a start reads of a region whose only replica is on this store.
func loaded() Restored {
	at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	return Restored{
		Region: &metapb.Region{
			Id: 1, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
			Peers: []*metapb.Peer{{Id: 2, StoreId: 1}},
		},
		PeerID: 2, Apply: apply.State(at, at),
		Raft: &raft_serverpb.RaftLocalState{
			HardState: &eraftpb.HardState{Term: logstore.InitTerm, Commit: logstore.InitIndex},
			LastIndex: logstore.InitIndex,
		},
	}
}

// single returns a machine with a region of one peer, which leads.
func single(t *testing.T) (*RaftMachine, *peer) {
	m, err := NewRaftMachine(testConfig(1), []Restored{loaded()})
	require.NoError(t, err)
	for now := Instant(1); !m.peers.find(1).isLeader() || m.peers.find(1).applied.Term != m.peers.find(1).term(); now++ {
		require.Less(t, now, Instant(100), "a group of one elects itself")
		settle(m, m.Handle([]Mail{Tick{}}, now), now)
	}
	return m, m.peers.find(1)
}

// settle replaces the shells: everything is immediately durable and applied.
func settle(m *RaftMachine, round Effects, now Instant) {
	for mail := completions(nil, &round); len(mail) > 0; mail = completions(nil, &round) {
		round = m.Handle(mail, now)
	}
}

// completions appends the mail that reports a round's writes as durable and its entries as applied.
func completions(mail []Mail, round *Effects) []Mail {
	for _, w := range round.Write {
		mail = append(mail, Persisted{w.RegionID, w.PeerID, w.Number})
	}
	for _, a := range round.Apply {
		last := a.Entries[len(a.Entries)-1]
		mail = append(mail, apply.Applied{
			RegionID: a.RegionID, PeerID: a.PeerID,
			Results: apply.Results{Applied: logstore.EntryID{Index: last.Index, Term: last.Term}},
		})
	}
	return mail
}

func proposal(term uint64, done func(error)) *Proposal {
	body := entry.AppendOp(nil, entry.Put, engine.Default, []byte("k"), []byte("v"))
	return &Proposal{
		RegionID: 1, Term: term, Done: done,
		Part: entry.Part{Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1}, Body: body},
	}
}

// S13: a write that is based on a snapshot of another term is rejected, even if this peer leads again.
func TestSnapshotTermMustStillRule(t *testing.T) {
	m, p := single(t)
	round := m.Handle([]Mail{Propose{proposal(p.term()-1, func(error) {})}}, 200)
	require.Len(t, round.Reply, 1)
	require.IsType(t, &region.StaleCommandError{}, round.Reply[0].Err)
	require.Empty(t, round.Write)
	round = m.Handle([]Mail{Propose{proposal(p.term(), func(error) {})}}, 201)
	require.Empty(t, round.Reply)
	require.Len(t, round.Write, 1)
}

// S13: the same holds for a write that waits when another leader transfers the leadership back to this peer.
// After a pause, the peer may learn of both at once.
func TestSnapshotTermEndsWithACampaign(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	p := g.raft.peers.find(1)
	var dated, dateless error = errUnanswered, errUnanswered
	g.run(Propose{proposal(p.term(), func(error) {})}) // the others wait for this one
	g.run(Propose{proposal(p.term(), func(err error) { dated = err })},
		Propose{proposal(0, func(err error) { dateless = err })})
	from := func(kind eraftpb.MessageType, transfer uint64) Mail {
		return Step{&raft_serverpb.RaftMessage{
			RegionId: 1, FromPeer: &metapb.Peer{Id: 12, StoreId: 2}, ToPeer: &metapb.Peer{Id: 11, StoreId: 1},
			RegionEpoch: threeRegion().RegionEpoch,
			Message:     &eraftpb.Message{MsgType: kind, From: 12, To: 11, Term: p.term() + 1, Index: transfer},
		}}
	}
	g.run(from(eraftpb.MessageType_MsgHeartbeat, 0), from(eraftpb.MessageType_MsgTimeoutNow, 1))
	require.True(t, p.electing())
	require.IsType(t, &region.StaleCommandError{}, dated)
	require.Equal(t, errUnanswered, dateless)
}

// S12: an answer finds its proposal by index and term. A proposal that another leader's entry replaced is
// rejected, not answered.
func TestProposalsMatchByIndexAndTerm(t *testing.T) {
	m, p := single(t)
	var round Effects
	m.effects = &round
	answered := false
	theirs, ours := func(error) {}, func(error) { answered = true }
	p.proposals.pending = []pendingEntry{
		{Waiting: apply.Waiting{EntryID: logstore.EntryID{Index: 10, Term: 6}, Done: []func(error){theirs}}},
		{Waiting: apply.Waiting{EntryID: logstore.EntryID{Index: 11, Term: 7}, Done: []func(error){ours}}},
	}
	require.Empty(t, m.writes.takePending(p, logstore.EntryID{Index: 10, Term: 7}), "another leader's entry is at 10")
	require.Len(t, round.Reply, 1)
	require.IsType(t, &region.StaleCommandError{}, round.Reply[0].Err)
	found := m.writes.takePending(p, logstore.EntryID{Index: 11, Term: 7})
	require.Len(t, found, 1)
	found[0](nil)
	require.True(t, answered)
	require.Empty(t, p.proposals.pending)
	m.effects = nil
}

// Writes that wait while another one is written to the log become one entry; each has its own answer.
func TestWaitingWritesBecomeOneEntry(t *testing.T) {
	m, _ := single(t)
	first := m.Handle([]Mail{Propose{proposal(0, func(error) {})}}, 300)
	require.Len(t, first.Write[0].Entries, 1)
	gathering := m.Handle([]Mail{
		Propose{proposal(0, func(error) {})},
		Propose{proposal(0, func(error) {})},
		Propose{proposal(0, func(error) {})},
	}, 301)
	require.Empty(t, gathering.Write, "one own entry is in flight")
	next := m.Handle([]Mail{Persisted{1, 2, first.Write[0].Number}}, 302)
	require.Len(t, next.Write, 1)
	require.Len(t, next.Write[0].Entries, 1)
	commands := 0
	require.NoError(t, entry.Decode(next.Write[0].Entries[0].Data,
		func(entry.Part) error { commands++; return nil }))
	require.Equal(t, 3, commands)
	done := m.Handle([]Mail{Persisted{1, 2, next.Write[0].Number}}, 303)
	require.Len(t, done.Apply[0].Waiting[0].Done, 3)
}

// A write above the limit is rejected with the limit in the error, and changes nothing.
func TestEntryTooLarge(t *testing.T) {
	m, _ := single(t)
	big := proposal(0, func(error) {})
	big.Part.Body = entry.AppendOp(nil, entry.Put, engine.Default, []byte("k"), make([]byte, 2<<10))
	round := m.Handle([]Mail{Propose{big}}, 400)
	require.ErrorContains(t, round.Reply[0].Err, "limit of 1024 bytes")
	require.Empty(t, round.Write)
}

// R11: during a leadership transfer there is no lease, and heartbeat rounds from before its end do not start
// one.
func TestViewsLeaveBeforeMessages(t *testing.T) {
	m, p := single(t)
	settle(m, m.Handle([]Mail{Tick{}, Tick{}}, 500), 500)
	require.Positive(t, p.view.LeaseEnd)
	require.True(t, p.view.HasLease(p.view.LeaseEnd-1))
	require.False(t, p.view.HasLease(p.view.LeaseEnd))
	var order []string
	round := Effects{
		Views: []*RegionView{p.view}, Send: []*raft_serverpb.RaftMessage{{}}, Write: []LogWrite{{}}, Apply: []apply.Work{{}},
		Mail: []Addressed{{}}, Reply: []Reply{{}}, Ask: []SchedulerCall{RegionHeartbeat{}}, Jobs: []Job{SyncState{}},
	}
	round.Dispatch(Sinks{
		Publish: func(*RegionView) { order = append(order, "view") },
		Send:    func([]*raft_serverpb.RaftMessage) { order = append(order, "send") },
		Write:   func([]LogWrite) { order = append(order, "write") },
		Apply:   func([]apply.Work) { order = append(order, "apply") },
		Post:    func(Addressed) { order = append(order, "mail") }, Reply: func(Reply) { order = append(order, "reply") },
		Ask: func(SchedulerCall) { order = append(order, "ask") }, Run: func(Job) { order = append(order, "task") },
	})
	require.Equal(t, []string{"view", "send", "write", "apply", "mail", "reply", "ask", "task"}, order)
}

// S3, S4: no two regions of a store share a key, nor do the snapshots that wait to become regions.
func TestClaimsDoNotOverlap(t *testing.T) {
	r := func(id uint64, start, end string) *metapb.Region {
		return &metapb.Region{
			Id: id, StartKey: []byte(start), EndKey: []byte(end),
			RegionEpoch: &metapb.RegionEpoch{Version: 1},
		}
	}
	m, err := NewStoreMachine(1,
		StoreState{Regions: []Restored{{Region: r(1, "b", "d"), PeerID: 1}, {Region: r(2, "m", ""), PeerID: 2}}})
	require.NoError(t, err)
	claim := func(c *metapb.Region) bool {
		round := m.Handle([]Mail{reserveRange{Region: c}}, 0)
		return round.Mail[0].Mail.(rangeReserved).Granted
	}
	require.False(t, claim(r(5, "", "")), "over everything")
	require.False(t, claim(r(5, "a", "bb")), "over a region's start")
	require.False(t, claim(r(5, "c", "e")), "over a region's end")
	require.False(t, claim(r(5, "z", "")), "inside the last region")
	require.True(t, claim(r(1, "b", "d")), "a region's own range")
	require.True(t, claim(r(5, "d", "m")), "exactly between two")
	require.False(t, claim(r(6, "e", "f")), "another claim has it")
	m.Handle([]Mail{releaseRange{5}}, 0)
	require.True(t, claim(r(6, "e", "f")))
	_, err = NewStoreMachine(1, StoreState{Regions: []Restored{{Region: r(1, "b", "d")}, {Region: r(2, "c", "")}}})
	require.ErrorContains(t, err, "overlap")
}

// A snapshot that could not be sent is dropped, because its file may be damaged and would fail again and
// again.
func TestFailedSnapshotIsBuiltAnew(t *testing.T) {
	m, p := single(t)
	built := &eraftpb.Snapshot{Metadata: &eraftpb.SnapshotMetadata{
		Index: p.applied.Index, Term: p.applied.Term,
		ConfState: &eraftpb.ConfState{},
	}}
	m.Handle([]Mail{SnapshotBuilt{RegionID: 1, PeerID: 2, Snapshot: built}}, 600)
	require.Empty(t, m.Handle([]Mail{SnapshotSent{RegionID: 1, ToPeer: 3, OK: true}}, 601).Jobs,
		"one more peer may want it")
	_, err := p.log.Snapshot()
	require.NoError(t, err)

	round := m.Handle([]Mail{SnapshotSent{RegionID: 1, ToPeer: 3}}, 602)
	require.Equal(t, []Job{DropSnapshot{RegionID: 1, At: p.applied}}, round.Jobs)
	_, err = p.log.Snapshot()
	require.ErrorIs(t, err, raft.ErrSnapshotTemporarilyUnavailable)
}

// R15, S2: an append that arrives in the same batch as the snapshot before it must not be acknowledged,
// because it would not be written.
func TestAppendBehindASnapshotWaits(t *testing.T) {
	m, err := NewRaftMachine(testConfig(1), nil)
	require.NoError(t, err)
	m.Handle([]Mail{createPeer{RegionID: 7, PeerID: 30, First: message(7, 20, 30, eraftpb.MessageType_MsgHeartbeat, 2)}},
		1)
	r := &metapb.Region{
		Id: 7, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 2},
		Peers: []*metapb.Peer{{Id: 20, StoreId: 20}, {Id: 30, StoreId: 1}},
	}
	data, err := (&raft_serverpb.RaftSnapshotData{Region: r}).Marshal()
	require.NoError(t, err)
	snapshot := message(7, 20, 30, eraftpb.MessageType_MsgSnapshot, 2)
	snapshot.Message.Snapshot = &eraftpb.Snapshot{
		Data: data, Metadata: &eraftpb.SnapshotMetadata{
			Index: 50, Term: 6,
			ConfState: &eraftpb.ConfState{Voters: []uint64{20, 30}},
		},
	}
	next := message(7, 20, 30, eraftpb.MessageType_MsgAppend, 2)
	next.Message.Index, next.Message.LogTerm, next.Message.Commit = 50, 6, 50
	next.Message.Entries = []*eraftpb.Entry{{Index: 51, Term: 6}}

	m.Handle([]Mail{Step{snapshot}}, 2)
	round := m.Handle([]Mail{rangeReserved{RegionID: 7, Granted: true}, Step{next}}, 3)
	require.Len(t, round.Apply, 1)
	require.Equal(t, logstore.EntryID{Index: 50, Term: 6}, round.Apply[0].Install.At)
	round = m.Handle([]Mail{
		Step{next},
		apply.Applied{RegionID: 7, PeerID: 30, Results: apply.Results{
			Applied: logstore.EntryID{Index: 50, Term: 6}, Installed: true, Merge: &apply.MergeChanged{Region: r},
		}},
	}, 4)
	require.Len(t, round.Write, 1)
	require.True(t, round.Write[0].Reset)
	for _, a := range round.Write[0].After {
		require.LessOrEqual(t, a.Message.Index, uint64(50), "index 51 is nowhere")
	}
	m.Handle([]Mail{Persisted{7, 30, round.Write[0].Number}}, 5)
	round = m.Handle([]Mail{Step{next}}, 6)
	require.Len(t, round.Write, 1)
	require.Equal(t, uint64(51), round.Write[0].Entries[0].Index)
	require.Equal(t, uint64(51), round.Write[0].After[0].Message.Index)
}

// S15: a region without writes stops compacting its log, however low the threshold: the entry of the last
// compaction must not cause another one.
func TestIdleRegionStopsCompacting(t *testing.T) {
	m, p := single(t)
	m.cfg.LogGC.Threshold, m.cfg.LogGC.Count = 1, 1
	p.log.truncated.Index = p.applied.Index - 1
	require.Zero(t, m.logs.compactTarget(p))
	p.log.truncated.Index = p.applied.Index - 2
	require.Equal(t, p.applied.Index, m.logs.compactTarget(p))
}
