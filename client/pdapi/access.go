package pdapi

import (
	"context"
	"net/http"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Access returns the grants of all certificates.
func (c *Client) Access(ctx context.Context) (res api.Access, err error) {
	return res, c.own(ctx, "/access", &res)
}

// Grant gives a right to the owner of a certificate.
func (c *Client) Grant(ctx context.Context, g access.Grant) (res api.Access, err error) {
	return res, c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/access/grant", g, &res)
}

// Revoke removes grants of a certificate.
func (c *Client) Revoke(ctx context.Context, r access.Revocation) (res api.Access, err error) {
	return res, c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/access/revoke", r, &res)
}

// SetAccessMode determines what happens to requests that no grant allows.
func (c *Client) SetAccessMode(ctx context.Context, q api.AccessMode) (res api.Access, err error) {
	return res, c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/access/mode", q, &res)
}

// RevokeKey revokes the public key of a certificate, or undoes that.
func (c *Client) RevokeKey(ctx context.Context, q api.KeyRevocation) (res api.Access, err error) {
	return res, c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/access/revoke-key", q, &res)
}

// Checklist compares the cluster with the security checklist for production.
func (c *Client) Checklist(ctx context.Context) (res api.Checklist, err error) {
	return res, c.own(ctx, "/health/security", &res)
}

// AuditTrail reads records of one scheduler.
func (c *Client) AuditTrail(ctx context.Context, m api.Member, q audit.Query, into *audit.Excerpt) error {
	err := errors.Errorf("%s has no address for clients", m.Name)
	patient := *c // it may read all its files; ctx limits the time
	patient.http.Timeout = 0
	for _, at := range m.ClientURLs {
		url := c.security.URL(at) + api.OwnPrefix + audit.Path + "?" + q.Encode()
		if err = patient.ask(ctx, http.MethodGet, url, nil, into); err == nil {
			break
		}
	}
	return err
}
