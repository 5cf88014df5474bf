package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/region"
)

// S9, S12: a peer is destroyed with writes in progress, and its region's next peer is created at once. Each
// waiting caller gets one answer, and late completions for the old peer do not affect the new one.
func TestLateAnswersDoNotReachTheNextPeer(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	g.slow = true
	var answers []error
	g.run(g.put("a", 1, func(err error) { answers = append(answers, err) }))
	g.agree() // committed, and waits to be applied
	g.run(g.put("b", 1, func(err error) { answers = append(answers, err) }))

	next := message(1, 12, 31, eraftpb.MessageType_MsgHeartbeat, 5)
	next.Message.Term = 9
	g.run(Step{next})
	g.slow = false
	g.run(Tick{})
	require.Len(t, answers, 2)
	require.Empty(t, g.raft.peers.byRegion)
	g.run(Step{next})
	p := g.raft.peers.find(1)
	require.Equal(t, uint64(31), p.id)
	require.Len(t, answers, 2, "no caller gets a second answer")

	persisted, applied := p.persist, p.applied
	for _, late := range []Mail{
		Persisted{1, 11, p.persist.given + 9},
		apply.Applied{RegionID: 1, PeerID: 11, Results: apply.Results{Applied: logstore.EntryID{Index: 99, Term: 9}}},
		StateSynced{RegionID: 1, PeerID: 11, CompactTo: 50},
		LogRead{RegionID: 1, PeerID: 11},
		LogDestroyed{1, 11},
		Measured{Task: MeasureRegion{RegionID: 1, PeerID: 11}},
		apply.SourceMerged{RegionID: 1, PeerID: 11},
		apply.DropSource{RegionID: 1, PeerID: 11},
		apply.CatchUp{RegionID: 1, PeerID: 11, Index: 99, Yield: true},
	} {
		round := g.raft.Handle([]Mail{late}, g.now)
		require.Empty(t, round.Write, "%T", late)
		require.Empty(t, round.Apply, "%T", late)
		require.Empty(t, round.Jobs, "%T", late)
		require.Equal(t, persisted, p.persist, "%T", late)
		require.Equal(t, applied, p.applied, "%T", late)
		require.Same(t, p, g.raft.peers.find(1), "%T", late)
		require.False(t, p.ending, "%T", late)
	}
}

// S9: a destruction deletes the data that the peer has when the apply machine destroys it, not the data that
// it had when the destruction began. By then a part of its range may belong to another region, and a newer
// peer may have replaced it.
func TestDestructionTakesOnlyWhatIsThePeers(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	for _, key := range []string{"a", "x"} {
		g.run(g.put(key, 1, func(err error) { require.NoError(t, err) }))
		g.tick()
	}
	g.slow = true
	ordered := region.Clone(g.raft.peers.find(1).region)
	g.run(splitAt("m", func(err error) { require.NoError(t, err) }))
	g.agree()
	g.queue = append(g.queue, apply.Work{RegionID: 1, PeerID: 11, Destroy: ordered})
	g.slow = false
	g.run(Tick{})
	require.True(t, g.has("a"), "the split gave it to region 20")
	require.False(t, g.has("x"))

	younger := &metapb.Region{Id: 20, EndKey: []byte("m"), RegionEpoch: &metapb.RegionEpoch{Version: 2, ConfVer: 1}}
	g.queue = append(g.queue, apply.Work{RegionID: 20, PeerID: 15, Destroy: younger})
	g.run(Tick{})
	require.True(t, g.has("a"), "peer 21 has it, not peer 15")
}

// S8: the leader's last heartbeat to a peer that it has just removed creates that peer again, with the epoch
// after the removal. A tombstone message of the same epoch destroys it.
func TestPeerMadeByItsRemovalNoticeIsRemoved(t *testing.T) {
	m, err := NewRaftMachine(testConfig(1), nil)
	require.NoError(t, err)
	farewell := message(7, 20, 30, eraftpb.MessageType_MsgHeartbeat, 6)
	m.Handle([]Mail{createPeer{RegionID: 7, PeerID: 30, First: farewell}}, 1)
	burial := &raft_serverpb.RaftMessage{
		RegionId: 7, FromPeer: farewell.FromPeer, ToPeer: farewell.ToPeer, RegionEpoch: farewell.RegionEpoch,
		IsTombstone: true,
		ExtraMsg:    &raft_serverpb.ExtraMessage{Type: raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse},
	}
	round := m.Handle([]Mail{Step{burial}}, 2)
	require.Len(t, round.Apply, 1)
	require.NotNil(t, round.Apply[0].Destroy)
}

