package replica

import (
	"math"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// followers is what a leader has heard from the other members. It is taken from their answers as they arrive,
// so that Status need not wait for the raft worker.
type followers struct {
	mu   sync.Mutex
	term uint64
	// byPeer has the members that have answered in term.
	byPeer map[uint64]follower
}

type follower struct {
	// match is the last entry that the member has acknowledged.
	match uint64
	heard raftmachine.Instant
}

func (f *followers) note(m *eraftpb.Message, now raftmachine.Instant) {
	appended := m.GetMsgType() == eraftpb.MessageType_MsgAppendResponse
	if !appended && m.GetMsgType() != eraftpb.MessageType_MsgHeartbeatResponse {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if m.Term < f.term {
		return
	}
	if m.Term > f.term || f.byPeer == nil {
		f.term, f.byPeer = m.Term, make(map[uint64]follower)
	}
	member := f.byPeer[m.From]
	member.heard = now
	if appended && !m.Reject {
		member.match = max(member.match, m.Index)
	}
	f.byPeer[m.From] = member
}

func (f *followers) of(peer, term uint64) follower {
	f.mu.Lock()
	defer f.mu.Unlock()
	if term != f.term {
		return follower{}
	}
	return f.byPeer[peer]
}

// peerStatus describes a member. last is the last index of this host's log.
func (g *Group) peerStatus(v *raftmachine.RegionView, p *metapb.Peer, addr string, last uint64) Peer {
	s := Peer{Addr: addr, Name: g.h.profileOf(p.StoreId).Name}
	if v.IsLeader && p.Id != v.PeerID {
		member := g.followers.of(p.Id, v.Term)
		s.Lag, s.LastContact = last-min(last, member.match), g.since(member.heard, v, p.StoreId)
	}
	return s
}

// since returns the time since a replica on another host was heard, which was last at this instant, or never
// if that is 0. While the group hibernates, its replicas are silent, and the liveness messages of their hosts
// count instead: a host would wake the other replicas before any change.
func (g *Group) since(at raftmachine.Instant, v *raftmachine.RegionView, host uint64) time.Duration {
	if v.Asleep {
		if alive, ok := g.h.alive.Load(host); ok {
			at = max(at, alive.(raftmachine.Instant))
		}
	}
	if at == 0 {
		return math.MaxInt64
	}
	return max(0, time.Duration(g.h.clock()-at))
}
