package kvclient

import (
	"context"
	"slices"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/errcode"
)

// A request that only puts, deletes and adds within one region depends on no read, and the store orders it
// among the other writes of its keys. So it takes no turn in this client: a store can put the writes of a hot
// key into one raft entry only if they arrive together.

// isBlind reports whether a store can apply a valid request without a read of this client.
func (c *Client) isBlind(ctx context.Context, r *Request) bool {
	if c.Raw() || len(r.Checks) > 0 || r.Receipt != nil || r.Has(Get) || slices.ContainsFunc(r.Ops, r.expires) {
		return false
	}
	keys := r.Keys()
	return len(keys) == len(r.Ops) && c.keys.InOneRegion(ctx, keys[0], keys[len(keys)-1])
}

// applyBlind makes one attempt. It can have a conflict after a split.
func (c *Client) applyBlind(ctx context.Context, r *Request) (Result, error) {
	var terms keyclient.Terms
	if r.Computes() {
		terms.Sums = make(map[string][]byte)
	}
	commitTS, err := c.begin(r, terms).Commit(ctx, false)
	if err != nil {
		return Result{}, err
	}
	res := r.resultAt(commitTS)
	if err := c.setSums(ctx, r, res, terms.Sums); err != nil {
		return Result{}, errcode.Errorf(errcode.Undetermined, "the request was applied, but its sums cannot be read: %v", err)
	}
	return res, nil
}

// setSums sets the values of the adds of a committed request. It reads those that the commit has not
// returned: no other write of their keys has its commit timestamp.
func (c *Client) setSums(ctx context.Context, r *Request, res Result, known map[string][]byte) error {
	var missing []keyclient.Row
	for _, op := range r.Ops {
		if op.Kind.Computes() && known[string(op.Key)] == nil {
			missing = append(missing, keyclient.Row{Key: op.Key})
		}
	}
	if len(missing) > 0 {
		ctx, cancel := c.conn.Outlast(ctx)
		defer cancel()
		if err := c.keys.Fill(ctx, keyclient.Snapshot{TS: res.Timestamp}, missing); err != nil {
			return err
		}
	}
	for _, row := range missing {
		known[string(row.Key)] = row.Value
	}
	for i, op := range r.Ops {
		if op.Kind.Computes() {
			res.Rows[i].Value = known[string(op.Key)]
		}
	}
	return nil
}
