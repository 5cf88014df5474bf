package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore"
	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// leaderContact is when a replica has received the last message of a leader.
type leaderContact struct {
	term atomic.Uint64
	at   atomic.Int64
}

// note records a message. Those of a former leader, which does not know the present one yet, do not count.
func (c *leaderContact) note(m *eraftpb.Message, now raftmachine.Instant) {
	switch m.GetMsgType() {
	case eraftpb.MessageType_MsgAppend, eraftpb.MessageType_MsgHeartbeat, eraftpb.MessageType_MsgSnapshot:
		if m.Term >= c.term.Load() {
			c.term.Store(m.Term)
			c.at.Store(int64(now))
		}
	}
}

// receiver notes who sends messages, and passes them to the raftstore.
type receiver struct {
	*raftstore.Router
	h *Host
}

func (r receiver) Deliver(all []*raft_serverpb.RaftMessage) {
	now := r.h.clock()
	for _, m := range all {
		if m.Message.GetMsgType() == eraftpb.MessageType_MsgSnapshot && !r.h.storeReceived(m) {
			return // a snapshot's message arrives alone
		}
		if m.RegionId == 0 { // a host sends these for all its groups
			r.h.alive.Store(m.GetFromPeer().GetStoreId(), now)
		} else if g := r.h.groupOf(m.RegionId); g != nil {
			g.leaderContact.note(m.Message, now)
			g.followers.note(m.Message, now)
		} else if m.Message.GetMsgType() == eraftpb.MessageType_MsgSnapshot {
			if err := r.h.expectReplica(m.RegionId); err != nil {
				r.h.store.Fail(err)
				return
			}
		}
	}
	r.Router.Deliver(all)
}

// lastContact returns the time since the leader was heard.
func (g *Group) lastContact(v *raftmachine.RegionView) time.Duration {
	if v.IsLeader {
		return 0
	}
	return g.since(raftmachine.Instant(g.leaderContact.at.Load()), v, v.Leader.GetStoreId())
}

// downReport has the numbers of the hosts that did not answer this leader.
type downReport struct {
	term  uint64
	hosts []uint64
}

// RegionHeartbeat receives the reports of the groups that this host leads, which a store sends to its
// scheduler.
func (r reports) RegionHeartbeat(hb *pdpb.RegionHeartbeatRequest) {
	g := r.h.groupOf(hb.Region.GetId())
	if g == nil {
		return
	}
	now := &downReport{term: hb.Term}
	for _, p := range hb.DownPeers {
		now.hosts = append(now.hosts, p.Peer.GetStoreId())
	}
	g.publishDown(g.down.Swap(now), now, hb.Region)
}

// isDown reports whether a member does not answer this leader.
func (g *Group) isDown(v *raftmachine.RegionView, number uint64) bool {
	d := g.down.Load()
	return d != nil && v.IsLeader && d.term == v.Term && slices.Contains(d.hosts, number)
}
