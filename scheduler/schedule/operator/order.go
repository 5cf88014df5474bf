// Package operator (internal) executes the scheduler's decisions. An Operator is a list of steps for one
// region. Each step has an order for the region's leader, and recognizes in a heartbeat whether it is done.
//
// First a checker or balancer determines the region's new state, and Build creates the steps for it.
// Controller.Add accepts the operator if the region has not changed since and no limit is reached.
// Controller.Judge examines every heartbeat of the region, and advances to the next step. It returns the
// order for the leader at each heartbeat until the step is done. Controller.Tick ends operators that take too
// long. Only the region's peers, leader and range show whether a step is done, so a lost order or a lost
// report of its success does no harm (P5). A new leader of the scheduler does not know the operator; it sees
// the half-changed region in the next heartbeat and decides from there.
//
// The package has no clock, randomness or I/O. It uses scheduler/cluster for the view of the cluster.
package operator

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
)

// Order is an order for a region's leader. It applies to the reported state of the region: with another
// epoch the leader rejects it.
type Order struct {
	Region uint64
	Epoch  *metapb.RegionEpoch
	Leader *metapb.Peer
	Change Change
	// First is false if the order is repeated.
	First bool
	// For describes the operator.
	For string
}

// Change is one kind of change that a leader can make.
type Change interface{ isChange() }

type (
	// ChangePeer adds a peer as a voter or learner, promotes a learner, demotes a voter, or removes a peer.
	ChangePeer struct {
		Type eraftpb.ConfChangeType
		Peer *metapb.Peer
	}
	// ChangePeers makes several such changes at once, through a joint configuration. Without any changes it ends
	// a joint configuration.
	ChangePeers struct{ Changes []ChangePeer }
	// LeadBy transfers the leadership to another peer.
	LeadBy struct{ To *metapb.Peer }
	// SplitRegion splits at keys, or in the middle if there are none.
	SplitRegion struct{ Keys [][]byte }
	// MergeRegion merges the region into a neighbour.
	MergeRegion struct{ Target *metapb.Region }
)

func (ChangePeer) isChange()  {}
func (ChangePeers) isChange() {}
func (LeadBy) isChange()      {}
func (SplitRegion) isChange() {}
func (MergeRegion) isChange() {}
