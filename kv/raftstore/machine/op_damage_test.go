package machine

import (
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

// A leader whose data is damaged serves no more requests, and reports the damage once.
func TestADamagedPeerServesNobody(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	g.rounds, g.sent = nil, nil
	damage := Damaged{RegionID: 1, PeerID: 11, Reason: "checksum mismatch"}
	g.run(Damaged{RegionID: 1, PeerID: 10, Reason: "of an earlier peer"})
	require.NoError(t, g.views[1].CheckPeer(1, 11, false))

	g.run(damage, damage)
	reports := 0
	for _, round := range g.rounds {
		for _, task := range round.Jobs {
			if _, ok := task.(ReportDamage); ok {
				reports++
			}
		}
	}
	require.Equal(t, 1, reports)
	var refused *region.DamagedError
	require.ErrorAs(t, g.views[1].CheckPeer(1, 11, true), &refused)
	require.Nil(t, refused.Leader, "it must not send clients to itself")
	err := error(nil)
	g.run(g.put("k", 1, func(e error) { err = e }))
	require.ErrorAs(t, err, &refused)
	g.run(Read{&ReadRequest{
		RegionID: 1, PeerID: 11, Version: 1, Replica: true,
		Grant: func(_ ReadGrant, e error) { err = e },
	}})
	require.ErrorAs(t, err, &refused)
	g.run(Inspect{RegionID: 1, Tell: func(r *PeerReport) { require.Equal(t, damage.Reason, r.Damaged) }})
}

// A damaged leader transfers its leadership to a follower that answers. A failed one may have an equally long
// log, and would be chosen again and again.
func TestADamagedLeaderHandsOverToTheLiving(t *testing.T) {
	for gone, living := range map[uint64]uint64{12: 13, 13: 12} {
		g := newRig(t, threeRegion())
		g.lead()
		for range 3 * g.raft.cfg.ElectionTicks { // only one follower answers
			g.run(Tick{})
			g.sent = slices.DeleteFunc(g.sent, func(m *raft_serverpb.RaftMessage) bool { return m.ToPeer.Id == gone })
			g.agree()
		}
		g.sent = nil
		g.run(Damaged{RegionID: 1, PeerID: 11, Reason: "checksum mismatch"})
		told := slices.DeleteFunc(g.sent, func(m *raft_serverpb.RaftMessage) bool {
			return m.Message.GetMsgType() != eraftpb.MessageType_MsgTimeoutNow
		})
		require.Len(t, told, 1)
		require.Equal(t, living, told[0].ToPeer.Id)
	}
}

// damagedFollower returns store 1 with the entries a, b and c from the leader on store 2, of which the first
// ones are committed, and with damaged data.
func damagedFollower(t *testing.T, committed int) (g *rig, leader func(*eraftpb.Message) Mail, log []eraftpb.Entry) {
	g = newRig(t, threeRegion())
	leader = func(m *eraftpb.Message) Mail {
		m.From, m.To, m.Term = 12, 11, 7
		return Step{&raft_serverpb.RaftMessage{
			RegionId: 1, FromPeer: &metapb.Peer{Id: 12, StoreId: 2}, ToPeer: &metapb.Peer{Id: 11, StoreId: 1},
			RegionEpoch: threeRegion().RegionEpoch, Message: m,
		}}
	}
	first := &eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, Index: logstore.InitIndex, LogTerm: logstore.InitTerm,
		Commit: logstore.InitIndex + uint64(committed),
	}
	for i, key := range []string{"a", "b", "c"} {
		e := writeEntry(key, 1)
		e.Index, e.Term = logstore.InitIndex+1+uint64(i), 7
		first.Entries, log = append(first.Entries, &e), append(log, e)
	}
	g.run(leader(first), Damaged{RegionID: 1, PeerID: 11, Reason: "checksum mismatch"})
	return g, leader, log
}

// snapshotOf returns the leader's snapshot of a region at an entry.
func snapshotOf(t *testing.T, r *metapb.Region, at *eraftpb.Entry) *eraftpb.Message {
	data, err := rules.SnapshotData(&raft_serverpb.RegionLocalState{Region: r}).Marshal()
	require.NoError(t, err)
	return &eraftpb.Message{MsgType: eraftpb.MessageType_MsgSnapshot, Snapshot: &eraftpb.Snapshot{
		Data: data, Metadata: &eraftpb.SnapshotMetadata{Index: at.Index, Term: at.Term, ConfState: rules.ConfStateOf(r)},
	}}
}

