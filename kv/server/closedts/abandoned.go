package closedts

import (
	"cmp"
	"context"
	"slices"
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
	// maxSweeps limits the regions that are swept at the same time. One transaction may have locked thousands.
	maxSweeps = 8
)

// abandoned is the state of the sweeps.
type abandoned struct {
	// next has, by region, the time at which the next sweep may begin. It is in the far future during a sweep.
	next map[uint64]machine.Instant
	// due are the regions that wait for a sweep, as of the last tick, and ts is the timestamp of that tick.
	due []uint64
	ts  uint64
	// running counts the sweeps.
	running int
}

// endAbandoned ends the expired transactions of those regions whose timestamps they hold back.
func (c *Service) endAbandoned(ctx context.Context, held []closed.Held, ts uint64) {
	a, now := &c.abandoned, c.Clock()
	before := a.next
	a.next, a.due, a.ts = make(map[uint64]machine.Instant), nil, ts
	for _, h := range held {
		next, known := before[h.RegionID]
		if known {
			a.next[h.RegionID] = next
		}
		if h.Expired(ts) && (known || now-h.Since >= patience) && now >= next {
			a.due = append(a.due, h.RegionID)
		}
	}
	// Regions whose sweeps keep failing must not take all places, so the one that has waited longest is first.
	slices.SortStableFunc(a.due, func(x, y uint64) int { return cmp.Compare(a.next[x], a.next[y]) })
	c.beginSweeps(ctx)
}

// beginSweeps gives the free places to the regions that are due.
func (c *Service) beginSweeps(ctx context.Context) {
	for a := &c.abandoned; a.running < maxSweeps && len(a.due) > 0; a.due = a.due[1:] {
		c.sweep(ctx, a.due[0], a.ts)
	}
}

func (c *Service) sweep(ctx context.Context, regionID, ts uint64) {
	a := &c.abandoned
	a.running++
	a.next[regionID] = c.Clock() + machine.Instant(endTimeout)
	c.spawn(ctx, func() func() {
		limited, cancel := context.WithTimeout(ctx, endTimeout)
		defer cancel()
		ended, err := c.End(limited, regionID, ts)
		return func() {
			a.running--
			a.next[regionID] = c.Clock()
			if ended == 0 || err != nil {
				a.next[regionID] += patience
			}
			c.beginSweeps(ctx)
		}
	})
}
