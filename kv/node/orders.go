package node

import (
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

// obey carries out the scheduler's order for a region. A transfer or a merge gives the region's keys to
// another leader, so it waits for the pessimistic locks that are only in this store's memory.
func (n *Node) obey(order *pdpb.RegionHeartbeatResponse) {
	if order.TransferLeader == nil && order.Merge == nil {
		n.store.Answer(order)
		return
	}
	r := &metapb.Region{Id: order.RegionId, RegionEpoch: order.RegionEpoch}
	n.server.AfterSavingLocks(r, func() { n.store.Answer(order) })
}
