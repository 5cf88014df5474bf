package gateway

import (
	"context"
	"math/rand/v2"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/wait"
)

const (
	maxClients = 64
	// keepReceipts is how long a repetition with the same idempotency key gets the first answer.
	keepReceipts = time.Hour
)

// spaceClient is the client for one space.
type spaceClient struct {
	membership
	space space
	locks lockLines
	// Client or err is set when opened is closed.
	*kvclient.Client
	err error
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
		Keyspace: c.space.keyspace, Raw: c.space.raw, OnRetry: g.metrics.retries.Inc,
	})
	close(c.opened)
	if c.err != nil {
		return
	}
	defer c.Close(g.patience)
	for wait.Sleep(ctx, keepReceipts/12+rand.N(keepReceipts/6)) {
		limited, cancel := context.WithTimeout(ctx, keepReceipts/6)
		if err := c.DeleteReceipts(limited, keepReceipts); err != nil && ctx.Err() == nil {
			g.log.Warn("old receipts were not deleted", zap.String("keyspace", c.space.keyspace), zap.Error(err))
		}
		cancel()
	}
}
