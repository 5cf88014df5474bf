package pdapi

import (
	"context"
	"net/http"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// Fence returns the state of the cluster's fence.
func (c *Client) Fence(ctx context.Context) (f api.FenceStatus, err error) {
	err = c.doAt(ctx, http.MethodGet, api.OwnPrefix+"/fence", nil, &f)
	return f, err
}

// ChangeFence begins a new epoch of the fence.
func (c *Client) ChangeFence(ctx context.Context, q api.ChangeFence) (f api.FenceStatus, err error) {
	err = c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/fence", q, &f)
	return f, err
}

// ReportFence sends a report of the fence's holder. Repeating it does no harm.
func (c *Client) ReportFence(ctx context.Context, r api.FenceReport) error {
	return c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/fence/report", r, nil)
}
