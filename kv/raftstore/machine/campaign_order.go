package machine

import (
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/raft"
)

// Raft draws each election timeout at random, so that two followers seldom campaign together. But a store
// leads hundreds of regions. When it fails, the followers of some region have all drawn a long timeout, and
// those of another region split their votes. A client with keys in many regions waits for the slowest region.
//
// So the followers of a silent leader campaign in an order that each of them computes from the region. The
// first voter gets a short timeout, and the others get long ones. If the first voter's log is behind, its
// pre-vote makes a voter with a newer log campaign (raft's hastenCampaign).
//
// If the leader's whole store is down, the first voter does not wait for its timeout. It requests pre-votes
// as soon as it holds its own vote no longer. The other voters may hold theirs a little longer, because their
// stores tick at other moments, or have lost ticks under load. They ignore the request then, so the first
// voter repeats it at each tick.
//
// Safety depends on none of this. Raft neither campaigns nor votes while it holds its vote (R11), and a
// pre-vote that is ignored changes nothing.

// maxEarlyCampaigns limits the pre-votes that a store starts or repeats in a tick before their timeouts.
// Otherwise the failure of a store with very many regions would overflow the queues of messages.
const maxEarlyCampaigns = 512

// beginTick renews the limit of early campaigns.
func (n *neighbours) beginTick() { n.earlyCampaigns = 0 }

// rank returns a follower's place in the order of campaigns, from 0 on. It returns -1 if the peer knows no
// leader, or has no vote.
func (n *neighbours) rank(p *peer) int {
	leader, place, voters := p.leader(), -1, 0
	for _, q := range p.region.Peers {
		if q.Id == leader.GetId() || n.isDown(q.StoreId) || q.Role == metapb.PeerRole_Learner {
			continue
		}
		if q.Id == p.id {
			place = voters
		}
		voters++
	}
	if leader == nil || place < 0 {
		return -1
	}
	// Region IDs often rise in constant steps, so the ID itself could choose the same store for all regions.
	return (place + int(p.regionID*0x9E3779B97F4A7C15>>40)) % voters
}

// orderCampaign sets the election timeout of a follower whose leader is silent. The first voter's timeout is
// not the shortest possible one, because a leader on a living store may only be slow.
func (n *neighbours) orderCampaign(p *peer) {
	switch rank := n.rank(p); {
	case rank == 0:
		p.node.SetCampaignDelay(n.cfg.ElectionTicks / 3)
	case rank > 0:
		p.node.SetCampaignDelay(n.cfg.ElectionTicks*2/3 + rank)
	}
}

// campaignEarly follows a peer's tick. It starts or repeats the pre-vote of a first voter whose leader's
// store is down. Without pre-votes, a campaign that comes too early would waste a term and a timeout.
func (n *neighbours) campaignEarly(p *peer) {
	if !n.cfg.PreVote || n.earlyCampaigns >= n.cfg.shareOf(maxEarlyCampaigns) {
		return
	}
	timeout, state := uint64(n.cfg.ElectionTicks), p.node.Raft.State
	switch {
	case state == raft.StatePreCandidate && p.ticks < p.succession.repeatUntil:
	case state == raft.StateFollower && p.node.SilentTicks() >= timeout && n.isDown(p.leader().GetStoreId()) &&
		n.rank(p) == 0:
		p.succession.repeatUntil = p.ticks + timeout
	default:
		return
	}
	_ = p.node.Campaign() // it has no error, and no effect while the peer must not campaign
	if p.node.Raft.State != raft.StateFollower {
		n.earlyCampaigns++
	}
}
