package registration

import (
	"time"

	"github.com/shoal-kv/shoal/proto/usage"
)

// Activity is what a store has done since its start, for the scheduler's history. The counts are totals, so
// a lost heartbeat loses none of them. The scheduler never saves an Activity in etcd.
type Activity struct {
	// Uptime is the time for which the store has counted, on its monotonic clock.
	Uptime time.Duration `json:"uptime"`
	// Reads and Writes count requests by their latency, from RequestBound on, except those that were Retried at
	// once. Syncs counts the writes of the raft log, from SyncBound on.
	Reads  Histogram `json:"reads"`
	Writes Histogram `json:"writes"`
	Syncs  Histogram `json:"syncs"`
	// Failed counts the requests whose error reaches the user, and Retried those that the client repeats: the
	// store was busy, or does not lead the region. Conflicts counts write conflicts and deadlocks.
	Failed    uint64 `json:"failed,omitempty"`
	Retried   uint64 `json:"retried,omitempty"`
	Conflicts uint64 `json:"conflicts,omitempty"`
	// CPU is the processor time of the store's process, and Memory its present resident size in bytes.
	CPU    time.Duration `json:"cpu,omitempty"`
	Memory uint64        `json:"memory,omitempty"`
	// Disk is the same for stores that compete for the free space of one file system; otherwise it may be 0.
	Disk uint64 `json:"disk,omitempty"`
	// Clients are the at most MaxClients busiest clients since the previous heartbeat.
	Clients []ClientRate `json:"clients,omitempty"`
	// Prefixes are the busiest prefixes of keys in the same time.
	Prefixes []PrefixRate `json:"prefixes,omitempty"`
	// Slow are the slowest requests since the previous heartbeat, and earlier ones up to MaxSlow.
	Slow []SlowRequest `json:"slow,omitempty"`
	// Contended are the keys at which transactions have lost the most time since the previous heartbeat.
	Contended []ContendedKey `json:"contended,omitempty"`
	Traffic   *Traffic       `json:"traffic,omitempty"`
}

// Traffic is what a store's regions have served since the previous heartbeat.
type Traffic struct {
	// Busiest are the at most MaxRegions regions with the most traffic.
	Busiest []RegionRate `json:"busiest,omitempty"`
	// Others is the number of bytes per second that no other region exceeds.
	Others uint64 `json:"others,omitempty"`
}

// RegionRate is a region's traffic in bytes per second.
type RegionRate struct {
	ID    uint64 `json:"id"`
	Read  uint64 `json:"read,omitempty"`
	Write uint64 `json:"write,omitempty"`
}

// The limits of the lists in an Activity.
const (
	MaxClients = 10
	MaxSlow    = 8
	MaxRegions = 96
)

// Histogram counts durations in the buckets of the store's metrics. Each bucket's upper bound is twice the
// previous one, and the last bucket has none.
type Histogram [Buckets]uint64

// Buckets is the size of a Histogram.
const Buckets = 21

// The upper bounds of the first buckets.
const (
	RequestBound = 50 * time.Microsecond
	SyncBound    = 10 * time.Microsecond
)

// ClientRate is a client's usage per second.
type ClientRate struct {
	usage.Client
	Rates
}

// Rates is usage per second.
type Rates struct {
	Reads        float64 `json:"reads"`
	Writes       float64 `json:"writes"`
	ReadBytes    float64 `json:"read_bytes"`
	WrittenBytes float64 `json:"written_bytes"`
	// Processors is the estimate of usage.Amount.Load.
	Processors float64 `json:"processors"`
}

// RatesOf returns the rates of an amount that was used in some seconds.
func RatesOf(a usage.Amount, seconds float64) Rates {
	return Rates{
		Reads: float64(a.Reads) / seconds, Writes: float64(a.Writes) / seconds,
		ReadBytes: float64(a.ReadBytes) / seconds, WrittenBytes: float64(a.WrittenBytes) / seconds,
		Processors: a.Load().Seconds() / seconds,
	}
}

// Add adds other rates.
func (r *Rates) Add(o Rates) {
	r.Reads += o.Reads
	r.Writes += o.Writes
	r.ReadBytes += o.ReadBytes
	r.WrittenBytes += o.WrittenBytes
	r.Processors += o.Processors
}

// SlowRequest is a request that took at least the store's slow-log-threshold. It has no key.
type SlowRequest struct {
	usage.Client
	// Ended is the store's Uptime at the answer.
	Ended  time.Duration `json:"ended"`
	Took   time.Duration `json:"took"`
	Method string        `json:"method"`
	Region uint64        `json:"region"`
	// Cause names the part that took more than half of the time, such as "syncing"; empty if none did.
	Cause string `json:"cause,omitempty"`
}
