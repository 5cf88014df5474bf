package pdapi

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// Keyspaces returns all keyspaces.
func (c *Client) Keyspaces(ctx context.Context) ([]api.Keyspace, error) {
	var res api.Keyspaces
	err := c.doAt(ctx, http.MethodGet, api.KeyspacePrefix, nil, &res)
	return res.Keyspaces, err
}

// Keyspace returns the keyspace with a name.
func (c *Client) Keyspace(ctx context.Context, name string) (res api.Keyspace, err error) {
	return res, c.doAt(ctx, http.MethodGet, keyspacePath(name), nil, &res)
}

func keyspacePath(name string) string { return api.KeyspacePrefix + "/" + url.PathEscape(name) }

// CreateKeyspace creates a keyspace, and returns when clients can use it.
func (c *Client) CreateKeyspace(ctx context.Context, name string) (api.Keyspace, error) {
	return c.CreateConfiguredKeyspace(ctx, api.NewKeyspace{Name: name})
}

// CreateConfiguredKeyspace is CreateKeyspace with a configuration, which is saved atomically with the
// keyspace.
func (c *Client) CreateConfiguredKeyspace(ctx context.Context, k api.NewKeyspace) (res api.Keyspace, err error) {
	patient := *c // regions are split meanwhile
	patient.http.Timeout = time.Minute
	return res, patient.doAt(ctx, http.MethodPost, api.KeyspacePrefix, k, &res)
}

// SetKeyspaceState enables or disables a keyspace, or begins to delete it.
func (c *Client) SetKeyspaceState(ctx context.Context, name string, to api.KeyspaceState) (
	res api.Keyspace, err error,
) {
	change := api.ChangeKeyspace{State: string(to)}
	return res, c.doAt(ctx, http.MethodPut, keyspacePath(name)+"/state", change, &res)
}

// ConfigureKeyspace sets an item of a keyspace's configuration.
func (c *Client) ConfigureKeyspace(ctx context.Context, name, item, value string) (res api.Keyspace, err error) {
	change := api.ConfigureKeyspace{Config: map[string]*string{item: &value}}
	return res, c.doAt(ctx, http.MethodPatch, keyspacePath(name)+"/config", change, &res)
}

// LimitKeyspace changes limits of a keyspace.
func (c *Client) LimitKeyspace(ctx context.Context, name string, change api.LimitKeyspace) (
	res api.Keyspace, err error,
) {
	return res, c.doAt(ctx, http.MethodPatch, keyspacePath(name)+"/limits", change, &res)
}
