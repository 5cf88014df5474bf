package raft

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/raft/confchange"
)

// Tests of learners and joint configurations on a single node. Tests that need a group are scripts in
// testdata.

// withConf returns a node with this configuration at index 1.
func withConf(id uint64, cs *eraftpb.ConfState, change func(*Config)) (*RawNode, *MemoryStorage, error) {
	s := NewMemoryStorage()
	if err := s.ApplySnapshot(eraftpb.Snapshot{Metadata: &eraftpb.SnapshotMetadata{
		Index: 1, Term: 1,
		ConfState: cs,
	}}); err != nil {
		return nil, nil, err
	}
	s.SetHardState(eraftpb.HardState{Term: 1, Commit: 1})
	cfg := &Config{ID: id, ElectionTick: 10, HeartbeatTick: 1, Storage: s, Applied: 1, AsyncStorage: true}
	if change != nil {
		change(cfg)
	}
	rn, err := NewRawNode(cfg)
	return rn, s, err
}

// leadJoint makes node 1 the leader of term 2 in a joint configuration, with the votes of these nodes.
func leadJoint(t *testing.T, cs *eraftpb.ConfState, votes ...uint64) (*RawNode, *MemoryStorage) {
	t.Helper()
	rn, s, err := withConf(1, cs, nil)
	require.NoError(t, err)
	require.NoError(t, rn.Campaign())
	workAll(t, rn, s)
	for _, id := range votes {
		require.NotEqual(t, StateLeader, rn.Raft.State, "elected without %d", id)
		step(t, rn, eraftpb.Message{MsgType: eraftpb.MessageType_MsgRequestVoteResponse, From: id, Term: 2})
	}
	require.Equal(t, StateLeader, rn.Raft.State)
	workAll(t, rn, s)
	return rn, s
}

func explicitChange(changes ...*eraftpb.ConfChangeSingle) eraftpb.ConfChangeV2 {
	return eraftpb.ConfChangeV2{Transition: eraftpb.ConfChangeTransition_Explicit, Changes: changes}
}

func single(kind eraftpb.ConfChangeType, id uint64) *eraftpb.ConfChangeSingle {
	return &eraftpb.ConfChangeSingle{ChangeType: kind, NodeId: id}
}

// R14: elections, commits, heartbeat rounds and the check of the quorum all need both majorities. Learners
// never count.
func TestBothMajoritiesDecide(t *testing.T) {
	here, there := []uint64{1, 4, 5}, []uint64{1, 2, 3}
	t.Run("outgoing first", func(t *testing.T) {
		bothMajoritiesDecide(t, &eraftpb.ConfState{Voters: here, VotersOutgoing: there, Learners: []uint64{6}})
	})
	t.Run("incoming first", func(t *testing.T) {
		bothMajoritiesDecide(t, &eraftpb.ConfState{Voters: there, VotersOutgoing: here, Learners: []uint64{6}})
	})
}

func bothMajoritiesDecide(t *testing.T, cs *eraftpb.ConfState) {
	rn, s := leadJoint(t, cs, 6, 2, 4)

	ack(t, rn, 6, 2)
	ack(t, rn, 4, 2)
	ack(t, rn, 5, 2)
	require.EqualValues(t, 1, rn.Raft.RaftLog.committed, "one majority alone")
	ack(t, rn, 3, 2)
	require.EqualValues(t, 2, rn.Raft.RaftLog.committed)
	workAll(t, rn, s)

	rn.ReadIndex([]byte("read"))
	rd := work(t, rn, s)
	echo := func(id uint64) []ReadState {
		for _, m := range rd.Messages {
			if m.To == id && m.MsgType == eraftpb.MessageType_MsgHeartbeat {
				step(t, rn, eraftpb.Message{
					MsgType: eraftpb.MessageType_MsgHeartbeatResponse, From: id, Term: 2,
					Context: m.Context,
				})
			}
		}
		return rn.Ready().ReadStates
	}
	require.Empty(t, echo(6))
	require.Empty(t, echo(2))
	require.Empty(t, echo(3), "one majority alone")
	require.Zero(t, rn.QuorumRound())
	require.Equal(t, []ReadState{{Index: 2, RequestCtx: []byte("read")}}, echo(5))
	require.Equal(t, rn.HeartbeatRound(), rn.QuorumRound())

	require.True(t, rn.Raft.checkQuorum())
	ack(t, rn, 6, 2)
	ack(t, rn, 2, 2)
	require.False(t, rn.Raft.checkQuorum(), "one majority alone")
	ack(t, rn, 2, 2)
	ack(t, rn, 4, 2)
	require.True(t, rn.Raft.checkQuorum())
}

