package kvclient

import (
	"context"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/client/lease"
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
	turn queue[struct{}]
	mu   sync.Mutex
	// open is the group that the next renewal joins, or nil.
	open *renewalGroup
}

type renewalGroup struct {
	ids []lease.ID
	// renewed may be read once done is closed.
	renewed map[lease.ID]lease.Info
	done    chan struct{}
}

// renewFunc renews leases in a transaction that begins during the call, and returns those that it has renewed.
type renewFunc func(context.Context, []lease.ID) map[lease.ID]lease.Info

// together tries to renew a lease in a group. The group's first caller does the work.
func (r *renewals) together(ctx context.Context, id lease.ID, renew renewFunc) (info lease.Info, ok bool) {
	g, first := r.join(id)
	if first {
		r.run(ctx, g, renew)
	}
	select {
	case <-g.done:
		info, ok = g.renewed[id]
	case <-time.After(joinTimeout):
	case <-ctx.Done():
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

// run closes the group before its transaction begins. The TTL counts from that beginning, so the lease of a
// later member could expire early.
func (r *renewals) run(ctx context.Context, g *renewalGroup, renew renewFunc) {
	defer close(g.done)
	short, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	release, err := r.turn.take(short, struct{}{}, 1)
	r.mu.Lock()
	if r.open == g {
		r.open = nil
	}
	r.mu.Unlock()
	if err != nil {
		return
	}
	defer release()
	g.renewed = renew(short, g.ids)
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
