package api

import (
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/registration"
)

// Stores is a list of stores.
type Stores struct {
	Count  int     `json:"count"`
	Stores []Store `json:"stores"`
}

// Store is one store in the scheduler's view.
type Store struct {
	Store  StoreMeta   `json:"store"`
	Status StoreStatus `json:"status"`
}

// StoreMeta is a store's registration with the name of its state.
type StoreMeta struct {
	metapb.Store
	StateName string `json:"state_name"`
	// Release is the store's release of Shoal, if it is known. Version is that of TiKV's protocol.
	Release string `json:"release,omitempty"`
	// ReplacedBy is the store that has joined with an empty directory at this store's address, or 0.
	ReplacedBy uint64 `json:"replaced_by,omitempty"`
}

// StoreStatus is the state of a store. Sizes as text are from the store's reports; sizes as numbers (MiB) are
// the scheduler's sums over regions.
type StoreStatus struct {
	Capacity  string `json:"capacity"`
	Available string `json:"available"`
	UsedSize  string `json:"used_size"`
	StoreLeaders
	StoreRegions
	StoreHealth
	// Drained is true if an administrator has excluded the store from leadership.
	Drained bool `json:"drained,omitempty"`
	// Granted is true if an administrator has made the store lead all regions that it can.
	Granted bool `json:"granted,omitempty"`
	// Encryption is nil for a store without encryption at rest.
	Encryption *registration.Encryption `json:"encryption,omitempty"`
	// Times have the form of time.RFC3339Nano, and Uptime that of a time.Duration. They are empty for a store
	// that has not reported yet.
	StartTime     string `json:"start_ts,omitempty"`
	LastHeartbeat string `json:"last_heartbeat_ts,omitempty"`
	Uptime        string `json:"uptime,omitempty"`
}

// StoreLeaders describes the regions that a store leads.
type StoreLeaders struct {
	LeaderCount  int     `json:"leader_count"`
	LeaderWeight float64 `json:"leader_weight"`
	LeaderScore  float64 `json:"leader_score"`
	LeaderSize   uint64  `json:"leader_size"`
}

// StoreRegions describes the regions that have a replica on a store.
type StoreRegions struct {
	RegionCount  int     `json:"region_count"`
	RegionWeight float64 `json:"region_weight"`
	RegionScore  float64 `json:"region_score"`
	RegionSize   uint64  `json:"region_size"`
	LearnerCount int     `json:"learner_count,omitempty"`
	PendingCount int     `json:"pending_peer_count,omitempty"`
}

// StoreHealth describes how busy a store is.
type StoreHealth struct {
	SlowScore          uint64 `json:"slow_score,omitempty"`
	SendingSnapshots   uint32 `json:"sending_snap_count,omitempty"`
	ReceivingSnapshots uint32 `json:"receiving_snap_count,omitempty"`
	ApplyingSnapshots  uint32 `json:"applying_snap_count,omitempty"`
	IsBusy             bool   `json:"is_busy,omitempty"`
	// IsStuck is set while the store reports, but answers no request.
	IsStuck bool `json:"is_stuck,omitempty"`
}

// The store states that clients use.
const (
	Up        = "Up"
	Offline   = "Offline"
	Tombstone = "Tombstone"
)

// StoreLimit is the numbers of peers per minute that may be added to, and removed from, a store.
type StoreLimit struct {
	AddPeer    float64 `json:"add-peer"`
	RemovePeer float64 `json:"remove-peer"`
}

// StoreLimitRequest sets limits of one store or of all stores.
type StoreLimitRequest struct {
	// Rate is a number of peers per minute.
	Rate float64 `json:"rate"`
	// Type is add-peer or remove-peer; without it, the rate is for both.
	Type string `json:"type"`
	// Labels select stores.
	Labels map[string]string `json:"labels,omitempty"`
}

// StoreWeightRequest sets a store's share of leaders and of data, relative to a store of weight 1.
type StoreWeightRequest struct {
	Leader *float64 `json:"leader"`
	Region *float64 `json:"region"`
}

// StoreProgress is the progress of a store that is being drained or, without an id, the average of several.
// Speed is in MiB per second, like the sizes of regions.
type StoreProgress struct {
	Action  string  `json:"action"`
	Store   uint64  `json:"store_id,omitempty"`
	Done    float64 `json:"progress"`
	Speed   float64 `json:"current_speed"`
	Seconds float64 `json:"left_seconds"`
}

// RemoveStoresRequest marks stores as destroyed, and recovers their regions.
type RemoveStoresRequest struct {
	Stores []uint64 `json:"stores"`
	// Timeout is in seconds.
	Timeout    *uint64 `json:"timeout"`
	AutoDetect bool    `json:"auto-detect"`
}

// RecoveryStage is one step of such a recovery.
type RecoveryStage struct {
	Info    string              `json:"info,omitempty"`
	Time    string              `json:"time,omitempty"`
	Actions map[string][]string `json:"actions,omitempty"`
	Details []string            `json:"details,omitempty"`
}

// CanStop reports whether all regions keep a majority that has caught up if some stores stop.
type CanStop struct {
	CanStop bool `json:"can_stop"`
	// Regions is the number of regions that would have no such majority.
	Regions int `json:"regions_without_majority"`
	// Missing describes each cause, with the number of its regions.
	Missing []string `json:"missing"`
}
