package sim

import (
	"time"

	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// Config configures a run.
type Config struct {
	Seed            uint64
	Stores, Clients int
	// Schedulers is the number of schedulers.
	Schedulers int
	// Duration is the length of the phase with faults, in virtual time.
	Duration time.Duration
	Tick     time.Duration
	// Think is the mean delay between a client's operations.
	Think time.Duration
	// Machine configures the stores. StoreID and Seed are set separately for each store.
	Machine machine.Config
	Limits  raftstore.Limits
	// Varied gives some stores other ticks, election timeouts and leases, which change again at each start.
	Varied bool
	// Replicas is the number of replicas of each region.
	Replicas int
	// ReplicaReads is the share of reads that any replica may answer.
	ReplicaReads float64
	// LostAfter is the time after which a silent store's peers are replaced (max-store-down-time). MergeAfter is
	// the time before small regions are merged (split-merge-interval). 0 means the scheduler's default.
	LostAfter, MergeAfter time.Duration
	// SnapshotPatience is how long schedulers wait for a new peer's data before they try another store. 0 means
	// their default.
	SnapshotPatience time.Duration
	// Txn makes the clients use transactions instead of raw keys.
	Txn bool
	// Keyspaces makes the clients use two keyspaces. With Txn, some of them use raw keys or API version 1.
	Keyspaces bool
	// Grants limits each client of a keyspace to its own. Tenant adds a keyspace that has limits, and is deleted
	// and created again. Both need Keyspaces.
	Grants, Tenant bool
	// ChangesKind replaces the clients with some that make the cluster change its kind of data.
	ChangesKind bool
	// HotKeys makes most transactions wait for the lock of one counter, with fair locking.
	HotKeys bool
	// Careless makes most transactions careless (txn_careless.go), and lets them all use the same few keys.
	Careless bool
	// Crowded makes most clients change single keys, with the own client (setCrowded).
	Crowded bool
	// OwnClient is the share of the transactions that use Shoal's own client (own_client.go).
	OwnClient float64
	// Watched adds a client that follows all changes of transactions.
	Watched bool
	// VersionLife is how long old versions of transactions' keys are kept. 0 means no limit.
	VersionLife time.Duration
	// TxnCache is a store's memory for locks and newest versions, and LocksInMemory that for pessimistic locks
	// that do not go through raft, in bytes.
	TxnCache, LocksInMemory int
	// Gather is the time for which a store gathers requests into one message of a client. 0 means that each
	// request is a message.
	Gather time.Duration
	// TTL makes the stores keep an expiry with each raw value. In runs from a seed, no value expires.
	TTL bool
	// EngineLog makes the stores keep their raft log in an engine, like stores in memory or with badger.
	// Otherwise they move it to segments as soon as the cluster may have them.
	EngineLog bool
	// Padding is the number of additional bytes in each value.
	Padding int
	// Faults is the strength of each nemesis. 1 is its usual frequency. A nemesis that is not in the map does
	// nothing.
	Faults map[string]float64
	// Weather is the behaviour of the network while there are faults.
	Weather world.Weather
	// RaftWorkers is the greatest number of raft workers and of apply workers of a store; 0 means 1.
	RaftWorkers int
}

// Default returns a cluster without faults. Its limits are small, so that regions, logs and snapshots change
// often.
func Default(seed uint64) Config {
	return Config{
		Seed: seed, Stores: 5, Clients: 8, Duration: 60 * time.Second, Tick: 100 * time.Millisecond, Replicas: 3,
		Schedulers: 3, Think: 70 * time.Millisecond, Weather: world.Fair, TxnCache: 1 << 20,
		Machine: machine.Config{
			ElectionTicks: 10, HeartbeatTicks: 2, LeaseDuration: machine.Instant(700 * time.Millisecond), PreVote: true,
			StallTicks: 10, Bundles: true,
			ApplyDelay: machine.Instant(150 * time.Millisecond),
			Settings: machine.Settings{
				WriteWait: machine.Instant(time.Second),
				LogGC:     machine.LogGC{Ticks: 10, Threshold: 10, Count: 50}, RegionHeartbeatTicks: 20,
			},
			Raft: machine.RaftLimits{
				MaxSizePerMsg: 1 << 16, MaxCommittedPerReady: 1 << 16, MaxUncommitted: 1 << 20, MaxInflightBytes: 1 << 20,
				MaxInflightMsgs: 64,
				MaxCached:       1 << 10, MaxEntry: 1 << 20, MaxBatch: 1 << 16,
			},
		},
		Limits: raftstore.Limits{MailboxMessages: 4096, ProposalBytes: 1 << 20, Reads: 1024, LogQueueBytes: 1 << 20},
	}
}
