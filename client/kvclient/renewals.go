package kvclient

import (
	"context"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/waitline"
)

// Renewals that arrive while another one is in progress share the next transaction, which costs the cluster
// little more than a single renewal. A group makes only one short attempt. Each lease that it does not renew
// is then renewed alone, so a lease that conflicts or has ended never fails the others. It does no harm if
// both attempts are applied.
const (
	// maxJoined keeps a group small enough for a commit in one phase.
	maxJoined = 64
	// joinTimeout limits the wait for the previous group together with the attempt.
	joinTimeout = lease.MinTTL / 4
)

type renewals struct {
	line    waitline.Lines[struct{}]
	running sync.WaitGroup
	mu      sync.Mutex
	// open is the group that the next renewal joins, or nil.
	open *renewalGroup
}

type renewalGroup struct {
	ids []lease.ID
	// renewed may be read once done is closed.
	renewed map[lease.ID]lease.Info
	done    chan struct{}
}

// renewFunc renews leases in a transaction that begins during the call, and returns the renewed ones.
type renewFunc func(context.Context, []lease.ID) map[lease.ID]lease.Info

// together tries to renew a lease in a group, unless the caller has too little time for two attempts.
func (r *renewals) together(ctx context.Context, id lease.ID, renew renewFunc) (info lease.Info, ok bool) {
	if deadline, limited := ctx.Deadline(); limited && time.Until(deadline) < lease.MinTTL {
		return info, false
	}
	short, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	g, first := r.join(id)
	if first {
		end, err := r.begin(short, g)
		if err != nil {
			return info, false
		}
		if len(g.ids) == 1 { // nothing is shared, so a second attempt would be no faster
			defer end()
			info, ok = renew(ctx, g.ids)[id]
			return info, ok
		}
		r.running.Go(func() { // a commit in doubt outlasts its context
			defer end()
			g.renewed = renew(short, g.ids)
		})
	}
	select {
	case <-g.done:
		info, ok = g.renewed[id]
	case <-short.Done():
	}
	return info, ok
}

func (r *renewals) join(id lease.ID) (g *renewalGroup, first bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if first = r.open == nil || len(r.open.ids) == maxJoined; first {
		r.open = &renewalGroup{done: make(chan struct{})}
	}
	r.open.ids = append(r.open.ids, id)
	return r.open, first
}

// begin waits until a group is first in the line, and then admits no more members. The TTL counts from the
// beginning of the transaction, so the lease of a later member could expire early.
func (r *renewals) begin(ctx context.Context, g *renewalGroup) (end func(), err error) {
	place := r.line.Take(ctx, struct{}{})
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open == g {
		r.open = nil
	}
	if place == nil {
		close(g.done)
		return nil, ctx.Err()
	}
	return func() { place.Leave(); close(g.done) }, nil
}

// renewAll is a renewFunc. It drops errors, because each lease's own attempt reports them.
func (c *Client) renewAll(ctx context.Context, ids []lease.ID) map[lease.ID]lease.Info {
	if c.Raw() {
		return nil
	}
	start, err := c.Timestamp(ctx)
	if err != nil {
		return nil
	}
	renewed, _ := lease.Begin(c.leases, start).RenewAll(ctx, ids)
	return renewed
}
