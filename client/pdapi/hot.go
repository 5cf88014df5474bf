package pdapi

import (
	"context"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// HotRegions returns the regions with the most traffic; what is "read" or "write".
func (c *Client) HotRegions(ctx context.Context, what string) (api.HotRegions, error) {
	var res api.HotRegions
	return res, c.get(ctx, "/hotspot/regions/"+what, &res)
}

// StoreFlow returns the traffic of all stores.
func (c *Client) StoreFlow(ctx context.Context) (api.StoreFlow, error) {
	var res api.StoreFlow
	return res, c.get(ctx, "/hotspot/stores", &res)
}