// reload answers the machine's Reload job, with a complete log.
func (g *rig) reload(log []eraftpb.Entry) bool {
	for _, round := range g.rounds {
		for _, task := range round.Jobs {
			if _, ok := task.(Reload); !ok {
				continue
			}
			snap := g.db.NewSnapshot()
			defer func() { _ = snap.Close() }()
			state, shape := new(raft_serverpb.RaftApplyState), new(raft_serverpb.RegionLocalState)
			value, err := snap.Get(engine.Local, keys.ApplyState(1))
			require.NoError(g.t, err)
			require.NoError(g.t, state.Unmarshal(value))
			value, err = snap.Get(engine.Local, keys.RegionState(1))
			require.NoError(g.t, err)
			require.NoError(g.t, shape.Unmarshal(value))
			g.rounds = nil
			tail := log[min(state.AppliedIndex-logstore.InitIndex, uint64(len(log))):]
			g.run(Reloaded{RegionID: 1, PeerID: 11, State: g.logs[1], Restored: Restored{
				Region: shape.Region, Apply: state, Raft: g.logs[1], Tail: tail,
			}})
			return true
		}
	}
	return false
}

// A damaged follower requests a snapshot repeatedly, and still appends entries. The snapshot replaces its
// data, and the entries after it are applied again, although they were applied before.
func TestADamagedFollowerIsMended(t *testing.T) {
	g, leader, log := damagedFollower(t, 2)
	asked := func() (at uint64) {
		g.sent = nil
		for range testConfig(1).HeartbeatTicks {
			g.run(Tick{})
		}
		for _, env := range g.sent {
			at = max(at, env.Message.GetRequestSnapshot())
		}
		return at
	}
	require.Equal(t, log[1].Index, asked())
	g.sent = nil
	more := writeEntry("d", 1)
	more.Index, more.Term = log[2].Index+1, 7
	g.run(leader(&eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, Index: log[2].Index, LogTerm: 7, Commit: more.Index,
		Entries: []*eraftpb.Entry{&more},
	}))
	require.True(t, slices.ContainsFunc(g.sent, func(env *raft_serverpb.RaftMessage) bool {
		return env.Message.MsgType == eraftpb.MessageType_MsgAppendResponse && env.Message.Index == more.Index
	}), "the region may need its log")
	require.True(t, g.has("d"))
	require.Equal(t, log[1].Index, asked(), "messages are lost, and a later index could not be reached")
	require.True(t, g.views[1].Damaged)

	erased := g.db.NewBatch() // the snapshot contains none of these
	erased.Delete(engine.Default, []byte("c"))
	erased.Delete(engine.Default, []byte("d"))
	require.NoError(t, erased.Commit(true))
	g.run(leader(snapshotOf(t, threeRegion(), &log[1])))
	require.True(t, g.reload(append(log, more)))
	require.False(t, g.views[1].Damaged)
	g.run(leader(&eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat, Commit: more.Index}))
	require.NoError(t, g.views[1].CheckPeer(1, 11, true))
	require.True(t, g.has("c") && g.has("d"))
	require.Zero(t, asked())
}

// The snapshot may contain the region after a split. Another region may use the rest of the range only when
// the follower knows the new range.
func TestADamagedFollowerGivesUpItsRangeLast(t *testing.T) {
	g, leader, log := damagedFollower(t, 3)
	left := threeRegion()
	left.EndKey, left.RegionEpoch.Version = []byte("m"), 2
	g.run(leader(snapshotOf(t, left, &log[2])))
	require.Empty(t, g.store.index.Get(1).Region.EndKey)
	require.True(t, g.reload(log))
	require.Equal(t, left, g.views[1].Region)
	require.Equal(t, left, g.store.index.Get(1).Region)
}

// A snapshot from before an ingest is rejected if this store has applied the ingest: the store no longer has
// the tables, so it could not apply the ingest again. The peer continues as before, and requests a newer
// snapshot.
func TestADamagedFollowerDoesNotGoBackBehindALoad(t *testing.T) {
	g, leader, log := damagedFollower(t, 3)
	g.found = apply.Present
	load := ingestEntry(1, 1)
	load.Index, load.Term = log[2].Index+1, 7
	g.run(leader(&eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, Index: log[2].Index, LogTerm: 7, Commit: load.Index,
		Entries: []*eraftpb.Entry{&load},
	}))
	require.Len(t, g.ingested, 1)
	g.run(leader(snapshotOf(t, threeRegion(), &log[1])))
	require.False(t, g.reload(nil))
	require.True(t, g.views[1].Damaged)
	require.Equal(t, load.Index, g.raft.peers.find(1).applied.Index)

	loaded := region.Clone(threeRegion())
	loaded.RegionEpoch.Version++
	g.run(leader(snapshotOf(t, loaded, &load)))
	require.True(t, g.reload(append(log, load)))
	require.False(t, g.views[1].Damaged)
}

