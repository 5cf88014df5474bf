package pdapi

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// SafePoints returns the safe points of gc, and the services that hold them back.
func (c *Client) SafePoints(ctx context.Context) (res api.SafePoints, err error) {
	return res, c.get(ctx, "/gc/safepoint", &res)
}

// Collection returns the current or latest gc.
func (c *Client) Collection(ctx context.Context) (res api.GCRun, err error) {
	return res, c.own(ctx, "/gc", &res)
}

// Collect starts a gc that keeps the snapshots of this period before now. If one is running, Collect returns
// that one.
func (c *Client) Collect(ctx context.Context, keep time.Duration) (res api.GCRun, err error) {
	return res, c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/gc/run", api.GCRequest{Keep: keep.String()}, &res)
}

// SetLifeTime sets how long old versions stay readable: a duration such as "24h", or api.DefaultLifeTime.
func (c *Client) SetLifeTime(ctx context.Context, keep string) (res api.GCRun, err error) {
	return res, c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/gc/keep", api.GCRequest{Keep: keep}, &res)
}

// RecordRevert records a revert in the audit log.
func (c *Client) RecordRevert(ctx context.Context, r api.Revert) error {
	return c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/reverts", r, new(string))
}

// ResumeCollecting makes the scheduler run gc again, after a client ran it.
func (c *Client) ResumeCollecting(ctx context.Context) (res api.GCRun, err error) {
	return res, c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/gc/resume", nil, &res)
}

// DropBarrier removes the barrier of a service.
func (c *Client) DropBarrier(ctx context.Context, service string) error {
	var said string
	return c.do(ctx, http.MethodDelete, "/gc/safepoint/"+url.PathEscape(service), nil, &said)
}
