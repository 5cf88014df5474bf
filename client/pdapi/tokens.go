package pdapi

import (
	"context"
	"net/http"
	"net/url"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// Gateway returns what an HTTP gateway must know of the cluster.
func (c *Client) Gateway(ctx context.Context) (res api.Gateway, err error) {
	return res, c.own(ctx, "/gateway", &res)
}

// Tokens returns the bearer tokens that have not expired.
func (c *Client) Tokens(ctx context.Context) (res []api.Token, err error) {
	return res, c.own(ctx, "/access/tokens", &res)
}

// CreateToken saves the hash of a token.
func (c *Client) CreateToken(ctx context.Context, t api.NewToken) (res api.Token, err error) {
	return res, c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/access/tokens", t, &res)
}

// RevokeToken removes a token, and returns it.
func (c *Client) RevokeToken(ctx context.Context, id string) (res api.Token, err error) {
	return res, c.doAt(ctx, http.MethodDelete, api.OwnPrefix+"/access/tokens/"+url.PathEscape(id), nil, &res)
}
