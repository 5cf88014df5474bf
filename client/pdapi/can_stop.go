package pdapi

import (
	"context"
	"net/url"
	"strconv"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// CanStop reports whether all regions keep a majority that has caught up if some stores stop. It does not
// rely on the unreachable stores.
func (c *Client) CanStop(ctx context.Context, stopping, unreachable []uint64) (res api.CanStop, err error) {
	query := make(url.Values)
	for _, id := range stopping {
		query.Add("store", strconv.FormatUint(id, 10))
	}
	for _, id := range unreachable {
		query.Add("unreachable", strconv.FormatUint(id, 10))
	}
	return res, c.own(ctx, "/can-stop?"+query.Encode(), &res)
}
