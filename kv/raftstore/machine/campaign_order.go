package machine

import (
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/raft"
)

// Raft draws each election timeout at random, so that two followers seldom campaign together. But a store
// leads hundreds of regions. When it dies, the followers of some region have all drawn a long timeout, and
// those of another region split their votes. A client with keys in many regions waits for the slowest region.
//
// So the followers of a dead store campaign in an order that each of them computes from the region: one voter
// early in raft's range of timeouts, and the others in its second half. If the first voter's log is behind,
// its pre-vote makes a better voter campaign (raft's hastenCampaign). The timeouts stay within raft's range
// and votes are held as usual, so a wrong suspicion does not harm a living leader.

// orderCampaign sets the election timeout of a follower whose leader is on a store that cannot be reached. A
// store that only pauses keeps its connections, and so it still loses its leaders gradually.
func (m *RaftMachine) orderCampaign(p *peer, lostStore uint64) {
	if p.node.Raft.State != raft.StateFollower || p.leader().GetStoreId() != lostStore {
		return
	}
	// Region IDs often have equal distances, so only their hash spreads the regions over stores and ticks.
	hash := int(p.regionID * 0x9E3779B97F4A7C15 >> 40)
	place, voters := -1, 0
	for _, q := range p.region.Peers {
		if q.StoreId == lostStore || q.Role == metapb.PeerRole_Learner {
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
	if rank := (place + hash) % voters; rank > 0 {
		p.node.SetCampaignDelay(m.cfg.ElectionTicks/2 + rank)
		return
	}
	// The delay is at least one tick, because the other voters ignore a campaign until their own timeouts have
	// passed, and their stores tick at other moments.
	p.node.SetCampaignDelay(1 + hash/voters%max(m.cfg.ElectionTicks/3, 1))
}
