package machine

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
)

// KnowsMessage is the only table of the messages between stores. A message of an unknown kind comes from a
// newer build, and this build drops it. So a new kind must not be sent before its feature is on (package
// feature). Earlier builds ignore a new field of an old kind, so such a field waits too, unless that is
// harmless.
func KnowsMessage(m *raft_serverpb.RaftMessage) bool {
	if m.ExtraMsg != nil {
		return knowsExtra(m.ExtraMsg.Type)
	}
	return knowsRaft(m.Message.GetMsgType())
}

func knowsExtra(t raft_serverpb.ExtraMessageType) bool {
	switch t {
	case raft_serverpb.ExtraMessageType_MsgRegionWakeUp,
		raft_serverpb.ExtraMessageType_MsgHibernateRequest, raft_serverpb.ExtraMessageType_MsgHibernateResponse,
		raft_serverpb.ExtraMessageType_MsgCheckStalePeer, raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse,
		raft_serverpb.ExtraMessageType_MsgWantRollbackMerge,
		storemsg.TypeLiveness, storemsg.TypeCommitMerge, storemsg.TypeHealing, storemsg.TypeBundle:
		return true
	}
	return false
}

func knowsRaft(t eraftpb.MessageType) bool {
	switch t {
	case eraftpb.MessageType_MsgAppend, eraftpb.MessageType_MsgAppendResponse, eraftpb.MessageType_MsgSnapshot,
		eraftpb.MessageType_MsgHeartbeat, eraftpb.MessageType_MsgHeartbeatResponse, eraftpb.MessageType_MsgTimeoutNow,
		eraftpb.MessageType_MsgRequestVote, eraftpb.MessageType_MsgRequestVoteResponse,
		eraftpb.MessageType_MsgRequestPreVote, eraftpb.MessageType_MsgRequestPreVoteResponse,
		eraftpb.MessageType_MsgReadIndex, eraftpb.MessageType_MsgReadIndexResp, eraftpb.MessageType_MsgTransferLeader:
		return true
	}
	return false
}
