package pdapi

import (
	"context"
	"net/http"
	"net/url"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// UseLeases makes the cluster end the leases of a keyspace, or with an empty name those of API version 1.
func (c *Client) UseLeases(ctx context.Context, keyspace string) (use api.LeaseUse, err error) {
	path := api.OwnPrefix + "/leases/use"
	if keyspace != "" {
		path += "/" + url.PathEscape(keyspace)
	}
	err = c.doAt(ctx, http.MethodPost, path, nil, &use)
	return use, err
}

// SuspendLeases stops renewals and expiry for as long as the barrier of a restore is set.
func (c *Client) SuspendLeases(ctx context.Context, q api.SuspendLeases) error {
	return c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/leases/suspend", q, new(string))
}

// ResumeLeases reports that the barrier of a restore has been removed.
func (c *Client) ResumeLeases(ctx context.Context) error {
	return c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/leases/resume", nil, new(string))
}