// Every reachable configuration is restored unchanged from persisted state and from a snapshot. It determines
// whether the node may campaign, and which nodes it asks for votes.
func TestRestoreAnyConfiguration(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		conf, err := confchange.Restore(&eraftpb.ConfState{Voters: []uint64{1, 2, 3}})
		require.NoError(t, err)
		for range rapid.IntRange(1, 8).Draw(t, "changes") {
			cc := eraftpb.ConfChangeV2{Transition: eraftpb.ConfChangeTransition(rapid.Int32Range(0, 2).Draw(t, "transition"))}
			for range rapid.IntRange(0, 3).Draw(t, "count") {
				cc.Changes = append(cc.Changes, single(eraftpb.ConfChangeType(rapid.Int32Range(0, 2).Draw(t, "type")),
					rapid.Uint64Range(1, 6).Draw(t, "id")))
			}
			conf, _ = confchange.Apply(conf, cc)
		}
		cs := conf.State()
		started, s, err := withConf(1, cs, nil)
		require.NoError(t, err)
		require.Equal(t, *cs, started.Status().Conf)

		require.NoError(t, started.Campaign())
		require.Equal(t, conf.Voters.Contains(1), started.Raft.State != StateFollower)
		asked := map[uint64]bool{1: conf.Voters.Contains(1)}
		for started.HasReady() {
			rd := started.Ready()
			started.Persisted(rd.Number)
			for _, m := range rd.PersistedMessages {
				asked[m.To] = m.MsgType == eraftpb.MessageType_MsgRequestVote
			}
			require.NoError(t, s.Append(rd.Entries))
		}
		for id := uint64(1); id <= 6; id++ {
			require.Equal(t, conf.Contains(id) && conf.Voters.Contains(1), asked[id], "without pre-votes, learners too")
		}

		follower, _, err := withConf(9, &eraftpb.ConfState{Voters: []uint64{8}}, nil)
		require.NoError(t, err)
		cs.Learners = append(cs.Learners, 9)
		require.NoError(t, follower.Step(eraftpb.Message{
			MsgType: eraftpb.MessageType_MsgSnapshot, From: 2, Term: 3,
			Snapshot: &eraftpb.Snapshot{Metadata: &eraftpb.SnapshotMetadata{Index: 9, Term: 2, ConfState: cs}},
		}))
		require.Equal(t, *cs, follower.Status().Conf)
		require.False(t, follower.Raft.isVoter())
	})
}

func TestImpossibleConfigurationIsRefused(t *testing.T) {
	impossible := &eraftpb.ConfState{Voters: []uint64{1, 2}, Learners: []uint64{1}}
	_, _, err := withConf(1, impossible, nil)
	require.ErrorContains(t, err, "node 1 is both voter and learner")

	rn, _, err := withConf(1, &eraftpb.ConfState{Voters: []uint64{1, 2}}, nil)
	require.NoError(t, err)
	step(t, rn, eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgSnapshot, From: 2, Term: 3,
		Snapshot: &eraftpb.Snapshot{Metadata: &eraftpb.SnapshotMetadata{Index: 9, Term: 2, ConfState: impossible}},
	})
	require.Nil(t, rn.Raft.RaftLog.pendingSnapshot)
}

// R7: a transfer is cancelled when a change makes the transferee a learner, or removes it through a joint
// configuration.
func TestTransferEndsWhenTransfereeLosesItsVote(t *testing.T) {
	for _, kind := range []eraftpb.ConfChangeType{
		eraftpb.ConfChangeType_AddLearnerNode,
		eraftpb.ConfChangeType_RemoveNode,
	} {
		rn, _ := lead(t, nil)
		rn.TransferLeader(2)
		require.EqualValues(t, 2, rn.Raft.LeadTransferee())
		rn.ApplyConfChangeV2(explicitChange(single(kind, 2)))
		require.Equal(t, None, rn.Raft.LeadTransferee())
		rn.TransferLeader(2)
		require.Equal(t, None, rn.Raft.LeadTransferee())
		rn.TransferLeader(3)
		require.EqualValues(t, 3, rn.Raft.LeadTransferee())
	}
}