// S8: a peer that the heartbeat about its own removal has created knows only the leader that removed it. If
// that leader has lost its leadership, it answers with the other members, although it knows no later change.
func TestPeerMadeByItsFarewellIsGuided(t *testing.T) {
	g := newRig(t, threeRegion())
	question := &raft_serverpb.RaftMessage{
		RegionId: 1, FromPeer: &metapb.Peer{Id: 14, StoreId: 4}, ToPeer: &metapb.Peer{Id: 11, StoreId: 1},
		RegionEpoch: threeRegion().RegionEpoch,
		ExtraMsg:    &raft_serverpb.ExtraMessage{Type: raft_serverpb.ExtraMessageType_MsgCheckStalePeer},
	}
	g.sent = nil
	g.run(Step{question})
	require.Len(t, g.sent, 1)
	require.False(t, g.sent[0].IsTombstone, "it does not lead")
	require.Equal(t, threeRegion().Peers, g.sent[0].ExtraMsg.CheckPeers)

	m, err := NewRaftMachine(testConfig(4), nil)
	require.NoError(t, err)
	farewell := message(1, 11, 14, eraftpb.MessageType_MsgHeartbeat, threeRegion().RegionEpoch.ConfVer)
	m.Handle([]Mail{createPeer{RegionID: 1, PeerID: 14, First: farewell}}, 1)
	m.Handle([]Mail{Step{farewell}, Step{g.sent[0]}}, 2)
	var asked []uint64
	for range staleAfter * testConfig(4).ElectionTicks {
		round := m.Handle([]Mail{Tick{}}, 3)
		for _, msg := range round.Send {
			if msg.ExtraMsg.GetType() == raft_serverpb.ExtraMessageType_MsgCheckStalePeer {
				asked = append(asked, msg.ToPeer.StoreId)
			}
		}
	}
	require.Subset(t, asked, []uint64{2, 3})
}

// S8: a peer that was removed while it hibernated asks for its leader when it wakes, and learns of its
// removal. So does one that agrees too late to hibernate.
func TestSleeperIsToldOfItsRemoval(t *testing.T) {
	for _, kind := range []raft_serverpb.ExtraMessageType{
		raft_serverpb.ExtraMessageType_MsgRegionWakeUp,
		raft_serverpb.ExtraMessageType_MsgHibernateResponse,
	} {
		g := newRig(t, threeRegion())
		g.lead()
		g.sent = nil
		before := region.Clone(threeRegion())
		before.RegionEpoch.ConfVer--
		g.run(Step{&raft_serverpb.RaftMessage{
			RegionId: 1, FromPeer: &metapb.Peer{Id: 14, StoreId: 4}, ToPeer: &metapb.Peer{Id: 11, StoreId: 1},
			RegionEpoch: before.RegionEpoch,
			ExtraMsg:    &raft_serverpb.ExtraMessage{Type: kind},
		}})
		require.Len(t, g.sent, 1)
		require.Equal(t, raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse, g.sent[0].ExtraMsg.GetType())
		require.Equal(t, uint64(14), g.sent[0].ToPeer.Id)
	}
}

// S8, S21: a peer that learns of members without itself asks them after one election timeout, not ten. If it
// hibernates, it wakes for this.
func TestWhoIsGuidedAsksSoon(t *testing.T) {
	for _, asleep := range []bool{true, false} {
		g := newRig(t, threeRegion())
		p := g.raft.peers.find(1)
		if asleep {
			g.raft.hibernator.hibernate(p)
			require.Empty(t, questions(g.raft, 2*g.raft.cfg.ElectionTicks))
		}
		guide := message(1, 12, 11, 0, threeRegion().RegionEpoch.ConfVer+1)
		guide.ExtraMsg = &raft_serverpb.ExtraMessage{
			Type:       raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse,
			CheckPeers: []*metapb.Peer{{Id: 12, StoreId: 2}, {Id: 14, StoreId: 4}},
		}
		g.run(Step{guide})
		require.False(t, p.hibernation.asleep)
		require.Len(t, questions(g.raft, g.raft.cfg.ElectionTicks), 1)
	}
}

// S8: a peer without data may know only the leader that created it. It asks every store that is alive or has
// a peer of another region. Otherwise it would stay forever if that leader fails.
func TestAPeerWithoutDataAsksEverybody(t *testing.T) {
	at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	m, err := NewRaftMachine(testConfig(1),
		[]Restored{{Region: threeRegion(), PeerID: 11, Apply: apply.State(at, at), Raft: InitialState(nil)}})
	require.NoError(t, err)
	m.Handle([]Mail{
		createPeer{RegionID: 7, PeerID: 30, First: message(7, 20, 30, eraftpb.MessageType_MsgHeartbeat, 2)},
		storeAlive{StoreID: 20, BootID: 1},
		storeAlive{StoreID: 9, BootID: 1},
		storeAlive{StoreID: 5, BootID: 1},
	}, 1)
	var asked []uint64
	for now := Instant(2); len(asked) == 0; now++ {
		require.Less(t, now, Instant(10*staleAfter*m.cfg.ElectionTicks), "it never asks")
		round := m.Handle([]Mail{Tick{}}, now)
		for _, msg := range round.Send {
			if msg.RegionId == 7 && msg.ExtraMsg.GetType() == raft_serverpb.ExtraMessageType_MsgCheckStalePeer {
				asked = append(asked, msg.ToPeer.StoreId)
			}
		}
	}
	require.Equal(t, []uint64{20, 5, 9, 2, 3}, asked)
}

