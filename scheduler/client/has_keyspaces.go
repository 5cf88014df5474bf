package client

import (
	"context"
	stderrors "errors"
	"strings"
)

// HasKeyspaces reports whether the cluster has any keyspace. It needs no grant: the refusal to open a
// keyspace shows that there is one.
func (c *Client) HasKeyspaces(ctx context.Context) (bool, error) {
	_, err := c.KeyspaceID(ctx, "DEFAULT")
	if refused, ok := stderrors.AsType[*Error](err); ok {
		return !strings.Contains(refused.Message, "this cluster has none"), nil
	}
	return err == nil, err
}
