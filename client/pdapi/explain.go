package pdapi

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// ClusterHealth returns the state of the whole cluster.
func (c *Client) ClusterHealth(ctx context.Context) (res api.Health, err error) {
	return res, c.own(ctx, "/health", &res)
}

// ExplainRegion explains a region.
func (c *Client) ExplainRegion(ctx context.Context, id uint64) (res api.ExplainedRegion, err error) {
	return res, c.own(ctx, fmt.Sprintf("/explain/region/%d", id), &res)
}

// ExplainKey explains the region that holds a key.
func (c *Client) ExplainKey(ctx context.Context, key []byte) (res api.ExplainedRegion, err error) {
	return res, c.own(ctx, "/explain/key?hex="+hex.EncodeToString(key), &res)
}

// ExplainBalance explains the balance between stores.
func (c *Client) ExplainBalance(ctx context.Context) (res api.ExplainedBalance, err error) {
	return res, c.own(ctx, "/explain/balance", &res)
}

func (c *Client) own(ctx context.Context, path string, into any) error {
	return c.doAt(ctx, http.MethodGet, api.OwnPrefix+path, nil, into)
}
