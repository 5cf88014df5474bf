package schedule

import (
	"fmt"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// Filter is a reason why a store may not give away or receive a peer or the leadership. Decisions use only
// this value; its text is made only for messages.
type Filter uint8

// The reasons; Open means that there is none.
const (
	Open Filter = iota
	Disconnected
	Down
	Offline
	Tombstone
	Busy
	TooFull
	Snapshots
	PendingPeers
	AddLimit
	RemoveLimit
	Evicted
	Slow
	Granted
	Constraints
	Isolation
	SnapshotsStuck
	Stopping
	Stalling
)

// String returns the reason's name in PD's dashboards. Granted, SnapshotsStuck, Stopping and Stalling exist
// only in Shoal.
func (b Filter) String() string {
	return [...]string{
		"store-state-ok-filter", "store-state-disconnect-filter", "store-state-down-filter", "store-state-offline-filter",
		"store-state-tombstone-filter",
		"store-state-busy-filter", "storage-threshold-filter", "store-state-too-many-snapshots-filter",
		"store-state-too-many-pending-peers-filter",
		"store-state-exceed-add-limit-filter", "store-state-exceed-remove-limit-filter", "store-state-reject-leader-filter",
		"store-state-slow-filter",
		"store-state-grant-leader-filter", "label-constraint-filter", "isolation-filter",
		"store-state-snapshots-stuck-filter", "store-state-stopping-filter", "store-state-stalling-filter",
	}[b]
}

// notUp returns the filter for a store's state.
func notUp(state cluster.State) Filter {
	return [...]Filter{
		cluster.Up: Open, cluster.Disconnected: Disconnected, cluster.Down: Down, cluster.Offline: Offline,
		cluster.Tombstone: Tombstone,
	}[state]
}

// says returns the text for a store's filter; empty if there is none.
func (b Filter) says(s *cluster.Store) string {
	switch b {
	case Disconnected, Down, Offline, Tombstone:
		return fmt.Sprintf("it is %s", cluster.Disconnected+cluster.State(b-Disconnected))
	case Busy:
		return "it is busy"
	case TooFull:
		if s.Full() {
			return "its disk is full, and it refuses writes (storage.reserve-space)"
		}
		return fmt.Sprintf("it is %.0f %% full (low-space-ratio)", 100*s.Used())
	case Snapshots:
		return "it handles too many snapshots (max-snapshot-count)"
	case PendingPeers:
		return "too many of its peers are not caught up (max-pending-peer-count)"
	case AddLimit:
		return "its limit of peers a minute is reached (store limit add-peer)"
	case RemoveLimit:
		return "its limit of peers a minute is reached (store limit remove-peer)"
	case Evicted:
		return "its leaders are evicted (" + api.EvictLeader + ")"
	case Slow:
		return "it is slow (" + api.EvictSlow + ")"
	case Granted:
		return "it keeps all its leaders (" + api.GrantLeader + ")"
	case Constraints:
		return "its labels do not meet the rule's constraints"
	case Isolation:
		return "it is too near to the other replicas"
	case SnapshotsStuck:
		return "peers were added there not long ago and never got their snapshots; it is the last choice"
	case Stopping:
		return "it is stopping"
	case Stalling:
		return "it stalls repeatedly"
	case Open:
	}
	return ""
}
