// Package shoaltest gives any Go test a real Shoal cluster: real stores, real raft, the real protocol on
// loopback ports, and faults on demand.
//
//	c := shoaltest.Start(t, shoaltest.Stores(3))
//	client, err := rawkv.NewClientWithOpts(ctx, []string{c.PD()})
//
// The cluster is ready when Start returns, and stops with the test; no goroutine and no file stays behind. By
// default the stores keep their data in memory. A stopped store has its data again after a restart.
//
// Tests without faults can share one cluster, and each take a keyspace of it: see [StartShared].
package shoaltest

import (
	"context"
	"testing"
	"time"

	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

// startTimeout limits a start on a very busy machine; it usually takes a few tenths of a second.
const startTimeout = time.Minute

// Option changes a cluster before it starts.
type Option func(*local.Options)

// Stores sets the number of stores; the default is 3.
func Stores(n int) Option { return func(o *local.Options) { o.Stores = n } }

// OnDisk keeps the stores' data in a directory of the test instead of in memory.
func OnDisk() Option { return func(o *local.Options) { o.InMemory = false } }

// HTTP adds a gateway that serves the keys over HTTP, at Cluster.HTTP.
func HTTP() Option { return func(o *local.Options) { o.HTTP = "127.0.0.1:0" } }

// Cluster is a running cluster. Its stores are counted from 0. Its methods end the test when they fail.
type Cluster struct {
	t testing.TB
	c *local.Cluster
}

// Start starts a cluster that stops with the test.
func Start(t testing.TB, opts ...Option) *Cluster {
	t.Helper()
	c, err := start(t.TempDir(), opts)
	if err != nil {
		t.Fatalf("shoaltest: the cluster does not start: %v", err)
	}
	t.Cleanup(c.Close)
	return &Cluster{t: t, c: c}
}

func start(dir string, opts []Option) (*local.Cluster, error) {
	o := local.Options{Dir: dir, InMemory: true}
	o.Scheduler.Schedule = schedule.DefaultConfig()
	o.Scheduler.Schedule.LowSpaceRatio, o.Scheduler.Schedule.HighSpaceRatio = 1, 1 // on a full disk too
	for _, opt := range opts {
		opt(&o)
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	c, err := local.Start(ctx, o)
	if err != nil {
		return nil, err
	}
	if err := c.WaitWhole(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// PD returns the scheduler's host:port for clients.
func (c *Cluster) PD() string { return c.c.PD() }

// HTTP returns the URL of the gateway, to which a test appends a path such as /v1/keys/hello. It is empty
// without the option HTTP.
func (c *Cluster) HTTP() string { return c.c.HTTP() }

// Addrs returns the stores' host:port, in order.
func (c *Cluster) Addrs() []string { return c.c.Addrs() }

// StopStore stops a store. Clients can continue as long as a majority runs.
func (c *Cluster) StopStore(i int) {
	c.t.Helper()
	c.must(c.c.StopStore(i))
}

// StartStore starts a stopped store again, with its data and its address.
func (c *Cluster) StartStore(i int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	c.must(c.c.StartStore(ctx, i))
}

// Partition cuts the network between the stores: only stores of the same group reach each other, and a store
// in no group is alone. Clients still reach every store.
func (c *Cluster) Partition(groups ...[]int) {
	c.t.Helper()
	c.must(c.c.Partition(groups...))
}

// Heal ends the partition.
func (c *Cluster) Heal() { c.c.Heal() }

func (c *Cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("shoaltest: %v", err)
	}
}
