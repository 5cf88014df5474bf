package closedts

import (
	"context"
	"time"

	"github.com/shoal-kv/shoal/kv/closed"
)

// This file runs the extra ticks that closed/demand.go describes.

// Demand asks for the closed timestamps of regions to reach ts soon. It does not block.
func (c *Service) Demand(regions []uint64, ts uint64) {
	if len(regions) == 0 || !c.Transactions() {
		return
	}
	now := c.Clock()
	c.mu.Lock()
	for _, id := range regions {
		c.demands.Add(id, ts, now)
	}
	c.mu.Unlock()
	c.wake()
}

func (c *Service) wake() {
	select {
	case c.demanded <- struct{}{}:
	default:
	}
}

// serveDemands does what is due, and sets the timer for the next call, if one is needed.
func (c *Service) serveDemands(ctx context.Context, again *time.Timer) {
	began := c.Clock()
	c.mu.Lock()
	led, requests := c.demands.Take(began)
	c.mu.Unlock()
	c.post(ctx, requests)
	if len(led) > 0 {
		asked := c.Clock()
		ts, err := c.host.Timestamp(ctx)
		if began += c.Clock() - asked; err == nil { // the wait for the scheduler is no work
			c.tickOnDemand(ctx, led, ts)
		}
	}
	now := c.Clock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(led)+len(requests) > 0 {
		c.demands.Spent(began, now)
	}
	if at, ok := c.demands.Next(); ok {
		again.Reset(time.Duration(at - now))
	}
}

// tickOnDemand performs the steps that closed/leader.go describes, for some regions. ts is from step 1.
func (c *Service) tickOnDemand(ctx context.Context, regions []uint64, ts uint64) {
	c.extraTicks.Add(1)
	t := closed.Tick{Timestamp: ts, Now: c.Clock(), Writers: c.server.Close(ts)}
	t.Locks = c.server.LockLists(regions)
	if t.Snapshot, t.Led = c.LedOf(regions); t.Snapshot == nil {
		return
	}
	pairs := c.leader.TickOnDemand(&t)
	_ = t.Snapshot.Close() // an error does not invalidate what was read
	c.publish(ctx, pairs)
	c.send(ctx, ts)
}