// R11: there is no lease while a membership change may be pending, because the group may consist of one other
// node by the time the leader learns of the commit. Nor is there one for a leader without a vote.
func TestNoLeaseWhileMembersChange(t *testing.T) {
	rn, s := lead(t, nil)
	round := func() {
		rn.Tick()
		for _, m := range workAll(t, rn, s) {
			if m.MsgType == eraftpb.MessageType_MsgHeartbeat {
				step(t, rn, eraftpb.Message{
					MsgType: eraftpb.MessageType_MsgHeartbeatResponse, From: m.To, Term: 2,
					Context: m.Context,
				})
			}
		}
	}
	round()
	require.NotZero(t, rn.QuorumRound())
	demotion := eraftpb.ConfChange{ChangeType: eraftpb.ConfChangeType_AddLearnerNode, NodeId: 1}
	require.NoError(t, rn.ProposeConfChange(demotion))
	round()
	require.Zero(t, rn.QuorumRound(), "proposed")
	workAll(t, rn, s)
	ack(t, rn, 2, 3)
	rn.ApplyConfChange(demotion)
	round()
	require.Equal(t, StateLeader, rn.Raft.State, "no member has reported the commit")
	require.False(t, rn.Raft.isVoter())
	require.Zero(t, rn.QuorumRound(), "without a vote")
}

// Only one change can be pending, and the error names the reason for a rejection.
func TestRefusedChanges(t *testing.T) {
	rn, s := lead(t, nil)
	add := single(eraftpb.ConfChangeType_AddNode, 4)
	last := rn.Raft.RaftLog.LastIndex()
	require.Equal(t, confchange.ErrNotJoint, rn.ProposeConfChangeV2(eraftpb.ConfChangeV2{}))
	require.Equal(t, confchange.ErrNoNode, rn.ProposeConfChangeV2(explicitChange()))
	change := eraftpb.Entry{EntryType: eraftpb.EntryType_EntryConfChangeV2}
	require.Equal(t, ErrConfChangePending, rn.Raft.propose([]*eraftpb.Entry{&change, {}, &change}), "two at once")
	require.Equal(t, last, rn.Raft.RaftLog.LastIndex())

	enter := explicitChange(add, single(eraftpb.ConfChangeType_RemoveNode, 3))
	require.NoError(t, rn.ProposeConfChangeV2(enter))
	require.Equal(t, ErrConfChangePending, rn.ProposeConfChangeV2(enter), "proposed")
	workAll(t, rn, s)
	ack(t, rn, 2, 3)
	require.Equal(t, ErrConfChangePending, rn.ProposeConfChangeV2(enter), "committed")
	for rn.HasReady() {
		rd := rn.Ready()
		for _, e := range rd.CommittedEntries {
			rn.ApplyConfChangeV2(enter)
			rn.Applied(e.Index)
			require.Equal(t, ErrConfChangePending, rn.ProposeConfChangeV2(eraftpb.ConfChangeV2{}), "applied, not durable")
		}
		require.NoError(t, s.Append(rd.Entries))
		rn.Persisted(rd.Number)
	}
	require.Equal(t, confchange.ErrJoint, rn.ProposeConfChangeV2(enter))
	require.Equal(t, confchange.ErrJoint, rn.ProposeConfChange(eraftpb.ConfChange{NodeId: 5}))
	require.NoError(t, rn.ProposeConfChangeV2(eraftpb.ConfChangeV2{}))
	rn.Raft.becomeFollower(3, 2)
	require.Equal(t, ErrProposalDropped, rn.ProposeConfChangeV2(eraftpb.ConfChangeV2{}))
}

// R3: a change that is illegal when it is applied has no effect.
func TestIllegalChangeHasNoEffect(t *testing.T) {
	rn, _ := lead(t, nil)
	before := rn.Status().Conf
	require.Equal(t, &before, rn.ApplyConfChangeV2(eraftpb.ConfChangeV2{}))
	enter := explicitChange(single(eraftpb.ConfChangeType_AddNode, 4))
	joint := rn.ApplyConfChangeV2(enter)
	require.Equal(t, []uint64{1, 2, 3}, joint.VotersOutgoing)
	require.Equal(t, joint, rn.ApplyConfChangeV2(enter))
	require.Equal(t, joint, rn.ApplyConfChange(eraftpb.ConfChange{NodeId: 5}))
}

