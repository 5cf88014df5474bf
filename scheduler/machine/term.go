// Package machine (internal) makes the decisions of a leading scheduler. A Term processes the heartbeats of
// stores and the requests of clients. It returns the answers, the orders for stores, and the data that must
// be durable first.
//
// A Term is the state of one leader during its term. A Loader builds it from durable data, and all of it is
// dropped with the leadership: the next leader loads the data again, and learns the rest from the stores'
// heartbeats.
//
// Data that must be durable before it takes effect is returned as a Save. The caller writes it on the
// condition that it still leads, calls Done, and only then answers. An allocation (ids, timestamps) that
// returns a Save has allocated nothing, and must be repeated afterwards. A change (a store, the cluster, a
// safe point) takes effect once its Save is Done. Saves must be serialized. Two concurrent ones could arrive
// in either order, and the later one could lower a bound that the other has raised. A Sequencer determines
// this order.
//
// Heartbeats never wait for a Save: the ids that they need are reserved in advance (RenewIDs), and the region
// metas that they contain are saved later (PendingRegions).
//
// The package has no clock, lock, I/O or goroutine. It uses scheduler/cluster for the view of the cluster,
// scheduler/schedule for changes of the cluster, and scheduler/oracle for ids and timestamps. The caller
// (scheduler/server, or the simulator) calls one method at a time. Timestamps is a separate machine, so that
// requests for timestamps never wait for a long scan.
package machine

import (
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/oracle"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

// Errors that several methods return.
var (
	// ErrNotLeader means that the term has ended, and the request has no result.
	ErrNotLeader = errors.NewNoStackError(errtext.NotLeader)
	// ErrTooMany means that the count is zero, or above the limit of one request.
	ErrTooMany             = errors.NewNoStackError("the count is out of bounds")
	ErrNotBootstrapped     = errors.NewNoStackError("cluster is not bootstrapped")
	ErrAlreadyBootstrapped = errors.NewNoStackError("cluster is already bootstrapped")
)

// idWindow is the number of ids that each saved bound reserves.
const idWindow = 1000

// Now is the time of a request.
type Now struct {
	// Now is from the monotonic clock. LeaseEnd is the time on this clock at which the leader's lease lapses
	// unless it is renewed.
	Now, LeaseEnd time.Time
	// Wall is the wall time.
	Wall time.Time
	// Timestamp is the latest allocated timestamp. After the clock was set back, timestamps are ahead of the
	// wall time for a long time. So the age of a timestamp is its distance from this one.
	Timestamp uint64
}

// WallTime converts a time of the monotonic clock into a wall time. Zero stays zero.
func (n Now) WallTime(instant time.Time) time.Time {
	if instant.IsZero() {
		return instant
	}
	return n.Wall.Add(instant.Sub(n.Now)).UTC()
}

// Config has the parts of a term's configuration that are not in durable data.
type Config struct {
	ClusterID uint64
	// Name is the leader's name, for events.
	Name string
	// Schedule is the scheduling configuration while nothing was set (see inheritedKey); zero means the default.
	// If Replicas is not 0, it replaces the number of replicas in it.
	Schedule schedule.Config
	Replicas int
	// Forced is true if the durable data is from a scheduler that was recovered alone after its group was lost:
	// it may lack the latest bounds of ids and timestamps.
	Forced bool
	// SnapshotPatience is how long a region waits for a new peer's data before the scheduler tries another
	// store, in addition to the time for the region's size; 0 means the default.
	SnapshotPatience time.Duration
	// Seed determines random choices.
	Seed uint64
	// GC configures gc.
	GC GCConfig
	// TimestampWindow is how far ahead the bound of timestamps is saved.
	TimestampWindow time.Duration
}

// Term is the whole state of a leader.
type Term struct {
	Timestamps *Timestamps
	// Cluster is read-only for callers; only the term changes it.
	Cluster *cluster.Cluster
	// Schedule decides about changes of the cluster. Changes that must be durable go through the term:
	// SetConfig, SetRules, SetBalancer, TuneStore.
	Schedule  *schedule.Coordinator
	settings  settings
	clusterID uint64
	ids       *oracle.IDs
	safe      safePoints
	// gcConfig configures gc, and gcRun is the current run; see gc_run.go.
	gcConfig GCConfig
	lifeTime time.Duration // 0 unless an administrator has set it
	gcRun    GCRun
	jumps    jumps
	// collector is the client that runs gc in place of the scheduler, or nil; see collector.go.
	collector *api.Collector
	behind    behind
	// finished is the level up to which the upgrade is finished: see upgrade.go.
	finished uint32
	// data is the kind of data that the cluster holds, empty before its first use: see data.go.
	data registration.Data
	// spaces are the keyspaces: see keyspaces.go.
	spaces keyspaces
	// backups are the destinations of backups: see backups.go.
	backups backups
	origin  api.Origin
	// fence is the cluster's fence: see fence.go.
	fence fence
	// leases has the marks of the keyspaces with leases: see leases.go.
	leases leases
	// consumers are the named watches: see consumers.go.
	consumers consumers
	// access are the grants: see access.go.
	access access.Table
	// tokens are those of the HTTP gateways: see tokens.go.
	tokens []api.Token
	// emptying is not zero while the cluster gives up its kind of data: see data_change.go.
	emptying dataChange
	// reserving is not zero while a cluster with transactions changes to one with keyspaces: see reserve.go.
	reserving dataChange
	// resolved has the resolved timestamps that stores have reported in this term: below them, their data no
	// longer changes.
	resolved map[uint64]uint64
	events   events
	drains   drains
	// refused are the stores of other clusters that have asked this leader: see seekers.go.
	refused []RefusedStore
	// now is the time of the current call.
	now Now
}

// Bootstrapped reports whether the cluster has its first store and region.
func (t *Term) Bootstrapped() bool { return t.Cluster.Meta() != nil }
