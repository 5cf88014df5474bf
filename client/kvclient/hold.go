package kvclient

import (
	"context"
	"fmt"
	"time"

	"github.com/shoal-kv/shoal/internal/errcode"
)

// HoldFor is how long a barrier of Hold lasts.
const HoldFor = 5 * time.Minute

// Hold sets or renews a barrier that keeps gc from passing a snapshot. It needs the right admin.
func (c *Client) Hold(ctx context.Context, name string, ts uint64) error {
	least, err := c.conn.Scheduler().SetBarrier(ctx, name, ts, HoldFor)
	if err == nil && least > ts {
		return errcode.Errorf(errcode.TooOld, "the snapshot is given up: gc has passed its timestamp %d", ts)
	}
	if err != nil {
		return schedulerError(fmt.Errorf("the snapshot cannot be kept: %w", err))
	}
	return nil
}

// EndHold removes a barrier. If that fails, the barrier expires.
func (c *Client) EndHold(ctx context.Context, name string) {
	_, _ = c.conn.Scheduler().SetBarrier(ctx, name, 0, 0)
}
