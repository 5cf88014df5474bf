// Package kvclient (internal) reads and writes keys for the HTTP gateway, the sweeper of leases, `shoal ctl
// kv` and package shoal, with one interface for raw keys and for transactions. Package keyclient speaks the
// protocol below it.
//
// It has what a server needs that works for others: reads have a limited size, and each error says whether
// the request has changed a key (errcode). A write is a Request of checks and operations (request.go),
// which Apply (apply.go) evaluates and then writes (commit.go): as one transaction or, for raw keys, as a
// compare-and-swap. Package lease lets the keys of transactions expire (leases.go, lease_puts.go).
package kvclient

import (
	"cmp"
	"context"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/internal/conn"
	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/waitline"
	"github.com/shoal-kv/shoal/proto/keyspace"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
)

// The limits of a request.
const (
	// MaxKey is the stores' default limit for the keys of writes, and the limit of a key with a lease or a TTL.
	MaxKey = 8 << 10
	// MaxBytes limits the keys and values that a request contains, and those that it reads.
	MaxBytes = 8 << 20
	// MaxOps limits its checks and operations together.
	MaxOps = 1000
)

// Options select the keys of a cluster.
type Options struct {
	// Keyspace is empty for the keys of API version 1.
	Keyspace string
	Raw      bool
	// OnRetry is called before a write begins again. It may be nil.
	OnRetry func()
	// Grace is how long a commit may continue after its context, to learn its outcome. The default is 2 s.
	Grace time.Duration
	// UnlimitedReads is for a program that reads for itself, so that its reads need not wait for each other.
	UnlimitedReads bool
	// KnowsSafePoint is for a caller that follows the cluster's state, and sets the SafePoint of each Level.
	// Otherwise the client asks the scheduler.
	KnowsSafePoint bool
	// Restores is for a restore. It writes the keys that expire apart from their bindings, and gets new
	// timestamps also on a standby.
	Restores bool
	// Wrap may return an Env that observes the requests. It may be nil.
	Wrap func(keyclient.Env) keyclient.Env
}

const defaultGrace = 2 * time.Second

// Client is safe for concurrent use.
type Client struct {
	raw      bool
	conn     *conn.Conn
	reads    readLimits
	keys     *keyclient.Client
	closed   *closedPoller // nil for raw keys
	leases   *leaseStore   // nil for raw keys
	onRetry  func()
	writes   waitline.Lines[string] // by key
	renewals renewals
	// limitedLeases is like leases, for a sweeper.
	limitedLeases *leaseStore
	// safePoint returns the oldest timestamp at which the keys can be read, or 0 with KnowsSafePoint.
	safePoint func(context.Context) (uint64, error)
}

// Open connects to a cluster, which must stay open until Close. ctx limits only the opening.
func Open(ctx context.Context, cluster *client.Cluster, o Options) (_ *Client, err error) {
	c := &Client{raw: o.Raw, onRetry: o.OnRetry}
	if c.onRetry == nil {
		c.onRetry = func() {}
	}
	if err := cluster.Check(ctx); err != nil {
		return nil, schedulerError(err)
	}
	opening, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	if c.conn, err = conn.Open(opening, cluster, cmp.Or(o.Grace, defaultGrace)); err != nil {
		return nil, schedulerError(err)
	}
	c.conn.Restores = o.Restores
	config, err := c.configure(opening, o)
	if err != nil {
		c.conn.Close(ctx)
		return nil, schedulerError(errors.Annotate(err, "cannot connect to the cluster"))
	}
	if !o.Raw {
		c.leases = &leaseStore{client: c, pd: cluster.API(), keyspace: o.Keyspace}
		c.limitedLeases = &leaseStore{client: c, pd: cluster.API(), keyspace: o.Keyspace, limited: true}
	}
	if !o.Raw && !o.Restores {
		config.Leases = c.leases
	}
	if c.reads.Env = c.conn; o.Wrap != nil {
		c.reads.Env = o.Wrap(c.conn)
	}
	if c.keys = keyclient.New(&c.reads, config); o.UnlimitedReads {
		c.keys = keyclient.New(c.reads.Env, config)
	}
	if !o.Raw {
		c.safePoint = func(ctx context.Context) (uint64, error) { return c.askSafePoint(ctx, o) }
		c.closed = newClosedPoller(c.storesToPoll, c.closedOn, c.safePoint)
	}
	return c, nil
}

// askSafePoint returns the oldest readable timestamp: gc's safe point or, if that is later, the end of a
// restore or the creation of the keyspace. A read at an earlier timestamp would find nothing, and no store
// would refuse it.
func (c *Client) askSafePoint(ctx context.Context, o Options) (uint64, error) {
	if o.KnowsSafePoint {
		return 0, nil
	}
	history, err := c.conn.Scheduler().History(ctx, o.Keyspace)
	return max(history.SafePoint, history.Since), schedulerError(err)
}

// openTimeout limits the wait for a leading scheduler in Open.
const openTimeout = 15 * time.Second

// configure looks up the keyspace. It also gets a first timestamp, from which the age of snapshots counts.
func (c *Client) configure(ctx context.Context, o Options) (config keyclient.Config, err error) {
	scheduler := c.conn.Scheduler()
	config = keyclient.Config{Cluster: scheduler.ClusterID(), Raw: o.Raw}
	if o.Keyspace != "" {
		config.Version = keyspace.V2
		if config.Keyspace, err = scheduler.KeyspaceID(ctx, o.Keyspace); err != nil {
			return config, errors.Annotatef(err, "keyspace %q", o.Keyspace)
		}
	}
	if !o.Raw {
		_, err = c.conn.Timestamp(ctx)
	}
	return config, err
}

// storesToPoll lists the stores. It also gets a timestamp, from which a client that makes only stale reads
// learns that the cluster has become a standby.
func (c *Client) storesToPoll(ctx context.Context) ([]*metapb.Store, error) {
	_, _ = c.conn.Timestamp(ctx) // the list fails for the same reasons
	return c.conn.Scheduler().GetAllStores(ctx)
}

// closedOn returns a store's closed timestamp for the client's keys.
func (c *Client) closedOn(ctx context.Context, store uint64) (uint64, error) {
	all := c.keys.Bounds()
	return c.conn.ClosedTimestamp(ctx, store, &kvrpcpb.KeyRange{StartKey: all.Start, EndKey: all.End})
}

// Raw reports whether the client uses raw keys.
func (c *Client) Raw() bool { return c.raw }

// Keys returns the client below this one, which has transactions with ranges.
func (c *Client) Keys() *keyclient.Client { return c.keys }

// Scheduler returns the client of the schedulers.
func (c *Client) Scheduler() *pdgrpc.Client { return c.conn.Scheduler() }

// Timestamp returns a new timestamp.
func (c *Client) Timestamp(ctx context.Context) (uint64, error) { return c.conn.Timestamp(ctx) }

// Close waits until the second phases of commits have ended, or until ctx ends: readers resolve the
// locks that remain.
func (c *Client) Close(ctx context.Context) {
	if !c.Raw() {
		c.closed.close()
	}
	c.renewals.running.Wait()
	c.conn.Close(ctx)
}
