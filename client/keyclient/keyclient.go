// Package keyclient (internal) is the protocol of Shoal's own client: it routes requests to regions, reads
// snapshots, resolves locks, and commits serializable transactions. docs/internals/client.md has the design.
//
// Clients lose data in this layer, at lost answers and at locks of dead clients. So it is deterministic, and
// the simulator runs the same code as production. It is sequential code that waits only inside its Env, which
// package kvclient implements with gRPC, and the simulator with events.
//
//	regions.go    the routes to regions, which region_cache.go keeps
//	operation.go  retries after errors of regions and stores
//	origin.go     what requests tell the stores about their caller
//	inquiry.go    the questions to other replicas while a store is silent
//	read.go       gets of a snapshot
//	scan.go       its scans
//	prefetch.go   the pages that a long scan requests in advance
//	present.go    gets and scans without a timestamp
//	steps.go      the number of rows that a read requests at a time
//	resolve.go    the locks of other transactions
//	txn.go        a transaction's reads and buffered writes
//	commit.go     the choice of a commit, the commit in one region, and lost answers
//	two_phases.go the commit across regions
//	heartbeat.go  the TTL of its locks
//	parallel.go   the commit across regions that its prewrites decide
//	queue.go      the queues for a user's lock and for a hot key
//	raw.go        raw keys
//	raw_batch.go  writes of many raw keys
//	admin.go      locks and records, for backups and administrators
//
// Exported functions take and return users' keys. All others have the prefix of their keyspace.
package keyclient

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// Env is a client's way to a cluster, to time and to randomness. Each method returns soon after ctx has
// ended.
type Env interface {
	// Timestamp returns a timestamp that the scheduler issues after the call began, and to nobody else. On a
	// standby it returns the end of the last round, with which the stores accept no commit.
	Timestamp(ctx context.Context) (uint64, error)
	// Locate makes one attempt to look up the region of a stored key. The leader may be nil.
	Locate(ctx context.Context, stored []byte) (r *metapb.Region, leader *metapb.Peer, err error)
	// LocateRange makes one attempt to look up the first regions of a range of stored keys. It may omit any.
	LocateRange(ctx context.Context, stored keyrange.Range, limit int) []Located
	// Exchange sends each call once, and waits for the answers or their timeouts. While a store is silent, it
	// may send the Inquiries of a call, and give the call up if FollowLeader is true for one of them.
	Exchange(ctx context.Context, calls []Call)
	// Pause waits for a random time from half of d to d. It reports whether ctx is still alive.
	Pause(ctx context.Context, d time.Duration) bool
	// Now reads a monotonic clock.
	Now() time.Duration
	// Outlast returns a context that ends a short time after ctx, in which a commit can learn its outcome.
	Outlast(ctx context.Context) (context.Context, context.CancelFunc)
	// Background runs work for which no caller waits, with a context of its own that has a timeout.
	Background(ctx context.Context, work func(context.Context))
	// Beside runs work beside its caller, who must call end. That waits for the work, and cancels it first
	// unless its result is wanted.
	Beside(ctx context.Context, work func(context.Context)) (end func(wanted bool))
	// Every runs work beside its caller, with a pause of d before each run, until stop or the end of ctx.
	Every(ctx context.Context, d time.Duration, work func(context.Context)) (stop func())
}

// Located is a region with its leader, which may be nil.
type Located struct {
	Region *metapb.Region
	Leader *metapb.Peer
}

// Request is a request of package kvrpcpb.
type Request interface {
	GetContext() *kvrpcpb.Context
	Size() int
	MarshalToSizedBuffer(buf []byte) (int, error)
}

// Response is a response of package kvrpcpb, or an atomicpb.Page.
type Response interface{ GetRegionError() *errorpb.Error }

// Call is a request to the store that its Context names. Env.Exchange sets the other fields.
type Call struct {
	Request Request
	// Response is nil if there is none. Code is the store's code for an error in it.
	Response Response
	Code     errcode.Code
	// Err is the reason why there is no response. Unsent is set if the store cannot have received the request.
	Err    error
	Unsent bool

	// client and route are those of the call's inquiries. Without them, it has none.
	client *Client
	route  *route
}

// Config selects the keys of a client.
type Config struct {
	// Cluster is the ID that stores must have, or 0.
	Cluster uint64
	// Version is the API version, and Keyspace the ID of a keyspace of version 2.
	Version  keyspace.Layout
	Keyspace uint32
	Raw      bool
	// family is the column family of raw keys; empty means the default one.
	family string
	// Leases has the bindings of the keys that expire (computed.go). If it is nil, the client marks no value as
	// permanent, and its additions keep no expiry.
	Leases lease.Store
}

// Client is safe for concurrent use if its Env is.
type Client struct {
	env    Env
	config Config
	// all has the client's keys. Its Start is their prefix.
	all     keyrange.Range
	regions regionCache
	// nextReplica chooses the replicas of stale reads.
	nextReplica atomic.Uint32
	// slow is nil until a first prewrite has been slow (heartbeat.go).
	slow atomic.Pointer[slowPrewrite]
}

// New returns a client. It sends no request.
func New(env Env, config Config) *Client {
	c := &Client{env: env, config: config}
	if config.Version == keyspace.V2 {
		mode := keyspace.Txn
		if config.Raw {
			mode = keyspace.Raw
		}
		c.all = keyrange.Prefix(keyspace.Prefix(mode, config.Keyspace))
	}
	return c
}

// Timestamp returns a new timestamp.
func (c *Client) Timestamp(ctx context.Context) (uint64, error) {
	return c.env.Timestamp(ctx)
}

// Bounds returns the range of the client's keys, with their prefix.
func (c *Client) Bounds() keyrange.Range { return c.all }

// InOneRegion reports whether two keys are known to be in one region.
func (c *Client) InOneRegion(ctx context.Context, first, last []byte) bool {
	if bytes.Equal(first, last) {
		return true
	}
	r, err := c.locate(ctx, c.full(first))
	return err == nil && r.Contains(c.full(last))
}

// full returns a user's key with its prefix. The result may be the argument.
func (c *Client) full(user []byte) []byte {
	if len(c.all.Start) == 0 {
		return user
	}
	return slices.Concat(c.all.Start, user)
}

// fullRange is full for a range, which then ends with the keyspace at the latest.
func (c *Client) fullRange(user keyrange.Range) keyrange.Range {
	if len(user.End) == 0 {
		return keyrange.Range{Start: c.full(user.Start), End: c.all.End}
	}
	return keyrange.Range{Start: c.full(user.Start), End: c.full(user.End)}
}

// user is the inverse of full.
func (c *Client) user(full []byte) []byte { return full[min(len(full), len(c.all.Start)):] }
