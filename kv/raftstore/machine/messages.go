package machine

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/feature"
)

// MessageNeeds is the only table of the messages between stores. It returns the feature that introduced a
// message's kind, and false for an unknown kind. Such a message comes from a newer build, and this build
// drops it. A new kind must not be sent before its feature is enabled. Earlier builds ignore a new field of
// an old kind, so such a field waits too, unless it does no harm. The simulator lists the harmless fields
// with the reason, and runs stores that do not know them (sim, released).
func MessageNeeds(m *raft_serverpb.RaftMessage) (feature.Feature, bool) {
	if m.ExtraMsg != nil {
		return extraNeeds(m.ExtraMsg.Type)
	}
	return raftNeeds(m.Message.GetMsgType())
}

func extraNeeds(t raft_serverpb.ExtraMessageType) (feature.Feature, bool) {
	switch t {
	case raft_serverpb.ExtraMessageType_MsgRegionWakeUp,
		raft_serverpb.ExtraMessageType_MsgHibernateRequest, raft_serverpb.ExtraMessageType_MsgHibernateResponse,
		raft_serverpb.ExtraMessageType_MsgCheckStalePeer, raft_serverpb.ExtraMessageType_MsgCheckStalePeerResponse,
		raft_serverpb.ExtraMessageType_MsgWantRollbackMerge:
		return feature.Released, true
	case storemsg.TypeLiveness, storemsg.TypeCommitMerge:
		return feature.StoreMessages, true
	case storemsg.TypeHealing:
		return feature.Healing, true
	case storemsg.TypeBundle:
		return feature.Bundles, true
	}
	return feature.Feature{}, false
}

func raftNeeds(t eraftpb.MessageType) (feature.Feature, bool) {
	switch t {
	case eraftpb.MessageType_MsgAppend, eraftpb.MessageType_MsgAppendResponse, eraftpb.MessageType_MsgSnapshot,
		eraftpb.MessageType_MsgHeartbeat, eraftpb.MessageType_MsgHeartbeatResponse, eraftpb.MessageType_MsgTimeoutNow,
		eraftpb.MessageType_MsgRequestVote, eraftpb.MessageType_MsgRequestVoteResponse,
		eraftpb.MessageType_MsgRequestPreVote, eraftpb.MessageType_MsgRequestPreVoteResponse,
		eraftpb.MessageType_MsgReadIndex, eraftpb.MessageType_MsgReadIndexResp, eraftpb.MessageType_MsgTransferLeader:
		return feature.Released, true
	}
	return feature.Feature{}, false
}
