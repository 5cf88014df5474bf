package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

// S8: a peer that was partitioned away learns from a store with its region's tombstone what happened to the
// region. Then it either catches up or is destroyed.
func TestForgottenSourceIsTold(t *testing.T) {
	source, target := twoRegions()
	into := &raft_serverpb.MergeState{Target: target, Commit: logstore.InitIndex + 1}
	m, err := NewStoreMachine(2, StoreState{Tombstones: map[uint64]rules.Tombstone{1: buried(source, 12, into)}})
	require.NoError(t, err)
	ask := message(1, 11, 12, eraftpb.MessageType_MsgRequestPreVote, 1)
	ask.ToPeer.StoreId = 2
	sent := m.Handle([]Mail{unknownRegion{ask}}, 0).Send
	require.Len(t, sent, 1)
	require.True(t, sent[0].IsTombstone)

	g := newMergeRig(t)
	g.run(Step{sent[0]})
	require.NotNil(t, g.raft.peers.find(1), "the target is here and may need it")
	require.True(t, g.raft.peers.find(1).contact.maybeStale, "it asks again soon")

	lone, err := NewStoreMachine(1, StoreState{
		Regions:    []Restored{{Region: source, PeerID: 11}},
		Tombstones: map[uint64]rules.Tombstone{2: {PeerID: 21}},
	})
	require.NoError(t, err)
	mail := lone.Handle([]Mail{mergedAway{DropSource: apply.DropSource{RegionID: 1, PeerID: 11, Into: into}}}, 0).Mail
	require.IsType(t, apply.DropSource{}, mail[0].Mail)
}

// S8: a source waits for a target whose peer was never created on this store. The region that the target was
// split from was removed from this store before the split, and the target's peer after it. That peer is
// created, so that it asks other stores. Once it has a tombstone, the source can be destroyed.
func TestATargetThatNeverCameIsSought(t *testing.T) {
	source, target := twoRegions()
	into := &raft_serverpb.MergeState{Target: target, Commit: logstore.InitIndex + 1}
	away := mergedAway{DropSource: apply.DropSource{RegionID: 1, PeerID: 11, Into: into}}
	waiting := Restored{Region: source, PeerID: 11, Merge: into}
	parent := Restored{Region: region.Clone(target), PeerID: 91}
	parent.Region.Id = 9
	busy, err := NewStoreMachine(1, StoreState{Regions: []Restored{waiting, parent}})
	require.NoError(t, err)
	for _, a := range busy.Handle([]Mail{away}, 0).Mail {
		require.IsType(t, apply.CatchUp{}, a.Mail, "a split may still make it")
	}
	whole := Restored{Region: region.Clone(source), PeerID: 11}
	whole.Region.StartKey, whole.Region.EndKey = nil, nil
	for _, stuck := range []bool{false, true} {
		unsplit, err := NewStoreMachine(1, StoreState{Regions: []Restored{whole}})
		require.NoError(t, err)
		mail := unsplit.Handle([]Mail{mergedAway{away.DropSource, stuck}}, 0).Mail
		require.Equal(t, stuck, mail[0].RegionID == target.Id, "the source cannot apply the split any more")
	}
	store, err := NewStoreMachine(1, StoreState{Regions: []Restored{waiting}})
	require.NoError(t, err)
	var made []Mail
	for _, a := range store.Handle([]Mail{away}, 0).Mail {
		if a.RegionID == target.Id {
			made = append(made, a.Mail)
		}
	}
	require.Len(t, made, 2)
	require.Equal(t, uint64(21), made[0].(createPeer).PeerID)

	m, err := NewRaftMachine(testConfig(1), nil)
	require.NoError(t, err)
	m.Handle(made, 1)
	old := message(target.Id, 22, 21, 0, target.RegionEpoch.ConfVer-1)
	old.IsTombstone = true
	m.Handle([]Mail{Step{old}}, 2)
	require.False(t, m.peers.find(target.Id).ending, "so says somebody who left before it came")
	var asked []uint64
	for range testConfig(1).ElectionTicks {
		round := m.Handle([]Mail{Tick{}}, 3)
		for _, msg := range round.Send {
			require.Equal(t, raft_serverpb.ExtraMessageType_MsgCheckStalePeer, msg.ExtraMsg.GetType())
			require.Equal(t, target.RegionEpoch.ConfVer, msg.RegionEpoch.ConfVer)
			asked = append(asked, msg.ToPeer.Id)
		}
	}
	require.ElementsMatch(t, []uint64{22, 23}, asked)

	burial := message(target.Id, 22, 21, 0, target.RegionEpoch.ConfVer+1)
	burial.IsTombstone = true
	m.Handle([]Mail{Step{burial}}, 5)
	require.True(t, m.peers.find(target.Id).ending)
	store.Handle([]Mail{peerDestroyed{RegionID: target.Id, PeerID: 21, Region: target}}, 6)
	require.Equal(t, []Addressed{{RegionID: 1, Mail: away.DropSource}}, store.Handle([]Mail{away}, 7).Mail)
}

// S8: a target waits for the entries of a source that lacks data on this store, and therefore never applies
// them. The source gets no snapshot, because its region has ended. So the target requests one, which absorbs
// the source.
func TestATargetDoesNotWaitForAStuckSource(t *testing.T) {
	source, target := twoRegions()
	into := &raft_serverpb.MergeState{Target: target, Commit: logstore.InitIndex + 1}
	for _, stuck := range []bool{false, true} {
		g := newMergeRig(t)
		if stuck {
			g.run(Damaged{RegionID: source.Id, PeerID: 11, Stuck: true, Reason: "a table is missing"})
		}
		told := message(source.Id, 12, 11, 0, source.RegionEpoch.ConfVer)
		told.IsTombstone, told.MergeTarget = true, target
		told.ExtraMsg = &raft_serverpb.ExtraMessage{
			Type: raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse, Index: into.Commit,
		}
		g.run(Step{told})
		require.Equal(t, stuck, g.raft.peers.find(target.Id).damage.stuck)
	}
}

// S4: a late message about a source that its target has absorbed does not remove the target from the store's
// index.
func TestLateNewsOfAMergedSource(t *testing.T) {
	source, target := twoRegions()
	m, err := NewStoreMachine(1,
		StoreState{Regions: []Restored{{Region: source, PeerID: 11}, {Region: target, PeerID: 21}}})
	require.NoError(t, err)
	whole := region.Clone(target)
	whole.StartKey = source.StartKey
	m.Handle([]Mail{apply.RegionMerged{Region: whole, From: source.Id}, regionChanged{Region: source, Into: target.Id}}, 0)
	require.Equal(t, 1, m.index.Len())
	require.Equal(t, whole, m.index.Get(target.Id).Region)
}
