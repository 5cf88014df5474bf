package closedts

import (
	"context"
	"time"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/closed"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

const (
	// fenceTimeout limits the wait for regions to close a fence. It includes a regular tick of idle regions.
	fenceTimeout = 4 * time.Second
	// fencePoll is the pause between two looks at their timestamps.
	fencePoll = 20 * time.Millisecond
)

// ResolvedRanges returns ranges without locks below a safe point, in the steps of closed/old_locks.go.
func (c *Service) ResolvedRanges(ctx context.Context, safePoint uint64) ([]keyrange.Range, error) {
	snap, led := c.Led(func(*machine.RegionView) bool { return true })
	if snap == nil {
		return nil, nil
	}
	_ = snap.Close() // nothing was read from it
	check := closed.NewLockCheck(safePoint, led, c.server.LockedInMemory(safePoint))
	fence, err := c.host.Timestamp(ctx)
	if err != nil {
		return nil, err
	}
	c.awaitFence(ctx, check, fence)
	snap, led = c.LedOf(check.Confirmed)
	if snap == nil {
		return nil, nil
	}
	resolved := check.Resolved(snap, led)
	return resolved, snap.Close()
}

func (c *Service) awaitFence(ctx context.Context, check *closed.LockCheck, fence uint64) {
	ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	c.Demand(check.Pending, fence)
	for len(check.Pending) > 0 && wait.Sleep(ctx, fencePoll) {
		c.mu.Lock()
		check.Confirm(fence, c.replicas, c.holders)
		c.mu.Unlock()
	}
}
