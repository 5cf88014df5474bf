package machine

import (
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
)

// The previous release drops messages of unknown kinds, so a new kind needs a feature of a later level.
func TestMessagesAreThoseOfThePreviousRelease(t *testing.T) {
	const advice = "%s: keep a released kind; give a new one a feature in proto/feature, and send it only when Feature.On"
	releasedExtra := []raft_serverpb.ExtraMessageType{
		raft_serverpb.ExtraMessageType_MsgRegionWakeUp, raft_serverpb.ExtraMessageType_MsgWantRollbackMerge,
		raft_serverpb.ExtraMessageType_MsgCheckStalePeer, raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse,
		raft_serverpb.ExtraMessageType_MsgHibernateRequest, raft_serverpb.ExtraMessageType_MsgHibernateResponse,
	}
	for number, name := range raft_serverpb.ExtraMessageType_name {
		kind := raft_serverpb.ExtraMessageType(number)
		known := KnowsMessage(&raft_serverpb.RaftMessage{ExtraMsg: &raft_serverpb.ExtraMessage{Type: kind}})
		require.Equal(t, slices.Contains(releasedExtra, kind), known, advice, name)
	}
	for kind := storemsg.TypeLiveness; kind < storemsg.TypeLiveness+100; kind++ {
		known := KnowsMessage(&raft_serverpb.RaftMessage{ExtraMsg: &raft_serverpb.ExtraMessage{Type: kind}})
		require.Equal(t, kind <= storemsg.TypeBundle, known, advice, kind)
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
		known := KnowsMessage(&raft_serverpb.RaftMessage{Message: &eraftpb.Message{MsgType: kind}})
		require.Equal(t, slices.Contains(releasedRaft, kind), known, advice, name)
	}
}
