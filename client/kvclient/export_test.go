//go:build e2e

package kvclient

import (
	"context"

	"github.com/shoal-kv/shoal/client/keyclient"
)

// TakeTurn acts like a write of a key that is in progress.
func (c *Client) TakeTurn(ctx context.Context, key string) (release func(), err error) {
	return c.writes.Take(ctx, key).Leave, ctx.Err()
}

// Intercept puts a test between the client and the stores.
func (c *Client) Intercept(wrap func(keyclient.Env) keyclient.Env) { c.reads.Env = wrap(c.reads.Env) }
