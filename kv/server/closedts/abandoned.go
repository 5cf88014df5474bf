package closedts

import (
	"context"
	"time"

	"github.com/shoal-kv/shoal/kv/closed"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// If a client dies between prewrite and commit, its locks hold closed timestamps back. So the store ends such
// transactions itself, as another client would that finds the locks. It asks the region of the primary key,
// which also decides whether the transaction is alive.

const (
	// patience is how long an expired lock may hold a timestamp back, before the store ends its transaction. It
	// is also the pause after a sweep that has found none.
	patience = machine.Instant(10 * time.Second)
	// endTimeout limits one sweep of a region.
	endTimeout = time.Minute
)

// abandoned has, by region, the time at which the next sweep may begin. It is in the far future during a
// sweep.
type abandoned map[uint64]machine.Instant

// endAbandoned ends the expired transactions of those regions whose timestamps they hold back.
func (c *Service) endAbandoned(ctx context.Context, held []closed.Held, ts uint64) {
	now, before := c.Clock(), c.held
	c.held = make(abandoned)
	for _, h := range held {
		next, known := before[h.RegionID]
		if known {
			c.held[h.RegionID] = next
		}
		if !h.Expired(ts) || !known && now-h.Since < patience || now < next {
			continue
		}
		c.held[h.RegionID] = now + machine.Instant(endTimeout)
		c.endIn(ctx, h, ts)
	}
}

func (c *Service) endIn(ctx context.Context, h closed.Held, ts uint64) {
	c.spawn(ctx, func() func() {
		ctx, cancel := context.WithTimeout(ctx, endTimeout)
		defer cancel()
		ended, err := c.End(ctx, h.RegionID, ts)
		return func() {
			next := c.Clock()
			if ended == 0 || err != nil {
				next += patience
			}
			c.held[h.RegionID] = next
		}
	})
}
