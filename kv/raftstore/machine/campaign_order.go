package machine

import "github.com/pingcap/kvproto/pkg/metapb"

// Raft draws each election timeout at random, so that two followers seldom campaign together. But a store
// leads hundreds of regions. When it dies, the followers of some region have all drawn a long timeout, and
// those of another region split their votes. A client with keys in many regions waits for the slowest region.
//
// So if a leader is silent and its store is unreachable, the followers campaign in an order that each of them
// computes from the region. The first voter gets a short timeout, and the others get long ones. If the first
// voter's log is behind, its pre-vote makes a voter with a newer log campaign (raft's hastenCampaign). Safety
// does not depend on the order: the timeouts stay within raft's range, and votes are held as usual.
//
// A paused store stays reachable until the queue of its messages overflows. So the timeouts stay random, and
// the store keeps some of its leaders after a short pause.

// orderCampaign sets a follower's election timeout if its leader's store is unreachable. Call it only after a
// second sign of a failure: the leader's silence, or another follower's campaign. Raft keeps the timeout for
// the whole term, so otherwise one broken connection would shorten the timeouts under a living leader.
func (n *neighbours) orderCampaign(p *peer) {
	if !n.isUnreachable(p.leader().GetStoreId()) {
		return
	}
	place, voters := -1, 0
	for _, q := range p.region.Peers {
		if n.isUnreachable(q.StoreId) || q.Role == metapb.PeerRole_Learner {
			continue
		}
		if q.Id == p.id {
			place = voters
		}
		voters++
	}
	if place < 0 {
		return
	}
	// Region IDs often rise in constant steps, so the ID itself could choose the same store for all regions.
	hash := int(p.regionID * 0x9E3779B97F4A7C15 >> 40)
	if rank := (place + hash) % voters; rank > 0 {
		p.node.SetCampaignDelay(n.cfg.ElectionTicks/2 + rank)
		return
	}
	// The other voters ignore a campaign while they hold their votes, and their stores tick at other moments.
	// So the delay is at least one tick. The hash spreads the elections over a few ticks.
	p.node.SetCampaignDelay(1 + hash/voters%max(n.cfg.ElectionTicks/3, 1))
}