// R4: a node whose owner has learned of its removal does not campaign, but still votes.
func TestStopCampaigning(t *testing.T) {
	rn, _ := asyncNode(t, 1, nil, 1, 2, 3)
	rn.StopCampaigning()
	term := rn.Raft.Term
	for range 100 {
		rn.Tick()
	}
	require.NoError(t, rn.Campaign())
	require.Equal(t, StateFollower, rn.Raft.State)
	require.Equal(t, term, rn.Raft.Term)
	step(t, rn, eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgRequestVote, From: 2, Term: term + 1, Index: 9,
		LogTerm: term,
	})
	require.Equal(t, uint64(2), rn.Raft.Vote)
	require.NoError(t, rn.ForceConf(&eraftpb.ConfState{Voters: []uint64{1}}))
	require.NoError(t, rn.Campaign())
	require.Greater(t, rn.Raft.Term, term+1, "a forced recovery needs this node")
}

// R4: a removed node is needed until the remaining members know of the removal. The node learns this when a
// leader tells it of the removal, but not from its own disk.
func TestDismissed(t *testing.T) {
	remove := eraftpb.ConfChange{ChangeType: eraftpb.ConfChangeType_RemoveNode, NodeId: 1}
	heartbeat := eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat, From: 2, Term: 2, Commit: 2}

	node, s := asyncNode(t, 1, nil, 1, 2, 3)
	step(t, node, appendOf(2, 1, 1, 1, 2))
	workAll(t, node, s)
	step(t, node, heartbeat)
	require.False(t, node.Dismissed())
	node.ApplyConfChange(remove)
	require.True(t, node.Dismissed())
	node.ApplyConfChange(eraftpb.ConfChange{NodeId: 1})
	require.False(t, node.Dismissed(), "added again")

	s.SetHardState(eraftpb.HardState{Term: 2, Commit: 2})
	restarted, err := NewRawNode(&Config{
		ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: s, Applied: 1,
		AsyncStorage: true,
	})
	require.NoError(t, err)
	restarted.ApplyConfChange(remove)
	require.False(t, restarted.Dismissed())
	step(t, restarted, heartbeat)
	require.True(t, restarted.Dismissed())

	_, err = s.CreateSnapshot(2, &eraftpb.ConfState{Voters: []uint64{2, 3}}, nil)
	require.NoError(t, err)
	restarted, err = NewRawNode(&Config{
		ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: s, Applied: 2,
		AsyncStorage: true,
	})
	require.NoError(t, err)
	require.False(t, restarted.Dismissed(), "it had applied its removal before it stopped")
	step(t, restarted, heartbeat)
	require.True(t, restarted.Dismissed())
}

// R4: a removed member may shut down when a majority has reported the removal. So a follower reports the
// commit of a membership change only when a crash cannot make it forget it. Normal commits need no write.
func TestForgettableChangesAreNotReported(t *testing.T) {
	rn, s := asyncNode(t, 1, func(c *Config) { c.CommitLag = 100 }, 1, 2, 3)
	hear := func(commit uint64) (rd Ready, reported uint64) {
		step(t, rn, eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat, From: 2, Term: 2, Commit: commit})
		rd = rn.Ready()
		require.Equal(t, eraftpb.MessageType_MsgHeartbeatResponse, rd.Messages[0].MsgType)
		return rd, rd.Messages[0].Commit
	}
	changeAt := func(index uint64) eraftpb.Message {
		m := appendOf(2, 2, index-1, index-1, 2)
		m.Entries[0].EntryType, m.Entries[0].Data = eraftpb.EntryType_EntryConfChange, nil
		return m
	}

	step(t, rn, appendOf(2, 1, 1, 1, 2))
	workAll(t, rn, s)
	rd, reported := hear(2)
	require.False(t, rd.MustSync)
	require.EqualValues(t, 2, reported)

	step(t, rn, changeAt(3))
	workAll(t, rn, s)
	rd, reported = hear(3)
	require.True(t, rd.MustSync)
	require.EqualValues(t, 3, rd.HardState.Commit)
	require.EqualValues(t, 2, reported)
	rn.Persisted(rd.Number)
	rd, reported = hear(3)
	require.False(t, rd.MustSync)
	require.EqualValues(t, 3, reported)

	// Two changes arrive together, and only the first one is committed.
	both := changeAt(4)
	both.Entries = append(both.Entries, changeAt(5).Entries...)
	both.Commit = 4
	step(t, rn, both)
	rd, reported = hear(4)
	require.EqualValues(t, 4, rd.HardState.Commit)
	require.EqualValues(t, 3, reported)
	rn.Persisted(rd.Number)
	_, reported = hear(4)
	require.EqualValues(t, 4, reported)

	step(t, rn, eraftpb.Message{MsgType: eraftpb.MessageType_MsgSnapshot, From: 2, Term: 2, Snapshot: &eraftpb.Snapshot{
		Metadata: &eraftpb.SnapshotMetadata{Index: 9, Term: 2, ConfState: &eraftpb.ConfState{Voters: []uint64{1, 2}}},
	}})
	rd, reported = hear(4)
	require.EqualValues(t, 4, reported, "the snapshot is not durable")
	rn.Persisted(rd.Number)
	_, reported = hear(4)
	require.EqualValues(t, 9, reported)
}

