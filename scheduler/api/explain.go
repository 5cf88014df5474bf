package api

import (
	"slices"
	"time"
)

// Level is the importance of a finding.
type Level string

// The levels, the most important first.
const (
	// Unavailable: requests fail. Risk: all requests work, with fewer replicas than required. Waits: a necessary
	// change is delayed. Note: additional information.
	Unavailable Level = "unavailable"
	Risk        Level = "risk"
	Waits       Level = "waits"
	Note        Level = "note"
	// Well means that there is no finding.
	Well Level = "well"
)

// Rank orders levels, the most important first.
func (l Level) Rank() int { return slices.Index([]Level{Unavailable, Risk, Waits, Note, Well}, l) }

// Finding is one statement of an explanation.
type Finding struct {
	Level Level  `json:"level"`
	Text  string `json:"text"` // a sentence without its full stop
	// Since is the beginning, and Until the expected end of the situation; zero if unknown. Both are times of
	// the scheduler's clock.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// Do is the advice for the administrator; empty if nothing is necessary.
	Do string `json:"do,omitempty"`
	// Missing are the stores that the finding reports as silent, or as unreachable for the other stores.
	Missing []uint64 `json:"missing_stores,omitempty"`
}

// RegionExplanation explains the state of one region.
type RegionExplanation struct {
	// Leader is the store of the leader in the latest report; 0 if this scheduler has not received one.
	Leader   uint64            `json:"leader_store"`
	Peers    []PeerExplanation `json:"peers"`
	Findings []Finding         `json:"findings"`
	// Places are the stores without a replica, if one is missing.
	Places []Place `json:"places,omitempty"`
}

// PeerExplanation describes one peer and its store.
type PeerExplanation struct {
	ID    uint64 `json:"id"`
	Store uint64 `json:"store"`
	Role  string `json:"role"`
	// State is the store's state. Heard is the time of its last report, zero if it has not reported to this
	// scheduler.
	State   string    `json:"state"`
	Address string    `json:"address"`
	Heard   time.Time `json:"heard,omitzero"`
	// Down is the time for which the region's leader has not heard from the peer. Pending is true if the peer
	// has not caught up.
	Down    time.Duration `json:"down,omitempty"`
	Pending bool          `json:"pending,omitempty"`
}

// Place is a possible store for a replica.
type Place struct {
	Store uint64 `json:"store"`
	// Why is the reason why the store cannot have it; empty if it can.
	Why string `json:"why,omitempty"`
}

// BalanceExplanation explains the balance between stores, and the changes in progress.
type BalanceExplanation struct {
	// LeadersEven and RegionsEven are true if the differences between stores are within the tolerance.
	LeadersEven bool            `json:"leaders_even"`
	RegionsEven bool            `json:"regions_even"`
	Stores      []StoreStanding `json:"stores"`
	// LoadUneven is true if a store with hot regions has much more load than the mean.
	LoadUneven bool `json:"load_uneven"`
	// InFlight has the numbers of operators by kind.
	InFlight []KindCount `json:"in_flight,omitempty"`
	// Drains are the stores that are being drained.
	Drains   []Drain   `json:"drains,omitempty"`
	Findings []Finding `json:"findings"`
}

// StoreStanding compares a store with the others.
type StoreStanding struct {
	Store       uint64  `json:"store"`
	State       string  `json:"state"`
	Leaders     int     `json:"leaders"`
	Regions     int     `json:"regions"`
	LeaderScore float64 `json:"leader_score"`
	RegionScore float64 `json:"region_score"`
	// Used is the used part of the disk, from 0 to 1.
	Used float64 `json:"used"`
	// Load is the estimated CPU time of the store's requests for each core, as a multiple of the mean. CPU is
	// the measured share of its cores that the store uses, from 0 to 1.
	Load float64 `json:"load"`
	CPU  float64 `json:"cpu"`
	// ShortOfCPU is true if the store and other processes leave little of its cores unused.
	ShortOfCPU bool `json:"short_of_cpu,omitempty"`
	// NoLeader and NoRegion are the reasons why the store gets no more leaders or regions; empty if it can get
	// them.
	NoLeader string `json:"no_leader,omitempty"`
	NoRegion string `json:"no_region,omitempty"`
}

// KindCount is the number of operators of a kind, and its limit.
type KindCount struct {
	Kind  string `json:"kind"`
	Count int    `json:"count"`
	Limit int    `json:"limit,omitempty"`
}

// Drain describes a store that is being drained.
type Drain struct {
	Store   uint64 `json:"store"`
	Regions int    `json:"regions"`
	Leaders int    `json:"leaders"`
	// Stays is the reason why a region cannot leave the store; empty if nothing prevents it. Do is the advice.
	Stays string `json:"stays,omitempty"`
	Do    string `json:"do,omitempty"`
}
