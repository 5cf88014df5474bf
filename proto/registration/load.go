package registration

import "time"

// Load is what the scheduler needs to know about a store to spread the work, and to report a hot key. It is
// never saved.
type Load struct {
	// Cores is the CPU time that the store may use; 0 until it has measured Spare.
	Cores float64 `json:"cores,omitempty"`
	// Spare is the percentage of Cores that neither the store nor other processes use.
	Spare uint64 `json:"spare,omitempty"`
	// Busiest are the at most MaxBusy regions that cost most in the last complete LoadWindow, the most costly
	// first. Window numbers the windows, because several heartbeats may report the same one.
	Busiest []BusyRegion `json:"busiest,omitempty"`
	Window  uint64       `json:"window,omitempty"`
	// Stalls counts how often the process or its disk has hung lately, and SinceStall is the time since the
	// last stall.
	Stalls     int           `json:"stalls,omitempty"`
	SinceStall time.Duration `json:"since_stall,omitempty"`
	// LongWaits is true if transactions have waited long for one key since the previous heartbeat.
	LongWaits bool `json:"long_waits,omitempty"`
	// Throttled are the requests that rate limits have refused since the previous heartbeat.
	Throttled Refusals `json:"throttled,omitzero"`
	// Workers is how busy each kind of worker was in the same time as Spare.
	Workers map[WorkerKind]Utilization `json:"workers,omitempty"`
}

// WorkerKind is a kind of work for which a store has a fixed number of goroutines.
type WorkerKind string

// The kinds of workers.
const (
	Executor    WorkerKind = "executor"
	DiskReaders WorkerKind = "disk readers"
	RaftWorker  WorkerKind = "raft worker"
	LogWriter   WorkerKind = "log writer"
	ApplyWorker WorkerKind = "apply worker"
	Compactions WorkerKind = "compactions"
)

// Utilization is the percentage of the time in which the workers of one kind have worked.
type Utilization struct {
	Busiest uint64 `json:"busiest"`
	Mean    uint64 `json:"mean"`
}

// Refusals is the rate of refused requests in all keyspaces, and the keyspace with most of them.
type Refusals struct {
	PerSecond uint64 `json:"per_second"`
	Keyspace  string `json:"keyspace"`
}

const (
	// LoadWindow is the time over which a store measures its busiest regions.
	LoadWindow = 10 * time.Second
	// MaxBusy limits Load.Busiest.
	MaxBusy = 16
	// Slices is the number of equal parts into which BusyRegion.Quantiles divide a load. It has many divisors.
	Slices = 60
)

// BusyRegion is the load of a region during a whole window, in which its range had this Version.
type BusyRegion struct {
	ID      uint64 `json:"id"`
	Version uint64 `json:"version"`
	Work
	// SplitKey divides the load. It is a user's key. If it is empty, Obstacle may have the reason.
	SplitKey []byte   `json:"split_key,omitempty"`
	Obstacle Obstacle `json:"obstacle,omitempty"`
	// CutsTransactions is true if many transactions use keys on both sides of SplitKey.
	CutsTransactions bool `json:"cuts_transactions,omitempty"`
	// Quantiles are Slices-1 keys like SplitKey, in ascending order. A hot key can appear several times. A store
	// reports them only for its busiest region, if CutsTransactions is true and it has enough samples.
	Quantiles [][]byte `json:"quantiles,omitempty"`
}

// Obstacle is a reason why a region's load cannot be divided.
type Obstacle string

// The obstacles.
const (
	OneKey       Obstacle = "one-key"       // a single key gets too many of the requests
	MovingKeys   Obstacle = "moving-keys"   // the key that divided one window did not divide the next
	MovingWrites Obstacle = "moving-writes" // the writes ascend, and no key has divided the reads for long enough
	WideScans    Obstacle = "wide-scans"    // most scans would read both parts
	UsedTogether Obstacle = "used-together" // the transactions of one part would all need the other part
	SplitsOff    Obstacle = "splits-off"    // the store's configuration forbids the split
)

// Work is what a region has served.
type Work struct {
	// Reads counts gets and scans.
	Reads        uint64 `json:"reads,omitempty"`
	ReadKeys     uint64 `json:"read_keys,omitempty"`
	ReadBytes    uint64 `json:"read_bytes,omitempty"`
	WrittenKeys  uint64 `json:"written_keys,omitempty"`
	WrittenBytes uint64 `json:"written_bytes,omitempty"`
}

// The regions of a store share messages, batches and syncs, so the CPU time of one region cannot be measured.
// These are rough prices in microseconds. Mostly their ratios matter, because they compare regions.
const (
	perRead        = 8
	perReadKey     = 0.5
	perReadByte    = 2.0 / 1024
	perWrittenKey  = 10
	perWrittenByte = 15.0 / 1024
)

// ReadTime estimates the leader's CPU time for the reads, in microseconds.
func (w Work) ReadTime() float64 {
	return perRead*float64(w.Reads) + perReadKey*float64(w.ReadKeys) + perReadByte*float64(w.ReadBytes)
}

// WriteTime estimates each replica's CPU time for the writes, in microseconds.
func (w Work) WriteTime() float64 {
	return perWrittenKey*float64(w.WrittenKeys) + perWrittenByte*float64(w.WrittenBytes)
}

// LeaderWrites is how many times a write counts for the leader, which also executes and sends it.
const LeaderWrites = 3

// LeaderTime estimates the leader's whole CPU time, in microseconds.
func (w Work) LeaderTime() float64 { return w.ReadTime() + LeaderWrites*w.WriteTime() }

// Condition describes how a store serves its requests.
type Condition struct {
	// Stuck is true while the store's own probe hangs on the path of requests.
	Stuck bool `json:"stuck,omitempty"`
	// Fence is the latest Fence.Epoch after which no earlier write can take effect in the store.
	Fence uint64 `json:"fence,omitempty"`
	// Load is zero until the store serves.
	Load Load `json:"load,omitzero"`
}
