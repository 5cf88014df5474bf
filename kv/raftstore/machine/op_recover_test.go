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
)

// survivor returns store 1. Its leader on store 2 has sent entries and then failed. The store knows that the
// first ones are committed. found is its answer about the tables of ingests.
func survivor(t *testing.T, found apply.Found, committed int, entries ...eraftpb.Entry) *rig {
	g := newRig(t, threeRegion())
	g.found = found
	msg := &eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppend, From: 12, To: 11, Term: 7,
		Index: logstore.InitIndex, LogTerm: logstore.InitTerm, Commit: logstore.InitIndex + uint64(committed),
	}
	for i := range entries {
		entries[i].Index, entries[i].Term = logstore.InitIndex+1+uint64(i), 7
		msg.Entries = append(msg.Entries, &entries[i])
	}
	g.run(Step{&raft_serverpb.RaftMessage{
		RegionId: 1, FromPeer: &metapb.Peer{Id: 12, StoreId: 2}, ToPeer: &metapb.Peer{Id: 11, StoreId: 1},
		RegionEpoch: threeRegion().RegionEpoch, Message: msg,
	}})
	for range (quietBeforeRecover + 1) * g.raft.cfg.ElectionTicks {
		g.now += 10
		g.run(Tick{})
	}
	return g
}

func writeEntry(key string, version uint64) eraftpb.Entry {
	return eraftpb.Entry{Data: entry.Encode(entry.Part{
		Kind: entry.Write, Epoch: entry.Epoch{Version: version, ConfVer: 1},
		Body: entry.AppendOp(nil, entry.Put, engine.Default, []byte(key), []byte("v")),
	})}
}

func ingestEntry(version, confVer uint64) eraftpb.Entry {
	return eraftpb.Entry{Data: entry.Encode(entry.Part{
		Kind: entry.Ingest, Epoch: entry.Epoch{Version: version, ConfVer: confVer},
		Body: entry.EncodeIngest([]entry.Table{{Name: "t", Keys: 3, Bytes: 30}}),
	})}
}

// removal returns a change that removes the peer on store 1.
func removal(t *testing.T) eraftpb.Entry {
	change := entry.PeerChange{Type: eraftpb.ConfChangeType_RemoveNode, Peer: &metapb.Peer{Id: 11, StoreId: 1}}
	data, err := (&eraftpb.ConfChangeV2{
		Changes: []*eraftpb.ConfChangeSingle{{ChangeType: change.Type, NodeId: 11}},
		Context: entry.Encode(entry.Part{
			Kind: entry.ChangePeer, Epoch: entry.Epoch{Version: 1, ConfVer: 1},
			Body: entry.EncodePeerChanges([]entry.PeerChange{change}),
		}),
	}).Marshal()
	require.NoError(t, err)
	return eraftpb.Entry{EntryType: eraftpb.EntryType_EntryConfChangeV2, Data: data}
}

func (g *rig) force(seen uint64, giveUp bool) (answers []error) {
	g.run(Recover{&apply.RecoverRequest{
		RegionID: 1, PeerID: 11, Seen: seen, Next: seen + 1000, GiveUp: giveUp,
		Done: func(err error) { answers = append(answers, err) },
	}})
	return answers
}

// S26: a recovery applies the survivor's whole log as the lost peers did, including an ingest that was
// proposed for the former members, and the writes after it. A removal of the survivor itself changes only the
// epoch.
func TestARecoveryKeepsWhatWasAcknowledged(t *testing.T) {
	for committed := range 5 {
		log := []eraftpb.Entry{writeEntry("a", 1), ingestEntry(1, 1), writeEntry("b", 2), writeEntry("c", 1)}
		g := survivor(t, apply.Present, committed, log...)
		require.Equal(t, []error{nil}, g.force(1, false))
		require.Equal(t, [][]string{{"t"}}, g.ingested)
		require.True(t, g.has("a") && g.has("b"))
		require.False(t, g.has("c"), "its version was refused everywhere")
		v := g.views[1]
		require.True(t, v.Ready)
		require.Equal(t, &metapb.RegionEpoch{Version: 2, ConfVer: 1001}, v.Region.RegionEpoch)
		require.Equal(t, []*metapb.Peer{{Id: 11, StoreId: 1}}, v.Region.Peers)
		require.Equal(t, []error{nil}, g.force(1, false), "an order may be repeated")
	}

	g := survivor(t, apply.Present, 0, removal(t), ingestEntry(1, 2), writeEntry("b", 2))
	require.Equal(t, []error{nil}, g.force(1, false))
	require.Equal(t, [][]string{{"t"}}, g.ingested)
	require.True(t, g.has("b") && g.views[1].Ready)
}

// S26: a survivor that lacks a table rejects the recovery, because another one may have the table. If the
// ingest is given up, the peer applies the later entries and serves requests.
func TestARecoveryGivesALoadUpOnlyWhenTold(t *testing.T) {
	for committed := range 4 {
		g := survivor(t, apply.Missing, committed, writeEntry("a", 1), ingestEntry(1, 1), writeEntry("b", 2))
		answers := g.force(1, false)
		require.Len(t, answers, 1)
		require.ErrorContains(t, answers[0], "make another plan")
		require.True(t, g.has("a"))
		require.False(t, g.has("b"))
		require.True(t, g.views[1].Damaged)
		require.EqualValues(t, 1, g.views[1].Region.RegionEpoch.ConfVer)
		g.run(Inspect{RegionID: 1, Tell: func(r *PeerReport) { require.True(t, r.Stuck) }})

		require.Equal(t, []error{nil}, g.force(1, true))
		require.Empty(t, g.ingested)
		require.True(t, g.has("b"))
		require.False(t, g.views[1].Damaged)
		require.True(t, g.views[1].Ready)
		written := make([]error, 0, 1)
		g.run(g.put("c", 2, func(err error) { written = append(written, err) }))
		require.Equal(t, []error{nil}, written)
	}
}

// A leader that lacks a table remains leader if no other peer can lead. It can give up the ingest too. All
// other recoveries of a region with a leader are rejected.
func TestALeaderGivesALoadUp(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	require.ErrorContains(t, g.force(1, true)[0], "it has not lost its majority")
	g.found = apply.Missing
	g.run(ingestAt(threeRegion().RegionEpoch, func(error) {}))
	g.agree()
	require.True(t, g.views[1].Damaged)
	require.ErrorContains(t, g.force(1, false)[0], "it has not lost its majority")
	require.Equal(t, []error{nil}, g.force(1, true))
	require.True(t, g.views[1].Ready && !g.views[1].Damaged)
}
