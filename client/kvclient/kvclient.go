// Package kvclient (internal) reads and writes keys for the HTTP gateway and for `shoal ctl kv`, with one
// interface for raw keys and for transactions.
//
// It adds to TiKV's client what a server needs that works for others: each call ends with its context, reads
// have a limited size, and each error says whether the request has changed a key (errors.go). A write is a
// Request of checks and operations (request.go), which Apply (apply.go) evaluates and then writes: as one
// transaction (commit.go) or, for raw keys, as a compare-and-swap (raw.go). Package lease lets the keys of
// transactions expire (leases.go, lease_puts.go).
package kvclient

import (
	"context"
	"sync"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/rawclient"
)

// The limits of a request.
const (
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
}

// Client is safe for concurrent use.
type Client struct {
	txn      *txnkv.Client // nil for raw keys
	closed   *closedPoller // nil for raw keys
	leases   *leaseStore   // nil for raw keys
	regions  *tikv.RegionCache
	stores   *connections
	onRetry  func()
	writes   queue[string] // by key
	renewals renewals
	// background has the second phases of commits, and the rollbacks of failed ones.
	background sync.WaitGroup
}

// Open connects to a cluster. ctx limits only the opening.
func Open(ctx context.Context, cluster *client.Cluster, o Options) (*Client, error) {
	c := &Client{onRetry: o.OnRetry}
	if c.onRetry == nil {
		c.onRetry = func() {}
	}
	if o.Raw {
		return c, c.openRaw(ctx, cluster, o)
	}
	var err error
	if c.txn, err = rawclient.Txn(ctx, cluster, o.Keyspace); err != nil {
		return nil, classify(err)
	}
	c.regions, c.stores = c.txn.GetRegionCache(), &connections{Client: c.txn.GetTiKVClient()}
	c.txn.SetTiKVClient(c.stores)
	list := func(ctx context.Context) ([]*metapb.Store, error) { return c.regions.PDClient().GetAllStores(ctx) }
	c.leases = &leaseStore{client: c, pd: cluster.API(), keyspace: o.Keyspace}
	c.closed = newClosedPoller(list, c.stores)
	return c, nil
}

// openRaw assembles the parts of package rawkv. That package's own client cannot delete or set a TTL with a
// compare-and-swap, and does not report whether it has sent a request twice.
func (c *Client) openRaw(ctx context.Context, cluster *client.Cluster, o Options) error {
	pd, err := rawclient.PD(ctx, cluster, tikv.ModeRaw, o.Keyspace)
	if err != nil {
		return classify(err)
	}
	c.regions, c.stores = tikv.NewRegionCache(pd), &connections{Client: rawclient.Stores(cluster, pd)}
	return nil
}

// Raw reports whether the client uses raw keys.
func (c *Client) Raw() bool { return c.txn == nil }

// Timestamp returns a new timestamp.
func (c *Client) Timestamp(ctx context.Context) (uint64, error) {
	if !c.Raw() {
		ts, err := c.txn.GetTimestamp(ctx)
		return ts, classify(errors.Annotate(err, "the scheduler returns no timestamp"))
	}
	physical, logical, err := c.regions.PDClient().GetTS(ctx)
	return oracle.ComposeTS(physical, logical), classify(errors.Annotate(err, "the scheduler returns no timestamp"))
}

// Close waits until the second phases of commits have ended, or until ctx ends: readers resolve the
// locks that remain. No other call may be in progress.
func (c *Client) Close(ctx context.Context) {
	if c.Raw() {
		c.regions.PDClient().Close()
		c.regions.Close()
		_ = c.stores.Close() // no request is in progress
		return
	}
	c.closed.close()
	end := sync.OnceFunc(func() { _ = c.txn.Close() }) // it cancels the remaining second phases
	defer context.AfterFunc(ctx, end)()
	c.renewals.running.Wait()
	c.background.Wait()
	end()
}
