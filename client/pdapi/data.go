package pdapi

import (
	"context"
	"net/http"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// Data returns the kind of data that the cluster holds.
func (c *Client) Data(ctx context.Context) (res api.Data, err error) {
	return res, c.own(ctx, "/data", &res)
}

// ForgetData starts the change after which an emptied cluster can hold another kind of data.
func (c *Client) ForgetData(ctx context.Context) (res api.Data, err error) {
	return res, c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/data/forget", nil, &res)
}

// ReserveKeyspaces starts the change of a cluster with transactions to one with keyspaces.
func (c *Client) ReserveKeyspaces(ctx context.Context) (res api.Data, err error) {
	return res, c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/data/keyspaces", nil, &res)
}
