// Package gateway (internal) serves a cluster's keys over HTTP: the same keys that TiKV's clients use.
// docs/use/http.md is its manual, and openapi.json defines its requests and answers.
//
// A gateway has no disk, and keeps nothing that a request needs: cursors and watches continue from
// timestamps, and idempotency keys have receipts in the cluster. So any gateway serves any request.
//
// Each request is a call (call.go). It passes the guard against foreign web pages, is authenticated
// (access.go), and takes its share of the limits (limits.go). Then its route parses it, and calls call.open,
// which checks the caller's grants and is the only way to the cluster. Package kvclient reads and writes.
// Watchers of a prefix share a change feed (feed.go). Clients and feeds are opened on demand (pool.go).
// The spans of requests go to the process's global provider of OpenTelemetry (trace.go).
package gateway

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/rpc"
)

// Port is the usual port of a gateway.
const Port = 8379

// Options configure a gateway.
type Options struct {
	// Addr is the host:port to listen on. PD are the schedulers' addresses, separated by commas.
	Addr, PD string
	// Files are the gateway's certificate for a cluster with TLS. Its port then has TLS too, with this
	// certificate, or with HTTPCert and HTTPKey if they are set.
	Files             rpc.Files
	HTTPCert, HTTPKey string
	// AllowedHosts are the names of rpc.Hosts. CORSOrigins are the origins whose pages may send requests.
	AllowedHosts, CORSOrigins []string
	// RateLimit is the number of requests a second for each caller; 0 means no limit.
	RateLimit int
	// Drain is how long Close continues to serve, so that a load balancer can notice that /health fails.
	Drain time.Duration
	// Logger and Registry may be nil.
	Logger   *zap.Logger
	Registry *prometheus.Registry
}

// Gateway is a running gateway.
type Gateway struct {
	options    Options
	log        *zap.Logger
	url        string
	server     *http.Server
	guard      func(*http.Request) error
	cluster    *client.Cluster
	states     *states
	clients    *pool[*spaceClient]
	feeds      *feeds
	limits     *limits
	allowances allowances
	holds      *rate.Limiter
	metrics    *metrics
	refusals   access.Refusals
	// cutOff is set while the gateway reaches no store, although stores run (health.go).
	cutOff atomic.Bool

	// draining ends when Close begins, alive when no request is in progress any more, and grace when
	// CloseTimeout is over.
	draining, alive, grace context.Context
	drain, end, giveUp     context.CancelFunc
	// calls is held for reading by each request in progress.
	calls   sync.RWMutex
	running sync.WaitGroup
	fatal   chan error
}

// The limits of connections.
const (
	// bodyTimeout limits each step of a request, and writeTimeout each step of an answer.
	bodyTimeout, writeTimeout = 30 * time.Second, 30 * time.Second
	// CloseTimeout is the time that requests and second phases get to finish, after Options.Drain.
	CloseTimeout = 10 * time.Second
)

// Start listens and serves. It does not wait for the cluster: /health fails until a scheduler has answered.
func Start(o Options) (*Gateway, error) {
	o.Logger = cmp.Or(o.Logger, zap.NewNop())
	cluster, err := client.New(client.Options{PD: o.PD, Files: o.Files, Logger: o.Logger})
	if err != nil {
		return nil, err
	}
	security, err := rpc.NewSecurity(o.Files, o.Logger)
	if err != nil {
		return nil, err
	}
	if security, err = security.Public(o.HTTPCert, o.HTTPKey); err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", o.Addr)
	if err != nil {
		return nil, errors.Annotate(err, "cannot listen")
	}
	hosts := rpc.Hosts{Names: append([]string{o.Addr}, o.AllowedHosts...), Setting: "security.allowed-hosts"}
	g := &Gateway{
		options: o, log: o.Logger, url: security.URL(listener.Addr().String()), guard: hosts.Guard(),
		cluster: cluster, states: newStates(cluster, o.Logger), limits: newLimits(o.RateLimit), fatal: make(chan error, 1),
	}
	g.allowances = newAllowances(o.RateLimit)
	g.holds = rate.NewLimiter(holdsPerSecond, holdsAtOnce)
	g.draining, g.drain = context.WithCancel(context.Background())
	g.alive, g.end = context.WithCancel(context.Background())
	g.grace, g.giveUp = context.WithCancel(context.Background())
	g.clients = &pool[*spaceClient]{
		gateway: g, most: maxClients, own: maxClients, spare: spareClients,
		errLimit: busy("%d keyspaces in use", maxClients),
	}
	g.feeds = newFeeds(g)
	registry := cmp.Or(o.Registry, prometheus.NewRegistry())
	g.metrics = newMetrics(g, registry)
	if o.Files.Enabled() {
		registry.MustRegister(security.Metrics()...)
		g.running.Go(func() {
			for running := true; running; running = wait.Sleep(g.alive, time.Minute) {
				security.Expiry() // warns while the end of the certificate is near
			}
		})
	}
	g.server = rpc.HTTPServer(nil, hosts)
	g.server.Handler = g // it calls the guard itself, because some origins are allowed, and its errors are JSON
	g.server.IdleTimeout, g.server.ReadTimeout = g.server.ReadTimeout, bodyTimeout
	g.server.ErrorLog, _ = zap.NewStdLogAt(o.Logger, zap.WarnLevel) // the level is valid
	g.running.Go(func() { g.states.follow(g.alive) })
	g.running.Go(g.tidy)
	g.running.Go(g.probeStores)
	g.running.Go(func() {
		if err := g.server.Serve(security.Limited(rpc.PublicLimits()).HTTP(listener)); err != http.ErrServerClosed {
			g.fatal <- err
		}
	})
	g.log.Info("serving keys", zap.String("url", g.url+"/v1"))
	return g, nil
}

// URL returns the gateway's scheme, host and port.
func (g *Gateway) URL() string { return g.url }

// Fatal delivers the error that has ended the listener.
func (g *Gateway) Fatal() <-chan error { return g.fatal }

// Stuck always returns nil: each request has a time limit.
func (g *Gateway) Stuck(time.Duration) error { return nil }

// tidy releases what has been unused for some time.
func (g *Gateway) tidy() {
	for wait.Sleep(g.alive, 5*time.Second) {
		g.feeds.closeIdle(time.Now().Add(-feedLingers))
		now := g.states.current.Load()
		g.clients.closeUnused(func(c *spaceClient) bool { return !now.has(c.space) || c.needless(time.Now()) })
		g.limits.forgetIdle()
		g.allowances.leases.forgetIdle()
		g.allowances.releases.forgetIdle()
	}
}

// Close stops the gateway. Streams and long polls end at once, because they would never finish, and their
// clients can continue at another gateway.
func (g *Gateway) Close() {
	g.drain()
	g.server.SetKeepAlivesEnabled(false)
	wait.Sleep(g.alive, g.options.Drain)
	defer time.AfterFunc(CloseTimeout, g.giveUp).Stop()
	if g.server.Shutdown(g.grace) != nil {
		_ = g.server.Close() // the remaining clients lose their connections, which means an unknown outcome
	}
	g.calls.Lock()
	defer g.calls.Unlock()
	g.end()
	g.running.Wait()
	g.cluster.Close()
}
