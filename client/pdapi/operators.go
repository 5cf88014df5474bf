package pdapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// Operators returns the running operators; with kinds, only those of one of these kinds.
func (c *Client) Operators(ctx context.Context, kinds []string) ([]api.Operator, error) {
	query := url.Values{"object": {"true"}}
	if len(kinds) > 0 {
		query["kind"] = kinds
	}
	var res []api.Operator
	return res, c.get(ctx, "/operators?"+query.Encode(), &res)
}

// Operator returns a region's current operator, or its last one.
func (c *Client) Operator(ctx context.Context, region uint64) (api.Operator, error) {
	var res api.Operator
	return res, c.get(ctx, fmt.Sprintf("/operators/%d?object=true", region), &res)
}

// OperatorHistory returns the operators that ended since a time, the latest first.
func (c *Client) OperatorHistory(ctx context.Context, since time.Time) ([]api.Operator, error) {
	var res []api.Operator
	return res, c.get(ctx, fmt.Sprintf("/operators/records?object=true&from=%d", since.Unix()), &res)
}

// AddOperator starts an operator.
func (c *Client) AddOperator(ctx context.Context, req api.OperatorRequest) (string, error) {
	return c.tell(ctx, http.MethodPost, "/operators", req)
}

// CancelOperator cancels a region's operator.
func (c *Client) CancelOperator(ctx context.Context, region uint64) (string, error) {
	return c.tell(ctx, http.MethodDelete, fmt.Sprintf("/operators/%d", region), nil)
}