// A reloaded peer without data still knows which change of members added it. Otherwise a tombstone message
// from before that change would destroy it.
func TestAReloadedPeerKnowsWhatMadeIt(t *testing.T) {
	m, err := NewRaftMachine(testConfig(1), nil)
	require.NoError(t, err)
	m.Handle([]Mail{createPeer{RegionID: 7, PeerID: 30, First: message(7, 20, 30, eraftpb.MessageType_MsgHeartbeat, 18)}},
		1)
	m.peers.find(7).snap.installing, m.peers.find(7).snap.failed = true, true
	m.Handle([]Mail{Reloaded{RegionID: 7, PeerID: 30}}, 2)
	require.False(t, m.peers.find(7).snap.failed)
	burial := message(7, 41, 30, 0, 17)
	burial.IsTombstone, burial.Message = true, nil
	burial.ExtraMsg = &raft_serverpb.ExtraMessage{Type: raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse}
	m.Handle([]Mail{Step{burial}}, 3)
	require.False(t, m.peers.find(7).ending)
}

// questions runs ticks of the machine and returns the ticks at which it asked whether its peers are stale.
func questions(m *RaftMachine, ticks int) (at []int) {
	for i := range ticks {
		round := m.Handle([]Mail{Tick{}}, Instant(i+2))
		for _, msg := range round.Send {
			if msg.ExtraMsg.GetType() == raft_serverpb.ExtraMessageType_MsgCheckStalePeer {
				at = append(at, i)
				break
			}
		}
	}
	return at
}

// S8: a stale peer has a range that another region's new peer on this store needs, and that region may need
// the new peer's vote. The stale peer asks after one election timeout without a leader, not ten.
func TestWhoIsInTheWayAsksSooner(t *testing.T) {
	restored := func() []Restored {
		at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
		return []Restored{{Region: threeRegion(), PeerID: 11, Apply: apply.State(at, at), Raft: InitialState(nil)}}
	}
	store, err := NewStoreMachine(1, StoreState{Regions: restored()})
	require.NoError(t, err)
	contested := []Addressed{{RegionID: 1, Mail: rangeConflict{1}}}
	require.Equal(t, contested, unknown(store, early(eraftpb.MessageType_MsgRequestVote, 21, 9)))
	claim := &metapb.Region{Id: 20, EndKey: []byte("m"), RegionEpoch: &metapb.RegionEpoch{Version: 2, ConfVer: 1}}
	round := store.Handle([]Mail{reserveRange{Region: claim}}, 0)
	require.Equal(t, contested, round.Mail[1:])

	timeout := testConfig(1).ElectionTicks
	for _, c := range []struct {
		mail []Mail
		want []int
	}{
		{nil, []int{staleAfter*timeout - 1}},
		{[]Mail{contested[0].Mail}, []int{timeout - 1}},
		// The peer has a leader.
		{
			[]Mail{contested[0].Mail, Step{message(1, 12, 11, eraftpb.MessageType_MsgHeartbeat, 1)}},
			[]int{staleAfter*timeout - 1},
		},
	} {
		m, err := NewRaftMachine(testConfig(1), restored())
		require.NoError(t, err)
		m.Handle(c.mail, 1)
		require.Equal(t, c.want, questions(m, staleAfter*timeout), "%T", c.mail)
	}
}

// S8, S21: a follower was removed while it hibernated, and the message about it was lost. It asks its
// leader's store in each report interval, and continues to hibernate. The leader, which hibernates too,
// informs it of its removal. It does not answer a peer that is a member.
func TestSleepersAskTheirLeader(t *testing.T) {
	cfg := testConfig(1)
	cfg.HibernateTicks, cfg.RegionHeartbeatTicks = 10, 3*cfg.ElectionTicks
	at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	m, err := NewRaftMachine(cfg,
		[]Restored{{Region: threeRegion(), PeerID: 11, Apply: apply.State(at, at), Raft: InitialState(nil)}})
	require.NoError(t, err)
	p := m.peers.find(1)
	m.Handle([]Mail{Step{message(1, 12, 11, eraftpb.MessageType_MsgHeartbeat, 1)}}, 1)
	m.hibernator.hibernate(p)
	require.Len(t, questions(m, 4*cfg.RegionHeartbeatTicks), 4)
	require.True(t, p.hibernation.asleep)

	g := newRig(t, threeRegion())
	g.lead()
	for range 3 * cfg.ElectionTicks {
		g.tick()
	}
	g.raft.hibernator.hibernate(g.raft.peers.find(1))
	for _, from := range []uint64{12, 14} {
		question := message(1, from, 11, 0, 1)
		question.ExtraMsg = &raft_serverpb.ExtraMessage{Type: raft_serverpb.ExtraMessageType_MsgCheckStalePeer}
		g.sent = nil
		g.run(Step{question})
		if from == 12 {
			require.Empty(t, g.sent, "it is a member")
		} else {
			require.Len(t, g.sent, 1)
			require.True(t, g.sent[0].IsTombstone)
		}
		require.True(t, g.raft.peers.find(1).hibernation.asleep)
	}
}
