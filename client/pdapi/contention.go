package pdapi

import (
	"context"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// Contention returns the keys at which transactions have lost the most time lately.
func (c *Client) Contention(ctx context.Context) (res api.Contention, err error) {
	return res, c.own(ctx, "/contention", &res)
}
