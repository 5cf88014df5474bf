package sim

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
)

// The checker and the filters of scripts know only raft messages. So they see each heartbeat and each
// response of a bundle as the message that it replaces.

// raftMessages returns the raft messages for which a message between stores stands.
func raftMessages(m *raft_serverpb.RaftMessage) (all []*raft_serverpb.RaftMessage) {
	if m.Message != nil {
		return []*raft_serverpb.RaftMessage{m}
	}
	add := func(regionID uint64, raft *eraftpb.Message) {
		all = append(all, &raft_serverpb.RaftMessage{
			RegionId: regionID, Message: raft,
			FromPeer: &metapb.Peer{Id: raft.From, StoreId: m.FromPeer.StoreId},
			ToPeer:   &metapb.Peer{Id: raft.To, StoreId: m.ToPeer.StoreId},
		})
	}
	bundle := bundleIn(m)
	for _, h := range bundle.Heartbeats {
		add(h.RegionID, &eraftpb.Message{
			MsgType: eraftpb.MessageType_MsgHeartbeat, From: h.From, To: h.To, Term: h.Term, Commit: h.Commit,
		})
	}
	for _, h := range bundle.Responses {
		add(h.RegionID, &eraftpb.Message{
			MsgType: eraftpb.MessageType_MsgHeartbeatResponse, From: h.From, To: h.To, Term: h.Term, Commit: h.Commit,
		})
	}
	return all
}

// bundleIn returns an empty bundle for any other message.
func bundleIn(m *raft_serverpb.RaftMessage) storemsg.Bundle {
	own, _ := storemsg.Decode(m)
	bundle, _ := own.(storemsg.Bundle)
	return bundle
}

// splitBundles replaces each bundle by bundles of one heartbeat or response, so that a filter can drop it.
// Without pairLeases, the requests for these are lost.
func splitBundles(msgs []*raft_serverpb.RaftMessage, pairLeases bool) (split []*raft_serverpb.RaftMessage) {
	for _, m := range msgs {
		bundle := bundleIn(m)
		if !storemsg.IsBundle(m) {
			split = append(split, m)
			continue
		}
		if !pairLeases {
			bundle.Request = storemsg.LeaseRequest{}
		}
		add := func(part storemsg.Bundle) {
			own := *m
			part.Request, part.Grant, part.Worker = bundle.Request, bundle.Grant, bundle.Worker
			part.Put(&own)
			split = append(split, &own)
		}
		if bundle.Request.Session != 0 || bundle.Grant.Session != 0 {
			add(storemsg.Bundle{}) // the pair lease continues even if the filter drops all other parts
		}
		for i := range bundle.Heartbeats {
			add(storemsg.Bundle{Heartbeats: bundle.Heartbeats[i : i+1]})
		}
		for i := range bundle.Responses {
			add(storemsg.Bundle{Responses: bundle.Responses[i : i+1]})
		}
	}
	return split
}
