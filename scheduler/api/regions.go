package api

import (
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// Regions is a list of regions.
type Regions struct {
	Count   int      `json:"count"`
	Regions []Region `json:"regions"`
}

// Region is one region as reported by its leader.
type Region struct {
	ID       uint64     `json:"id"`
	StartKey Key        `json:"start_key"`
	EndKey   Key        `json:"end_key"`
	Epoch    Epoch      `json:"epoch"`
	Peers    []Peer     `json:"peers,omitempty"`
	Leader   *Peer      `json:"leader,omitempty"`
	Down     []DownPeer `json:"down_peers,omitempty"`
	Pending  []Peer     `json:"pending_peers,omitempty"`
	RegionLoad
}

// Epoch is the version of a region's members and range.
type Epoch struct {
	ConfVer uint64 `json:"conf_ver,omitempty"`
	Version uint64 `json:"version,omitempty"`
}

// RegionLoad is a region's size, and its traffic between the last two reports of the leader.
type RegionLoad struct {
	CPUUsage       uint64 `json:"cpu_usage"`
	WrittenBytes   uint64 `json:"written_bytes"`
	ReadBytes      uint64 `json:"read_bytes"`
	WrittenKeys    uint64 `json:"written_keys"`
	ReadKeys       uint64 `json:"read_keys"`
	Size           uint64 `json:"approximate_size"` // MiB
	Keys           uint64 `json:"approximate_keys"`
	KVSize         uint64 `json:"approximate_kv_size"`
	ColumnarKVSize uint64 `json:"approximate_columnar_kv_size"`
}

// Peer is one replica.
type Peer struct {
	RoleName  string          `json:"role_name"`
	IsLearner bool            `json:"is_learner,omitempty"`
	ID        uint64          `json:"id"`
	StoreID   uint64          `json:"store_id"`
	Role      metapb.PeerRole `json:"role,omitempty"`
}

// DownPeer is a replica that has not answered its leader for some time.
type DownPeer struct {
	Peer    Peer   `json:"peer"`
	Seconds uint64 `json:"down_seconds"`
}

// RegionStats is the sums over the regions of a range. Sizes are in MiB; the maps are by store id.
type RegionStats struct {
	Count       int               `json:"count"`
	EmptyCount  int               `json:"empty_count"`
	StorageSize uint64            `json:"storage_size"`
	StorageKeys uint64            `json:"storage_keys"`
	LeaderCount map[uint64]uint64 `json:"store_leader_count"`
	PeerCount   map[uint64]uint64 `json:"store_peer_count"`
	LeaderSize  map[uint64]uint64 `json:"store_leader_size"`
	LeaderKeys  map[uint64]uint64 `json:"store_leader_keys"`
	PeerSize    map[uint64]uint64 `json:"store_peer_size"`
	PeerKeys    map[uint64]uint64 `json:"store_peer_keys"`
	RegionFlows
}

// RegionFlows is the traffic per second of the regions of a range, by store id. Only leaders serve reads.
type RegionFlows struct {
	WriteBytes      map[uint64]uint64 `json:"store_write_bytes,omitempty"`
	WriteKeys       map[uint64]uint64 `json:"store_write_keys,omitempty"`
	LeaderReadBytes map[uint64]uint64 `json:"store_leader_read_bytes,omitempty"`
	LeaderReadKeys  map[uint64]uint64 `json:"store_leader_read_keys,omitempty"`
	PeerReadBytes   map[uint64]uint64 `json:"store_peer_read_bytes,omitempty"`
	PeerReadKeys    map[uint64]uint64 `json:"store_peer_read_keys,omitempty"`
	// Engine is tikv for every store.
	Engine map[uint64]string `json:"store_engine,omitempty"`
}

// HistogramItem is the number of regions for which a value is between Start and End.
type HistogramItem struct {
	Start uint64 `json:"start"`
	End   uint64 `json:"end"`
	Count int    `json:"count"`
}

// ScatterRequest selects regions to spread over the stores: by id, or by a range of keys.
type ScatterRequest struct {
	Regions []uint64 `json:"regions_id,omitempty"`
	Start   string   `json:"start_key,omitempty"` // hexadecimal digits
	End     string   `json:"end_key,omitempty"`
	Group   string   `json:"group"`
}

// Scattered is the percentage of a ScatterRequest that is done or in progress.
type Scattered struct {
	Percentage uint64    `json:"processed-percentage"`
	Failures   []Unmoved `json:"failures,omitempty"`
}

// Percentage returns the finished percentage of a request; 100 for an empty request.
func Percentage(done, of int) uint64 {
	if of == 0 {
		return 100
	}
	return uint64(100 * done / of)
}

// Unmoved is a region that could not be scattered, and the reason.
type Unmoved struct {
	Region uint64 `json:"region-id"`
	Why    string `json:"why"`
}

// SplitWait is how long a scheduler waits for the regions of a SplitRequest. It then returns the regions
// that exist.
const SplitWait = 10 * time.Second

// SplitRequest contains the keys at which regions must begin.
type SplitRequest struct {
	Keys    []string `json:"split_keys"` // hexadecimal digits
	Retries uint64   `json:"retry_limit"`
}

// Split contains the regions that begin at the keys of a SplitRequest.
type Split struct {
	Percentage uint64   `json:"processed-percentage"`
	Regions    []uint64 `json:"new-region-ids"`
}

// RegionFit is the assignment of a region's peers to the placement rules.
type RegionFit struct {
	Rules   []RuleFit `json:"rule-fits"`
	Orphans []Peer    `json:"orphan-peers"`
}

// RuleFit is a rule with its peers.
type RuleFit struct {
	Rule  *placement.Rule `json:"rule"`
	Peers []Peer          `json:"peers"`
	// Wrong are the peers whose role differs from the rule's.
	Wrong     []Peer  `json:"peers-with-different-role"`
	Isolation float64 `json:"isolation-score"`
}

// ExplainedRegion is a region with the scheduler's findings about it.
type ExplainedRegion struct {
	Region Region    `json:"region"`
	Now    time.Time `json:"now"`
	RegionExplanation
}

// ExplainedBalance has the scheduler's findings about the balance between stores.
type ExplainedBalance struct {
	Now time.Time `json:"now"`
	BalanceExplanation
}