// If another leader's entries have replaced a membership change, the follower reports the commit index at
// once.
func TestReplacedChangeIsNoChange(t *testing.T) {
	rn, s := asyncNode(t, 1, func(c *Config) { c.CommitLag = 100 }, 1, 2, 3)
	change := appendOf(2, 1, 1, 1, 2, 2)
	change.Entries[1].EntryType, change.Entries[1].Data = eraftpb.EntryType_EntryConfChange, nil
	step(t, rn, change)
	workAll(t, rn, s)

	step(t, rn, appendOf(3, 2, 2, 2, 3))
	workAll(t, rn, s)
	step(t, rn, eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat, From: 2, Term: 3, Commit: 3})
	rd := rn.Ready()
	require.False(t, rd.MustSync)
	require.EqualValues(t, 3, rd.Messages[0].Commit)
}

// A region that was just created by a split has a log and a term, but its nodes have made no promises.
// Without VoteSilenceTicks they campaign and vote at once.
func TestNewPeerIsNotSilent(t *testing.T) {
	for _, silence := range []int{0, 10} {
		rn, s, err := withConf(1, &eraftpb.ConfState{Voters: []uint64{1, 2, 3}}, func(c *Config) {
			c.PreVote, c.CheckQuorum, c.VoteSilenceTicks = true, true, silence
		})
		require.NoError(t, err)
		step(t, rn, eraftpb.Message{MsgType: eraftpb.MessageType_MsgRequestVote, From: 2, Term: 2, LogTerm: 1, Index: 1})
		require.Equal(t, silence == 0, len(workAll(t, rn, s)) > 0)
		require.NoError(t, rn.Campaign())
		require.Equal(t, silence == 0, rn.Raft.State == StatePreCandidate)
	}
}

// Node 4 has replaced node 3, and node 1 is lost. Node 2 takes 4 for a learner, and campaigns more often.
func TestAPromotedLearnerHearsOfAnOutdatedCandidatesTerms(t *testing.T) {
	outdated := newTestRaft(2, []uint64{1, 2, 3}, 10, 1, NewMemoryStorage())
	outdated.conf.Learners = outdated.conf.Learners.With(4)
	promoted := newTestRaft(4, []uint64{1, 2, 4}, 10, 1, NewMemoryStorage())
	nw := newNetwork(blackHole{}, outdated, blackHole{}, promoted)
	for range 3 {
		nw.campaign(2)
		require.Equal(t, StateCandidate, outdated.State, "a learner's vote does not count")
	}
	nw.campaign(4)
	require.Equal(t, StateLeader, promoted.State)
}

// R17: a pair lease checks only one majority, and a joint configuration needs two.
func TestNoVoterExtendsALeaseInAJointConfiguration(t *testing.T) {
	cs := &eraftpb.ConfState{Voters: []uint64{1, 2, 3}}
	for _, outgoing := range [][]uint64{nil, {1, 2, 4}} {
		cs.VotersOutgoing = outgoing
		rn, _ := leadJoint(t, cs, 2)
		_, counts := rn.LeaseQuorum(HeartbeatResponse{From: 2, Round: 1})
		require.Equal(t, outgoing == nil, counts)
	}
}
