package storemsg

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/proto/consistency"
	"github.com/shoal-kv/shoal/proto/registration"
)

func source() *metapb.Region {
	return &metapb.Region{
		Id: 7, StartKey: []byte("a"), RegionEpoch: &metapb.RegionEpoch{Version: 3, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: 8, StoreId: 1}},
	}
}

// While a store does not know the types, messages have the form of release 0.1.0, which must not change.
// Both forms can always be read.
func TestTheClustersLevelDecidesTheForm(t *testing.T) {
	merge := CommitMerge{Index: 9, Declined: true, Source: source()}
	body := entry.EncodeCommitMerge(entry.CommitMergeBody(merge))
	for _, c := range []struct {
		own       Message
		regionID  uint64
		released  raft_serverpb.RaftMessage
		knownType raft_serverpb.ExtraMessageType
	}{
		{Liveness{BootID: 1<<63 | 5}, 0, raft_serverpb.RaftMessage{
			ExtraMsg: &raft_serverpb.ExtraMessage{Index: 1<<63 | 5},
		}, 1_000_001},
		{merge, 2, raft_serverpb.RaftMessage{
			RegionId: 2, ExtraCtx: body,
			ExtraMsg: &raft_serverpb.ExtraMessage{Type: raft_serverpb.ExtraMessageType_MsgWantRollbackMerge},
		}, 1_000_002},
	} {
		for _, cluster := range []registration.Cluster{{}, {Known: 1, Finished: 1}, {Known: 2, Finished: 1}, {Known: 3}} {
			m := raft_serverpb.RaftMessage{RegionId: c.regionID}
			c.own.Put(&m, cluster)
			if cluster.Known < 2 {
				require.Equal(t, c.released, m, "%+v", cluster)
			} else {
				require.Equal(t, &raft_serverpb.ExtraMessage{Type: c.knownType}, m.ExtraMsg, "%+v", cluster)
			}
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
	healing().Put(&m, registration.Cluster{})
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

// FuzzDecode checks that every input is rejected, or is a message that both forms preserve.
func FuzzDecode(f *testing.F) {
	for _, own := range []Message{
		Liveness{BootID: 5}, Liveness{5, Condition{7, true}}, CommitMerge{Index: 9, Source: source()}, healing(), bundle(),
	} {
		for _, known := range []uint32{1, 2} {
			var m raft_serverpb.RaftMessage
			own.Put(&m, registration.Cluster{Known: known})
			f.Add(int32(m.ExtraMsg.Type), m.ExtraMsg.Index, m.ExtraCtx)
		}
	}
	f.Fuzz(func(t *testing.T, kind int32, index uint64, content []byte) {
		own, err := Decode(&raft_serverpb.RaftMessage{ExtraCtx: content, ExtraMsg: &raft_serverpb.ExtraMessage{
			Type: raft_serverpb.ExtraMessageType(kind), Index: index,
		}})
		if err != nil || own == nil {
			return
		}
		for _, known := range []uint32{1, 2} {
			var m raft_serverpb.RaftMessage
			own.Put(&m, registration.Cluster{Known: known})
			again, err := Decode(&m)
			require.NoError(t, err)
			require.Equal(t, own, again)
		}
	})
}
