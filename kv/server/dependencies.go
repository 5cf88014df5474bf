package server

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/readers"
	"github.com/shoal-kv/shoal/kv/server/cdc"
	"github.com/shoal-kv/shoal/kv/server/closedts"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/gc"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Dependencies are the settings of a server, and the parts of the store that it calls. The zero value suits a
// storage without raft and without a scheduler.
type Dependencies struct {
	// ClusterID makes the server reject requests whose Context names another cluster. With 0 it does not check.
	ClusterID uint64
	StoreID   uint64
	Limits    Limits
	// Cores is the number of cores that the store may use.
	Cores int
	Disk  Disk
	// TTL enables TTL mode: raw values are stored with an expiry. The existing data must have been written in
	// this mode.
	TTL bool
	// Wall is the clock that is compared with the expiry of raw values. The default is the system's.
	Wall func() time.Time
	// BackupWall replaces Wall for backups. It may lag, but must never be ahead, because a backup omits the
	// values that have expired. The default is Wall.
	BackupWall func() time.Time
	// OnExpired receives the ranges in which expired values slow scans down. It must not block.
	OnExpired func(*metapb.Region, engine.CF, engine.Range)

	// Registry exports the server's metrics. Without it they are only counted.
	Registry prometheus.Registerer
	// Logger receives the requests that take at least the threshold of SetSlow, and LogTime returns the time
	// that the store has spent on writes to its raft log so far.
	Logger  *zap.Logger
	LogTime func() time.Duration

	// Access determines what the sender of a request may do.
	Access Access
	// Overloaded reports whether the store lacks memory. It is called for nearly every request.
	Overloaded func() bool
	// Serves returns an error for a kind of data that the cluster does not hold. It also returns the cluster's
	// kind, which is empty as long as it is not final: then the server calls Serves again for the next request.
	// Before a write, Serves may wait for the scheduler. Without it the server serves any kind.
	Serves func(ctx context.Context, kind registration.Data, write bool) (held registration.Data, err error)
	// Restrictions has the keyspaces that are disabled, deleted or limited.
	Restrictions *commands.Restrictions
	// KeyspaceName returns the name of a keyspace for the log; empty if it is unknown.
	KeyspaceName func(id uint32) string
	// Reserved reports whether clients of API version 1 may not write keys that belong to keyspaces. It is
	// called for each request of a transaction.
	Reserved func() bool

	// Timestamp gets a new timestamp from the scheduler. Without it, every transaction commits in two phases,
	// and all timestamps are accepted.
	Timestamp func(context.Context) (uint64, error)
	// Timestamps gets count consecutive timestamps, and returns the last. Without it, commits that wait for one
	// key share no raft entry.
	Timestamps func(ctx context.Context, count int) (last uint64, err error)
	// MustVerify reports whether the store must ask the scheduler whether it has issued a client's timestamp.
	MustVerify func(ts uint64) bool
	// SafePoint returns the txn safe point, below which no transaction may read or lock. NewSafePoint reports
	// whether there may be clients that do not know it yet.
	SafePoint    func() uint64
	NewSafePoint func() bool

	// Leader returns a region's leader, or nil if it is unknown, and Connect connects to a store. Without them,
	// followers do not serve transactions' reads.
	Leader  func(regionID uint64) *metapb.Peer
	Connect func(ctx context.Context, storeID uint64) (*grpc.ClientConn, error)
	// Detector returns the address of the store that detects deadlocks for the cluster, or "" if this is that
	// store, and Dial connects to it. Without them, the server finds only deadlocks among its own requests.
	Detector func(context.Context) (address string, err error)
	Dial     func(address string) (*grpc.ClientConn, error)
	// Sweep sends the requests of a sweep to the leaders of their regions. Without it, a client needs the
	// right write to resolve locks (reader.go).
	Sweep func(context.Context, *gc.Sweep) error

	// The methods that need one of the following return Unimplemented without it.

	// Raft handles the streams between stores.
	Raft     RaftService
	Splitter Splitter
	// Loader ingests tables.
	Loader storage.Loader
	// DestroyRange deletes all data of transactions in a range of encoded keys from this store.
	DestroyRange func(context.Context, engine.Range) error
	// Closed makes the server compute closed timestamps, and serve stale reads.
	Closed *closedts.Options
	// Feeds are the store's change feeds, which need FeedSource and Closed. NewServer starts them.
	Feeds      *cdc.Feeds
	FeedSource cdc.Source
}

func (d Dependencies) withDefaults() Dependencies {
	d.Limits = d.Limits.withDefaults()
	if d.Disk.Readers == nil {
		d.Disk.Readers = new(readers.Pool)
	}
	if d.Wall == nil {
		d.Wall = time.Now
	}
	if d.BackupWall == nil {
		d.BackupWall = d.Wall
	}
	if d.LogTime == nil {
		d.LogTime = func() time.Duration { return 0 }
	}
	if d.KeyspaceName == nil {
		d.KeyspaceName = func(uint32) string { return "" }
	}
	if d.Reserved == nil {
		d.Reserved = func() bool { return false }
	}
	return d
}
