package gateway

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/gateway/kvclient"
)

const (
	maxClients = 64
	// keepReceipts is how long a repetition with the same idempotency key gets the first answer.
	keepReceipts = time.Hour
)

// clients has a client for each space in use. It opens them on demand.
type clients struct {
	gateway *Gateway
	mu      sync.Mutex
	open    map[space]*client
}

type client struct {
	// opened is closed when Client or err is set.
	opened chan struct{}
	*kvclient.Client
	err error
	// users and used are guarded by the mu of clients. The goroutine that opens the client is a user.
	users int
	used  time.Time
}

func newClients(g *Gateway) *clients { return &clients{gateway: g, open: make(map[space]*client)} }

// take returns the client of a space, and the function that ends its use.
func (cs *clients) take(ctx context.Context, in space) (*kvclient.Client, func(), error) {
	cs.mu.Lock()
	c := cs.open[in]
	if c == nil {
		if len(cs.open) >= maxClients && !cs.evict() {
			cs.mu.Unlock()
			return nil, nil, busy("requests for %d keyspaces", maxClients)
		}
		c = &client{opened: make(chan struct{}), users: 1}
		cs.open[in] = c
		cs.gateway.running.Go(func() { cs.connect(in, c) })
	}
	c.users++
	c.used = time.Now()
	cs.mu.Unlock()
	select {
	case <-c.opened:
		if c.err != nil {
			return nil, nil, c.err
		}
		return c.Client, func() { cs.release(c) }, nil
	case <-ctx.Done():
		cs.release(c)
		return nil, nil, kvclient.Errorf(kvclient.Unavailable, "the gateway is not connected to the cluster yet: try again")
	}
}

func (cs *clients) connect(in space, c *client) {
	g := cs.gateway
	c.Client, c.err = kvclient.Open(g.alive, kvclient.Options{
		PD: g.options.PD, Files: g.options.Files, Keyspace: in.keyspace, Raw: in.raw, OnRetry: g.metrics.retries.Inc,
	})
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c.users--; c.err != nil {
		delete(cs.open, in)
	}
	close(c.opened)
}

func (cs *clients) release(c *client) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c.users--
}

// evict closes the client that was used longest ago, and returns false if all are in use. The caller holds
// mu.
func (cs *clients) evict() bool {
	var oldest *client
	var of space
	for in, c := range cs.open {
		if c.users == 0 && (oldest == nil || c.used.Before(oldest.used)) {
			oldest, of = c, in
		}
	}
	if oldest != nil {
		delete(cs.open, of)
		cs.gateway.running.Go(func() { oldest.Close(CloseTimeout) })
	}
	return oldest != nil
}

// deleteReceipts deletes the old receipts in the spaces that this gateway serves, until it ends. The pauses
// are random, so that gateways that have started together do not all delete the same receipts.
func (cs *clients) deleteReceipts() {
	g := cs.gateway
	for pause(g.alive, keepReceipts/12+rand.N(keepReceipts/6)) {
		cs.mu.Lock()
		spaces := slices.Collect(maps.Keys(cs.open))
		cs.mu.Unlock()
		for _, in := range spaces {
			ctx, cancel := context.WithTimeout(g.alive, keepReceipts/6)
			c, release, err := cs.take(ctx, in)
			if err == nil {
				err = c.DeleteReceipts(ctx, keepReceipts)
				release()
			}
			if cancel(); err != nil && g.alive.Err() == nil {
				g.log.Warn("old receipts were not deleted", zap.String("keyspace", in.keyspace), zap.Error(err))
			}
		}
	}
}

// close closes all clients. None is in use.
func (cs *clients) close(deadline time.Time) {
	for _, c := range cs.open {
		c.Close(time.Until(deadline))
	}
	clear(cs.open)
}
