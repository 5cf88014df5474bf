package pdapi

import (
	"context"
	"net/http"
	"net/url"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// below returns the end of a path that names a keyspace, which is empty for the keys of API version 1.
func below(separator, keyspace string) string {
	if keyspace == "" {
		return ""
	}
	return separator + url.PathEscape(keyspace)
}

// Consumers returns the consumers of a keyspace, or all consumers if its name is empty.
func (c *Client) Consumers(ctx context.Context, keyspace string) (all []api.Consumer, err error) {
	err = c.own(ctx, "/consumers"+below("/of/", keyspace), &all)
	return all, err
}

// HoldChanges reports the position of a consumer, so that gc keeps the changes after it.
func (c *Client) HoldChanges(ctx context.Context, keyspace string, h api.Hold) error {
	return c.doAt(ctx, http.MethodPost, api.OwnPrefix+"/consumers/hold"+below("/", keyspace), h, new(string))
}

// ForgetConsumer ends the hold of a consumer, and reports whether there was one.
func (c *Client) ForgetConsumer(ctx context.Context, keyspace, name string) (known bool, err error) {
	path := api.OwnPrefix + "/consumers/" + url.PathEscape(name) + below("/of/", keyspace)
	err = c.doAt(ctx, http.MethodDelete, path, nil, &known)
	return known, err
}
