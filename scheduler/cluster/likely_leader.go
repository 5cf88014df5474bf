package cluster

import (
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// LikelyLeader returns the peer that a client should ask first. That is the region's leader if it has
// reported in this term. Otherwise it is the voter whose store has reported last: this store is the most
// likely one to be alive, and it redirects the client if another store leads.
func (p *Cluster) LikelyLeader(r *Region) *metapb.Peer {
	if r.Leader != nil {
		return r.Leader
	}
	var best *metapb.Peer
	var latest time.Time
	for _, peer := range r.Meta.Peers {
		var heard time.Time
		if s := p.Store(peer.StoreId); s != nil {
			heard = s.Heard
		}
		if peer.Role != metapb.PeerRole_Learner && (best == nil || heard.After(latest)) {
			best, latest = peer, heard
		}
	}
	return best
}
