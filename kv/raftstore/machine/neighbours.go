package machine

import (
	"maps"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// neighbours is what a RaftMachine knows about the other stores, from the transport and the StoreMachine.
type neighbours struct {
	*round

	// unreachableAt contains the tick at which the transport last lost messages to a store.
	unreachableAt map[uint64]uint64
	// alive contains the boot ID of every store that is known to be alive, and silent the stores that were
	// alive before (liveness.go).
	alive  map[uint64]uint64
	silent map[uint64]bool
	advice leaderAdvice
	// earlyCampaigns counts those of the current tick (campaign_order.go).
	earlyCampaigns int
}

func (n *neighbours) markUnreachable(storeID uint64) { n.unreachableAt[storeID] = n.ticks }

// isUnreachable reports whether the transport has lost messages to a store in the last two election timeouts.
func (n *neighbours) isUnreachable(storeID uint64) bool {
	at, found := n.unreachableAt[storeID]
	return found && n.ticks-at <= 2*uint64(n.cfg.ElectionTicks)
}

// isSilent reports whether a store has sent no liveness message for an election timeout.
func (n *neighbours) isSilent(storeID uint64) bool { return n.silent[storeID] }

// isDown reports whether a store is unreachable, as after its death, or silent, as while it hangs.
func (n *neighbours) isDown(storeID uint64) bool {
	return n.isSilent(storeID) || n.isUnreachable(storeID)
}

// markAlive records a store's boot ID, and reports whether the store has restarted.
func (n *neighbours) markAlive(storeID, bootID uint64) (restarted bool) {
	before := n.alive[storeID]
	n.alive[storeID] = bootID
	delete(n.silent, storeID)
	return before != 0 && before != bootID
}

func (n *neighbours) markSilent(storeID uint64) {
	delete(n.alive, storeID)
	n.silent[storeID] = true
}

// bootIDOf returns the boot ID of a store, or 0 if the store is not known to be alive.
func (n *neighbours) bootIDOf(storeID uint64) uint64 { return n.alive[storeID] }

func (n *neighbours) aliveStores() []uint64 { return slices.Sorted(maps.Keys(n.alive)) }

func (n *neighbours) takeAdvice(advice leaderAdvice) { n.advice = advice }

// betterConnected returns the stores that reach a scheduler while this one does not (op_step_down.go).
func (n *neighbours) betterConnected() []uint64 { return n.advice.connected }

// hasBacklog reports whether a peer's store has a backlog of snapshots.
func (n *neighbours) hasBacklog(q *metapb.Peer) bool {
	return slices.Contains(n.advice.backlogged, q.GetStoreId())
}
