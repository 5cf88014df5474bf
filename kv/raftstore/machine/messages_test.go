package machine

import (
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/feature"
)

// Release 0.1.0 drops messages of unknown kinds, so a new kind needs a feature of a later level.
func TestMessagesNameTheirLevel(t *testing.T) {
	releasedExtra := []raft_serverpb.ExtraMessageType{
		raft_serverpb.ExtraMessageType_MsgRegionWakeUp, raft_serverpb.ExtraMessageType_MsgWantRollbackMerge,
		raft_serverpb.ExtraMessageType_MsgCheckStalePeer, raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse,
		raft_serverpb.ExtraMessageType_MsgHibernateRequest, raft_serverpb.ExtraMessageType_MsgHibernateResponse,
	}
	for number, name := range raft_serverpb.ExtraMessageType_name {
		kind := raft_serverpb.ExtraMessageType(number)
		needs, known := MessageNeeds(&raft_serverpb.RaftMessage{ExtraMsg: &raft_serverpb.ExtraMessage{Type: kind}})
		requireLevel(t, name, needs, known, slices.Contains(releasedExtra, kind))
	}
	for _, kind := range []raft_serverpb.ExtraMessageType{storemsg.TypeLiveness, storemsg.TypeCommitMerge} {
		needs, known := MessageNeeds(&raft_serverpb.RaftMessage{ExtraMsg: &raft_serverpb.ExtraMessage{Type: kind}})
		require.True(t, known)
		require.Equal(t, feature.StoreMessages, needs)
	}
	releasedRaft := []eraftpb.MessageType{
		eraftpb.MessageType_MsgAppend, eraftpb.MessageType_MsgAppendResponse,
		eraftpb.MessageType_MsgRequestVote, eraftpb.MessageType_MsgRequestVoteResponse, eraftpb.MessageType_MsgSnapshot,
		eraftpb.MessageType_MsgHeartbeat, eraftpb.MessageType_MsgHeartbeatResponse, eraftpb.MessageType_MsgTransferLeader,
		eraftpb.MessageType_MsgTimeoutNow, eraftpb.MessageType_MsgReadIndex, eraftpb.MessageType_MsgReadIndexResp,
		eraftpb.MessageType_MsgRequestPreVote, eraftpb.MessageType_MsgRequestPreVoteResponse,
	}
	for number, name := range eraftpb.MessageType_name {
		kind := eraftpb.MessageType(number)
		needs, known := MessageNeeds(&raft_serverpb.RaftMessage{Message: &eraftpb.Message{MsgType: kind}})
		requireLevel(t, name, needs, known, slices.Contains(releasedRaft, kind))
	}
}

func requireLevel(t *testing.T, name string, needs feature.Feature, known, released bool) {
	t.Helper()
	if released {
		require.True(t, known, "%s was released with 0.1.0 and must stay", name)
		require.Zero(t, needs.Level, name)
	} else if known {
		require.NotZero(t, needs.Level, "%s is new: name its feature in proto/feature, and send it only when Feature.On",
			name)
	}
}
