package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

// fromLeader returns a message to the rig's peer from the peer on store 2, which leads in term 7.
func fromLeader(m *eraftpb.Message) *raft_serverpb.RaftMessage {
	m.From, m.To, m.Term = 12, 11, 7
	return &raft_serverpb.RaftMessage{
		RegionId: 1, FromPeer: &metapb.Peer{Id: 12, StoreId: 2}, ToPeer: &metapb.Peer{Id: 11, StoreId: 1},
		RegionEpoch: threeRegion().RegionEpoch, Message: m,
	}
}

// R4, S2: as soon as raft has accepted a snapshot, its commit index is the snapshot's. The log on disk is
// still the old one, which may differ. If the stored commit index were higher than the applied index, a crash
// would commit entries that had no majority. Here the old log is compacted in that time.
func TestCompactionBehindASnapshotOnItsWayKeepsTheCommit(t *testing.T) {
	for _, together := range []bool{false, true} {
		g := newRig(t, threeRegion())
		var entries []*eraftpb.Entry
		for i := range uint64(9) { // the last six entries never had a majority
			entries = append(entries, &eraftpb.Entry{Index: logstore.InitIndex + 1 + i, Term: logstore.InitTerm + 1})
		}
		g.run(Step{fromLeader(&eraftpb.Message{
			MsgType: eraftpb.MessageType_MsgAppend, Index: logstore.InitIndex, LogTerm: logstore.InitTerm,
			Commit: logstore.InitIndex + 3, Entries: entries,
		})})
		require.EqualValues(t, logstore.InitIndex+3, g.raft.peers.find(1).applied.Index)

		data, err := rules.SnapshotData(&raft_serverpb.RegionLocalState{Region: threeRegion()}).Marshal()
		require.NoError(t, err)
		snapshot := &eraftpb.Snapshot{Data: data, Metadata: &eraftpb.SnapshotMetadata{
			Index: logstore.InitIndex + 5, Term: 7,
			ConfState: rules.ConfStateOf(threeRegion()),
		}}
		g.raft.Handle([]Mail{Step{fromLeader(&eraftpb.Message{
			MsgType:  eraftpb.MessageType_MsgSnapshot,
			Snapshot: snapshot,
		})}}, g.now)
		granted, compacted := rangeReserved{RegionID: 1, Granted: true},
			StateSynced{RegionID: 1, PeerID: 11, CompactTo: logstore.InitIndex + 2}
		var writes []LogWrite
		if together {
			writes = g.raft.Handle([]Mail{granted, compacted}, g.now).Write
		} else {
			g.raft.Handle([]Mail{granted}, g.now)
			writes = g.raft.Handle([]Mail{compacted}, g.now).Write
		}
		require.True(t, g.raft.peers.find(1).snap.installing)
		require.Len(t, writes, 1)
		require.EqualValues(t, logstore.InitIndex+3, writes[0].State.HardState.Commit)
		require.EqualValues(t, logstore.InitIndex+9, writes[0].State.LastIndex)
		g.raft.snapshots.resetLog(withRound(g.raft, g.raft.peers.find(1)),
			&apply.Results{
				Merge:   &apply.MergeChanged{Region: threeRegion()},
				Applied: logstore.EntryID{Index: logstore.InitIndex + 5, Term: 7},
			})
		require.EqualValues(t, logstore.InitIndex+5, g.raft.effects.Write[0].State.HardState.Commit,
			"in its place it is agreed to")
	}
}