// If the data were ahead of the durable log, the store could not load the peer again, nor start after a
// crash.
func TestADamagedFollowersDataStaysBehindItsDurableLog(t *testing.T) {
	g, leader, log := damagedFollower(t, 3)
	d, e := writeEntry("d", 1), writeEntry("e", 1)
	d.Index, d.Term, e.Index, e.Term = log[2].Index+1, 7, log[2].Index+2, 7
	g.lazy = true
	g.run(leader(&eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, Index: log[2].Index, LogTerm: 7, Commit: d.Index,
		Entries: []*eraftpb.Entry{&d, &e},
	}))
	g.run(leader(snapshotOf(t, threeRegion(), &d)))
	g.lazy = false
	g.run(g.owed...)
	require.False(t, g.reload(append(log, d, e)))
	require.True(t, g.views[1].Damaged)

	g.run(leader(snapshotOf(t, threeRegion(), &d)))
	require.True(t, g.reload(append(log, d, e)))
	require.False(t, g.views[1].Damaged)
}

// A snapshot of an earlier term does not take back the data of a peer that leads by now.
func TestADamagedLeaderIgnoresALateSnapshot(t *testing.T) {
	g, leader, log := damagedFollower(t, 3)
	g.lead()
	g.run(leader(snapshotOf(t, threeRegion(), &log[1])))
	require.False(t, g.reload(nil))
	require.True(t, g.views[1].Damaged)
	require.True(t, g.has("c"))
}

// A leader builds a snapshot that a damaged follower can use, once it has applied enough entries.
func TestASnapshotForADamagedFollower(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	last := g.views[1].Log.Last
	p := g.raft.peers.find(1)
	p.log.snapshot = &eraftpb.Snapshot{Metadata: &eraftpb.SnapshotMetadata{Index: last - 1, Term: logstore.InitTerm}}
	g.rounds = nil
	g.run(Step{&raft_serverpb.RaftMessage{
		RegionId: 1, FromPeer: &metapb.Peer{Id: 12, StoreId: 2}, ToPeer: &metapb.Peer{Id: 11, StoreId: 1},
		RegionEpoch: threeRegion().RegionEpoch,
		Message: &eraftpb.Message{
			MsgType: eraftpb.MessageType_MsgAppendResponse, From: 12, To: 11, Term: p.term(),
			Index: last, RequestSnapshot: last,
		},
	}})
	built := 0
	for _, round := range g.rounds {
		for _, task := range round.Jobs {
			if _, ok := task.(BuildSnapshot); ok {
				built++
			}
		}
		require.Empty(t, round.Send, "the old one is of no use")
	}
	require.Equal(t, 1, built)
}

// R15: a peer takes no Ready during an install, so a new term or vote is not written. If a compaction wrote
// it without a sync, the reloaded peer would take it for durable, and could vote twice after a crash.
func TestACompactionDuringAnInstallWritesNoNewTerm(t *testing.T) {
	g, leader, log := damagedFollower(t, 3)
	g.run(leader(snapshotOf(t, threeRegion(), &log[2])))
	heartbeat := &eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat}
	later := leader(heartbeat)
	heartbeat.Term = 8
	g.run(later)
	require.EqualValues(t, 8, g.raft.peers.find(1).term())
	g.run(StateSynced{RegionID: 1, PeerID: 11, CompactTo: logstore.InitIndex + 1})
	require.True(t, g.reload(log))
	require.EqualValues(t, 7, g.raft.peers.find(1).term(), "the last term that was synced")
}

// A new leader's entries replace others in raft's memory, and an install begins before they are written. A
// compaction in between must not write their commit index, or the reloaded peer would apply the old entries.
func TestACompactionCommitsNoReplacedEntry(t *testing.T) {
	g, leader, log := damagedFollower(t, 2)
	nextLeader := func(m *eraftpb.Message) Mail {
		mail := leader(m)
		m.Term = 8
		return mail
	}
	g.run(nextLeader(&eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat}))
	offered := g.raft.Handle([]Mail{nextLeader(snapshotOf(t, threeRegion(), &log[1]))}, g.now)
	reserved := g.store.Handle([]Mail{offered.Mail[0].Mail}, g.now)
	other := writeEntry("other", 1)
	other.Index, other.Term = log[2].Index, 8
	g.run(nextLeader(&eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, Index: log[1].Index, LogTerm: 7, Commit: other.Index,
		Entries: []*eraftpb.Entry{&other},
	}), StateSynced{RegionID: 1, PeerID: 11, CompactTo: logstore.InitIndex + 1}, reserved.Mail[0].Mail)
	require.True(t, g.reload(log))
	g.run(Tick{})
	require.False(t, g.has("c"), "an entry that was never committed is applied")
}
