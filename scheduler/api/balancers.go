package api

import "time"

// The names of the balancers, as in PD's tools.
const (
	BalanceLeader = "balance-leader-scheduler"
	BalanceRegion = "balance-region-scheduler"
	HotRegion     = "balance-hot-region-scheduler"
	EvictLeader   = "evict-leader-scheduler"
	GrantLeader   = "grant-leader-scheduler"
	EvictSlow     = "evict-slow-store-scheduler"
	ShuffleLeader = "shuffle-leader-scheduler"
	ShuffleRegion = "shuffle-region-scheduler"
)

// GatherLeader is a balancer that PD does not have.
const GatherLeader = "gather-leader-scheduler"

// DefaultBalancers returns the balancers that run by default.
func DefaultBalancers() []string {
	return []string{BalanceLeader, BalanceRegion, HotRegion, EvictSlow}
}

// Balancers returns the names of all balancers.
func Balancers() []string {
	return []string{
		BalanceLeader, BalanceRegion, HotRegion, EvictLeader, GrantLeader, EvictSlow, ShuffleLeader,
		ShuffleRegion, GatherLeader,
	}
}

// BalancerRequest adds or changes a balancer. The stores for which the balancer works are in Store, Stores,
// or both.
type BalancerRequest struct {
	Name   string   `json:"name,omitempty"`
	Store  uint64   `json:"store_id,omitempty"`
	Stores []uint64 `json:"store_ids,omitempty"`
	// Batch is the maximum number of operators that it creates in one round.
	Batch *int `json:"batch,omitempty"`
}

// PauseRequest pauses a balancer for some seconds; 0 ends the pause.
type PauseRequest struct {
	Delay *int64 `json:"delay"`
}

// PausedBalancer is a balancer that is paused.
type PausedBalancer struct {
	Name string    `json:"name"`
	End  time.Time `json:"resume_at"`
}

// Diagnosis is what a balancer did in its last round, or why it did nothing.
type Diagnosis struct {
	Name      string    `json:"name"`
	Status    string    `json:"status"`
	Summary   string    `json:"summary"`
	Timestamp time.Time `json:"timestamp"`
}

// BalancerConfig is the configuration of one balancer.
type BalancerConfig struct {
	// Batch is the maximum number of operators that it creates in one round.
	Batch  int        `json:"batch"`
	Ranges []KeyRange `json:"ranges,omitempty"`
	// Stores are the stores for which it works, each with ranges of keys.
	Stores map[uint64][]KeyRange `json:"store-id-ranges,omitempty"`
}

// KeyRange is a range of keys; empty bounds mean all keys.
type KeyRange struct {
	Start string `json:"start-key"`
	End   string `json:"end-key"`
}
