// Package client (internal) connects services and commands to a cluster. A Cluster knows the schedulers'
// addresses, the certificates and the cluster's ID (identity.go), and routes keys to stores (route.go).
//
// It has three clients of the scheduler, which share that knowledge. API is for administration over HTTP.
// Scheduler looks up regions over gRPC, and waits for a leader. TiKV's clients bring the third one; package
// rawclient opens them, so that a program that only watches does not link them.
package client

import (
	"cmp"
	"context"
	"sync"

	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/rpc"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
)

// Options name a cluster.
type Options struct {
	// PD are addresses of schedulers, separated by commas. One is enough to learn the others.
	PD string
	// Files are the certificates for a cluster with TLS. They may be replaced at any time.
	Files rpc.Files
	// ID is the only cluster to accept. With 0, it is the first one that answers and has a store.
	ID uint64
	// Verbose makes TiKV's clients log to standard error.
	Verbose bool
	// Logger may be nil.
	Logger *zap.Logger
}

// Cluster is a connection to a cluster. It is safe for concurrent use.
type Cluster struct {
	options Options
	api     *pdapi.Client
	stores  rpc.Conns[string] // by address

	mu        sync.Mutex
	scheduler *pdgrpc.Client // nil until it is needed
}

// New checks the addresses and reads the certificates. It sends no request.
func New(o Options) (*Cluster, error) {
	api, err := pdapi.NewSecure(o.PD, o.Files)
	if err != nil {
		return nil, err
	}
	api.Addresses().Pin(o.ID)
	o.Logger = cmp.Or(o.Logger, zap.NewNop())
	return &Cluster{options: o, api: api}, nil
}

// Options returns the options of New.
func (c *Cluster) Options() Options { return c.options }

// API returns the client of the scheduler's HTTP API.
func (c *Cluster) API() *pdapi.Client { return c.api }

// Security returns the protection of all connections.
func (c *Cluster) Security() rpc.Security { return c.api.Security() }

// Addresses returns host:port of all known schedulers. Those that have failed last are at the end.
func (c *Cluster) Addresses() []string { return c.api.Addresses().All() }

// Scheduler returns the client of the scheduler's gRPC service. Its first call waits for a leader.
func (c *Cluster) Scheduler(ctx context.Context) (*pdgrpc.Client, error) {
	c.mu.Lock()
	s := c.scheduler
	c.mu.Unlock()
	if s != nil {
		return s, nil
	}
	s, err := c.dialScheduler(ctx, c.api.Addresses())
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.scheduler == nil {
		c.scheduler = s
		c.api.Addresses().Pin(s.ClusterID())
	} else {
		s.Close() // another caller was faster
	}
	return c.scheduler, nil
}

func (c *Cluster) dialScheduler(ctx context.Context, at *pdgrpc.Addresses) (*pdgrpc.Client, error) {
	dial := func(_ context.Context, addr string) (*grpc.ClientConn, error) { return c.Security().Dial(addr) }
	return pdgrpc.New(ctx, at.All(), dial, zap.NewNop(), pdgrpc.Share(at))
}

// Close closes the connections. No other call may be in progress.
func (c *Cluster) Close() {
	if c.scheduler != nil {
		c.scheduler.Close()
	}
	c.stores.Close()
	c.api.Close()
}
