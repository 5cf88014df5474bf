package ctl

import (
	"encoding/json"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// The types below are what `-o json` prints about regions, stores, operators, traffic and balancers. Scripts
// depend on them. They have fewer fields than the scheduler's answers (scheduler/api), and print most fields
// even if they are empty.

// shown converts an answer of the scheduler into T, which has some of its fields.
func shown[T any](answer any) (fields T) {
	text, err := json.Marshal(answer)
	if err == nil {
		err = json.Unmarshal(text, &fields)
	}
	if err != nil {
		panic("a decoded answer cannot be encoded again: " + err.Error())
	}
	return fields
}

type shownRegion struct {
	ID       uint64  `json:"id"`
	StartKey api.Key `json:"start_key"`
	EndKey   api.Key `json:"end_key"`
	// UserStart and UserEnd are the keys of transactions at the boundaries, if there are any.
	UserStart api.Key `json:"user_start_key,omitempty"`
	UserEnd   api.Key `json:"user_end_key,omitempty"`
	Epoch     struct {
		ConfVer uint64 `json:"conf_ver"`
		Version uint64 `json:"version"`
	} `json:"epoch"`
	Peers  []shownPeer `json:"peers"`
	Leader *shownPeer  `json:"leader"`
	Down   []struct {
		Peer    shownPeer `json:"peer"`
		Seconds uint64    `json:"down_seconds"`
	} `json:"down_peers,omitempty"`
	Pending      []shownPeer `json:"pending_peers"`
	WrittenBytes uint64      `json:"written_bytes"`
	ReadBytes    uint64      `json:"read_bytes"`
	WrittenKeys  uint64      `json:"written_keys"`
	ReadKeys     uint64      `json:"read_keys"`
	Size         uint64      `json:"approximate_size"`
	Keys         uint64      `json:"approximate_keys"`
}

type shownPeer struct {
	ID       uint64 `json:"id"`
	StoreID  uint64 `json:"store_id"`
	RoleName string `json:"role_name"`
}

type shownStore struct {
	Store struct {
		ID            uint64 `json:"id"`
		Address       string `json:"address"`
		StatusAddress string `json:"status_address"`
		Version       string `json:"version"`
		Release       string `json:"release,omitempty"`
		StateName     string `json:"state_name"`
		Labels        []struct {
			Key   string `json:"key"`
			Value string `json:"value"`
		} `json:"labels"`
	} `json:"store"`
	Status struct {
		Capacity  string `json:"capacity"`
		Available string `json:"available"`
		UsedSize  string `json:"used_size"`
		api.StoreLeaders
		RegionCount   int     `json:"region_count"`
		RegionWeight  float64 `json:"region_weight"`
		RegionScore   float64 `json:"region_score"`
		RegionSize    uint64  `json:"region_size"`
		SlowScore     uint64  `json:"slow_score,omitempty"`
		LastHeartbeat string  `json:"last_heartbeat_ts"`
		Uptime        string  `json:"uptime"`
		Drained       bool    `json:"drained,omitempty"`
		Granted       bool    `json:"granted,omitempty"`
	} `json:"status"`
}

type shownOperator struct {
	Desc     string `json:"desc"`
	Brief    string `json:"brief"`
	RegionID uint64 `json:"region_id"`
	Kind     string `json:"kind"`
	Priority string `json:"priority"`
	api.OperatorProgress
	CreatedAt  time.Time `json:"create_at"`
	FinishedAt time.Time `json:"finish_at,omitzero"`
}

type shownHotRegions struct {
	AsPeer   map[string]shownHotStore `json:"as_peer"`
	AsLeader map[string]shownHotStore `json:"as_leader"`
}

type shownHotStore struct {
	StoreBytes float64 `json:"store_bytes"`
	StoreKeys  float64 `json:"store_keys"`
	StoreQuery float64 `json:"store_query"`
	TotalBytes float64 `json:"total_flow_bytes"`
	TotalKeys  float64 `json:"total_flow_keys"`
	Count      int     `json:"regions_count"`
	Peers      []struct {
		StoreID   uint64  `json:"store_id"`
		RegionID  uint64  `json:"region_id"`
		HotDegree int     `json:"hot_degree"`
		Bytes     float64 `json:"flow_bytes"`
		Keys      float64 `json:"flow_keys"`
		Queries   float64 `json:"flow_query"`
	} `json:"statistics"`
}

type shownBalancerConfig struct {
	Batch  int            `json:"batch"`
	Stores map[uint64]any `json:"store-id-ranges,omitempty"` // ranges of keys by store
}

type shownUpgrade struct {
	Level      uint32               `json:"level"`
	Known      uint32               `json:"known"`
	Finished   uint32               `json:"finished"`
	Stores     []api.StoreBuild     `json:"stores"`
	Schedulers []api.SchedulerBuild `json:"schedulers"`
	Waiting    []api.WaitingFeature `json:"waiting"`
	Missing    []string             `json:"missing"`
}
