package storemsg

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/proto/consistency"
)

func source() *metapb.Region {
	return &metapb.Region{
		Id: 7, StartKey: []byte("a"), RegionEpoch: &metapb.RegionEpoch{Version: 3, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: 8, StoreId: 1}},
	}
}

// Both forms are read: the present one, and the one that release 0.7.0 sends before it knows the level.
func TestBothFormsAreRead(t *testing.T) {
	merge := CommitMerge{Index: 9, Declined: true, Source: source()}
	for _, c := range []struct {
		own   Message
		early raft_serverpb.RaftMessage
		kind  raft_serverpb.ExtraMessageType
	}{
		{Liveness{BootID: 1<<63 | 5}, raft_serverpb.RaftMessage{
			ExtraMsg: &raft_serverpb.ExtraMessage{Index: 1<<63 | 5},
		}, 1_000_001},
		{merge, raft_serverpb.RaftMessage{
			RegionId: 2, ExtraCtx: entry.EncodeCommitMerge(entry.CommitMergeBody(merge)),
			ExtraMsg: &raft_serverpb.ExtraMessage{Type: raft_serverpb.ExtraMessageType_MsgWantRollbackMerge},
		}, 1_000_002},
	} {
		present := raft_serverpb.RaftMessage{RegionId: c.early.RegionId}
		c.own.Put(&present)
		require.Equal(t, &raft_serverpb.ExtraMessage{Type: c.kind}, present.ExtraMsg)
		for _, m := range []raft_serverpb.RaftMessage{present, c.early} {
			sent, err := m.Marshal()
			require.NoError(t, err)
			var received raft_serverpb.RaftMessage
			require.NoError(t, received.Unmarshal(sent))
			own, err := Decode(&received)
			require.NoError(t, err)
			require.Equal(t, c.own, own)
		}
	}
}

func healing() Healing {
	return Healing{
		Step: ReportHash, Term: 5, Index: 9, Hash: 1<<64 - 1,
		Parts: []consistency.Part{{CF: 1, End: []byte{0, 255}, Sum: 7}, {Sum: 8}},
		Keys:  &consistency.Span{Start: []byte("a"), Differing: 1, Parts: 2},
	}
}

func TestHealing(t *testing.T) {
	var m raft_serverpb.RaftMessage
	healing().Put(&m)
	own, err := Decode(&m)
	require.NoError(t, err)
	require.Equal(t, healing(), own)
}

func TestDecodeRefuses(t *testing.T) {
	for name, m := range map[string]*raft_serverpb.RaftMessage{
		"no boot ID, as released": {ExtraMsg: &raft_serverpb.ExtraMessage{}},
		"no boot ID":              {ExtraMsg: &raft_serverpb.ExtraMessage{Type: TypeLiveness}},
		"half a boot ID":          {ExtraMsg: &raft_serverpb.ExtraMessage{Type: TypeLiveness}, ExtraCtx: []byte{0x80}},
		"no merge":                {ExtraMsg: &raft_serverpb.ExtraMessage{Type: TypeCommitMerge}},
		"a step without a number": {
			ExtraMsg: &raft_serverpb.ExtraMessage{Type: TypeHealing}, ExtraCtx: []byte(`{"term":5}`),
		},
		"no step": {ExtraMsg: &raft_serverpb.ExtraMessage{Type: TypeHealing}, ExtraCtx: []byte{0}},
		"a merge without a source": {
			ExtraMsg: &raft_serverpb.ExtraMessage{Type: raft_serverpb.ExtraMessageType_MsgWantRollbackMerge},
			ExtraCtx: []byte{0, 9},
		},
	} {
		own, err := Decode(m)
		require.ErrorIs(t, err, ErrMalformed, name)
		require.Nil(t, own, name)
	}
	for _, kind := range []raft_serverpb.ExtraMessageType{
		raft_serverpb.ExtraMessageType_MsgRegionWakeUp, raft_serverpb.ExtraMessageType_MsgCheckStalePeer, 1_000_000,
	} {
		own, err := Decode(&raft_serverpb.RaftMessage{RegionId: 1, ExtraMsg: &raft_serverpb.ExtraMessage{Type: kind}})
		require.NoError(t, err)
		require.Nil(t, own, "%s is not ours", kind)
	}
}

// FuzzDecode checks that every input is rejected, or is a message that Put preserves.
func FuzzDecode(f *testing.F) {
	for _, own := range []Message{
		Liveness{BootID: 5}, Liveness{5, Condition{7, true}}, CommitMerge{Index: 9, Source: source()}, healing(), bundle(),
	} {
		var m raft_serverpb.RaftMessage
		own.Put(&m)
		f.Add(int32(m.ExtraMsg.Type), m.ExtraMsg.Index, m.ExtraCtx)
	}
	f.Fuzz(func(t *testing.T, kind int32, index uint64, content []byte) {
		own, err := Decode(&raft_serverpb.RaftMessage{ExtraCtx: content, ExtraMsg: &raft_serverpb.ExtraMessage{
			Type: raft_serverpb.ExtraMessageType(kind), Index: index,
		}})
		if err != nil || own == nil {
			return
		}
		var m raft_serverpb.RaftMessage
		own.Put(&m)
		again, err := Decode(&m)
		require.NoError(t, err)
		require.Equal(t, own, again)
	})
}
