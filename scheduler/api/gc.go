package api

import (
	"fmt"
	"strings"
	"time"
)

// GCRequest starts gc now, or sets the life time of old versions.
type GCRequest struct {
	// Keep is how far back in time data stays readable, such as "10m".
	Keep string `json:"keep"`
}

// DefaultLifeTime as GCRequest.Keep returns to the life time in the configuration file of the leader.
const DefaultLifeTime = "default"

// GCRun describes the scheduler's current or latest run of gc, and the safe points.
type GCRun struct {
	Step GCStep `json:"step"`
	// Target is the requested value of the safe points, and Point the value that barriers allow.
	Target uint64 `json:"target,omitempty"`
	Point  uint64 `json:"point,omitempty"`
	// HeldBy describes the barrier that limits Point, if any.
	HeldBy string `json:"held_by,omitempty"`
	// Ended is the number of transactions whose remaining locks were removed.
	Ended int `json:"ended_transactions,omitempty"`
	// Error is the reason why the run has failed, or why it waits.
	Error string `json:"error,omitempty"`
	// LastFailure is the error of the last finished run, if it failed. It stays during the next run.
	LastFailure string `json:"last_failure,omitempty"`
	// Txn is the txn safe point, Heard the one below which every store rejects reads, and GC the one below which
	// old versions may be deleted.
	Txn   uint64 `json:"txn_safe_point"`
	Heard uint64 `json:"stores_safe_point"`
	GC    uint64 `json:"gc_safe_point"`
	// LifeTime is how far back in time the scheduler's own runs keep data readable, such as "10m0s". A scheduler
	// of release 0.7.0 omits it.
	LifeTime string `json:"life_time,omitempty"`
	// Collector is the client that runs gc in place of the scheduler, if there is one.
	Collector *Collector `json:"collector,omitempty"`
	// Now is the time of the scheduler's clock, by which barriers expire. Timestamp is the latest timestamp,
	// from which the age of others is measured.
	Now       time.Time `json:"now,omitzero"`
	Timestamp uint64    `json:"timestamp,omitempty"`
}

// GCWorker is the service name of the garbage collector itself. Its barrier never expires, and is 0 at first.
const GCWorker = "gc_worker"

// BackupBarrier begins the name of a backup's barrier. While the backup runs, the barrier lasts for BackupFor
// after each renewal.
const (
	BackupBarrier = "shoal-backup-"
	BackupFor     = time.Hour
)

// BackupLogBarrier begins the name of the barrier of `shoal ctl backup --log`, which is at the end of the
// changes that the command has kept.
const BackupLogBarrier = "watch-backup-"

// Barrier is a service's hold on old versions: until ExpiredAt, in unix seconds, a service needs to read at
// SafePoint and later.
type Barrier struct {
	ServiceID string `json:"service_id"`
	ExpiredAt int64  `json:"expired_at"`
	SafePoint uint64 `json:"safe_point"`
}

// RestoreBarrier begins the name of the barrier by which the cluster remembers a restore until its end. The
// barrier lasts for RestoreFor after each renewal, and so long an interrupted restore can continue.
const (
	RestoreBarrier = "shoal-restore-"
	RestoreFor     = 7 * 24 * time.Hour
)

// TiDBTransactions is the prefix of the keys in etcd in which TiDB's servers record when their oldest running
// transaction began. It is outside of the cluster's root. A key disappears soon after its server.
const TiDBTransactions = "/tidb/server/minstartts/"

// String returns the barrier's description for messages.
func (b *Barrier) String() string {
	if server, ok := strings.CutPrefix(b.ServiceID, TiDBTransactions); ok {
		return fmt.Sprintf("the oldest transaction of the TiDB server %q, which began at %d", server, b.SafePoint)
	}
	return fmt.Sprintf("barrier %q at %d", b.ServiceID, b.SafePoint)
}

// GCStep is a step of a run.
type GCStep string

// The steps of a run.
const (
	NotCollected GCStep = ""
	TellStores   GCStep = "telling stores"
	ResolveLocks GCStep = "resolving locks"
	Collected    GCStep = "done"
	CollectFails GCStep = "failed"
)

// Collector is a client that runs gc. Only the client knows how far back its users read, and it may pause for
// days on purpose. So the scheduler begins no run by itself until an administrator hands gc back to it.
type Collector struct {
	// Client is the address from which the latest call came; empty if an earlier release recorded the call.
	Client string `json:"client,omitempty"`
	// Called is the time of the latest call, as a timestamp.
	Called uint64 `json:"called"`
}
