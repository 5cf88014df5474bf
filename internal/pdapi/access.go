package pdapi

import (
	"context"
	"net/http"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Access returns the grants of all certificates.
func (c *Client) Access(ctx context.Context) (res api.Access, err error) {
	return res, leading(c.own(ctx, "/access", &res))
}

// Grant gives a right to the owner of a certificate.
func (c *Client) Grant(ctx context.Context, g access.Grant) (res api.Access, err error) {
	return res, leading(c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/access/grant", g, &res))
}

// Revoke removes grants of a certificate.
func (c *Client) Revoke(ctx context.Context, r access.Revocation) (res api.Access, err error) {
	return res, leading(c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/access/revoke", r, &res))
}

// SetAccessMode determines what happens to requests that no grant allows.
func (c *Client) SetAccessMode(ctx context.Context, mode access.Mode) (res api.Access, err error) {
	return res, leading(c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/access/mode", api.AccessMode{Mode: mode}, &res))
}