// R2: the stored commit index does not decrease while a snapshot is being installed: a change of peers in the
// log may rely on it.
func TestCompactionBehindASnapshotTakesNoCommitBack(t *testing.T) {
	g := newRig(t, threeRegion())
	g.slow = true // nothing is applied
	g.run(Step{fromLeader(&eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, Index: logstore.InitIndex, LogTerm: logstore.InitTerm,
		Commit: logstore.InitIndex + 1,
		Entries: []*eraftpb.Entry{
			{Index: logstore.InitIndex + 1, Term: 7},
			{Index: logstore.InitIndex + 2, Term: 7, EntryType: eraftpb.EntryType_EntryConfChangeV2},
		},
	})})
	data, err := rules.SnapshotData(&raft_serverpb.RegionLocalState{Region: threeRegion()}).Marshal()
	require.NoError(t, err)
	snapshot := &eraftpb.Snapshot{Data: data, Metadata: &eraftpb.SnapshotMetadata{
		Index: logstore.InitIndex + 5, Term: 7,
		ConfState: rules.ConfStateOf(threeRegion()),
	}}
	g.raft.Handle([]Mail{Step{fromLeader(&eraftpb.Message{MsgType: eraftpb.MessageType_MsgSnapshot, Snapshot: snapshot})}},
		g.now)
	writes := g.raft.Handle([]Mail{
		rangeReserved{RegionID: 1, Granted: true},
		StateSynced{RegionID: 1, PeerID: 11, CompactTo: logstore.InitIndex},
	}, g.now).Write
	require.True(t, g.raft.peers.find(1).snap.installing)
	require.EqualValues(t, logstore.InitIndex, g.raft.peers.find(1).applied.Index)
	require.Len(t, writes, 1)
	require.EqualValues(t, logstore.InitIndex+1, writes[0].State.HardState.Commit)
}

// R3, S3: a newer snapshot arrives while a change of peers is being applied. The change is complete in the
// round in which raft accepts the snapshot, when raft already uses the snapshot's members.
func TestSnapshotOvertakesAChangeOfPeers(t *testing.T) {
	g := newRig(t, threeRegion())
	g.slow = true
	g.run(Step{fromLeader(&eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, Index: logstore.InitIndex, LogTerm: logstore.InitTerm,
		Commit:  logstore.InitIndex + 1,
		Entries: []*eraftpb.Entry{{Index: logstore.InitIndex + 1, Term: 7}},
	})})
	joined, moved := threeRegion(), threeRegion()
	joined.Peers = append(joined.Peers, &metapb.Peer{Id: 14, StoreId: 4, Role: metapb.PeerRole_Learner})
	moved.Peers = append(moved.Peers[:2], &metapb.Peer{Id: 14, StoreId: 4})
	joined.RegionEpoch.ConfVer, moved.RegionEpoch.ConfVer = 2, 5

	data, err := rules.SnapshotData(&raft_serverpb.RegionLocalState{Region: moved}).Marshal()
	require.NoError(t, err)
	snapshot := &eraftpb.Snapshot{Data: data, Metadata: &eraftpb.SnapshotMetadata{
		Index: logstore.InitIndex + 9, Term: 7,
		ConfState: rules.ConfStateOf(moved),
	}}
	round := g.raft.Handle([]Mail{Step{fromLeader(&eraftpb.Message{
		MsgType:  eraftpb.MessageType_MsgSnapshot,
		Snapshot: snapshot,
	})}}, g.now)
	require.IsType(t, reserveRange{}, round.Mail[len(round.Mail)-1].Mail)
	change := apply.ConfChanged{Region: joined, Change: eraftpb.ConfChangeV2{Changes: []*eraftpb.ConfChangeSingle{
		{ChangeType: eraftpb.ConfChangeType_AddLearnerNode, NodeId: 14},
	}}}
	applied := apply.Applied{
		RegionID: 1, PeerID: 11,
		Results: apply.Results{Applied: logstore.EntryID{Index: logstore.InitIndex + 1, Term: 7}, Change: &change},
	}
	round = g.raft.Handle([]Mail{rangeReserved{RegionID: 1, Granted: true}, applied}, g.now)
	require.NotEmpty(t, round.Apply)
	require.True(t, region.SameEpoch(moved.RegionEpoch, round.Apply[len(round.Apply)-1].Install.Region.RegionEpoch))
}
