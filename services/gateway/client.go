package gateway

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/wait"
)

const (
	// maxClients limits the spaces in use. Renewals and releases may open spareClients more.
	maxClients, spareClients = 64, 16
	// keepReceipts is how long a repetition with the same idempotency key gets the first answer.
	keepReceipts = time.Hour
	// clientLingers is how long a client outlives its last call. Each has four connections to every store.
	clientLingers = time.Minute
)

// spaceClient is the client for one space.
type spaceClient struct {
	membership
	space space
	locks lockLines
	// Client or err is set when opened is closed.
	*kvclient.Client
	err error
	// foundNoReceipts is set once the client has seen its space without receipts, and writesReceipts by the
	// first call that may add one.
	foundNoReceipts, writesReceipts atomic.Bool
}

// needless reports whether a client without users can be closed. The client stays open if it has receipts to
// delete, because other gateways may not know of them. The caller holds the pool's mu.
func (c *spaceClient) needless(now time.Time) bool {
	return now.Sub(c.idleSince) >= clientLingers && c.foundNoReceipts.Load() && !c.writesReceipts.Load()
}

// lookForReceipts repeats its search until it has an answer. It skips raw keys, so that their client is never
// closed: an open client works without schedulers, whereas a new client needs them.
func (c *spaceClient) lookForReceipts(ctx context.Context) {
	for !c.space.raw && wait.Sleep(ctx, clientLingers/2) {
		limited, cancel := context.WithTimeout(ctx, clientLingers/2)
		found, err := c.HasReceipts(limited)
		cancel()
		if err == nil {
			c.foundNoReceipts.Store(!found)
			return
		}
	}
}

func (c *spaceClient) failure() error {
	if !isClosed(c.opened) {
		return nil
	}
	return c.err
}

// run connects, and then deletes the old receipts of the space from time to time. The pauses are random, so
// that gateways that have started together do not all delete the same receipts.
func (c *spaceClient) run(ctx context.Context, g *Gateway) {
	c.Client, c.err = kvclient.Open(ctx, g.cluster, kvclient.Options{
		KnowsSafePoint: true,
		Keyspace:       c.space.keyspace, Raw: c.space.raw, OnRetry: g.metrics.retries.Inc,
	})
	close(c.opened)
	if c.err != nil {
		return
	}
	defer c.Close(g.grace)
	var watching sync.WaitGroup
	defer watching.Wait()
	if !c.space.raw {
		watching.Go(func() { c.watchLeases(ctx) })
	}
	c.lookForReceipts(ctx)
	for wait.Sleep(ctx, keepReceipts/12+rand.N(keepReceipts/6)) {
		limited, cancel := context.WithTimeout(ctx, keepReceipts/6)
		if err := c.DeleteReceipts(limited, keepReceipts); err != nil && ctx.Err() == nil {
			g.log.Warn("old receipts were not deleted", zap.String("keyspace", c.space.keyspace), zap.Error(err))
		}
		cancel()
	}
}
