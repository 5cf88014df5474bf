package client

import (
	"context"
	stderrors "errors"
	"strings"
)

// HasKeyspaces reports whether the cluster has any keyspace. It needs no grant, and leaves no refusal in the
// list of accesses, because it asks for a name that no keyspace can have.
func (c *Client) HasKeyspaces(ctx context.Context) (bool, error) {
	_, err := c.KeyspaceID(ctx, "")
	if refused, ok := stderrors.AsType[*Error](err); ok {
		return !strings.Contains(refused.Message, "this cluster has none"), nil
	}
	return err == nil, err
}
