package kvclient

import (
	"context"
	"slices"

	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
)

// An add, a max or a min keeps the TTL or the lease of its key. This file does that for a request whose
// values this client computes. For the other requests, package keyclient does it.

// keepingKeys returns the keys that keep their expiry: the request computes their values, and nothing else.
func (r *Request) keepingKeys() [][]byte {
	if !r.Computes() {
		return nil
	}
	replaced := make(map[string]bool)
	for _, op := range r.Ops {
		if op.Kind == Put || op.Kind == Delete || r.expires(op) {
			replaced[string(op.Key)] = true
		}
	}
	computed := (&Request{Ops: r.Ops}).keys(Add, Max, Min)
	return slices.DeleteFunc(computed, func(key []byte) bool { return replaced[string(key)] })
}

// keptBindings returns the rows that keepExpiries needs, which the attempt reads together with its own keys.
func (c *Client) keptBindings(r *Request) (keys [][]byte) {
	if c.Raw() {
		return nil
	}
	for _, key := range r.keepingKeys() {
		keys = append(keys, lease.BindingKey(key))
	}
	return keys
}

// keepExpiries adds the bindings of computed keys to an attempt's writes. own are the rows of the request's
// reads, and extra includes those of keptBindings.
func (c *Client) keepExpiries(ctx context.Context, start uint64, r *Request, own, extra, writes []Row) ([]Row, error) {
	if c.Raw() || !r.Computes() || len(writes) == 0 {
		return writes, nil
	}
	before, after := rowsByKey(own), rowsByKey(writes)
	var computed []lease.Computed
	for _, key := range r.keepingKeys() {
		computed = append(computed, lease.Computed{Row: leaseRows(before[string(key)])[0], Next: after[string(key)].Value})
	}
	txn := lease.Begin(c.leases, start)
	txn.Preload(leaseRows(extra...))
	rows, err := txn.Keep(ctx, computed)
	return appendWrites(writes, rows), err
}

func rowsByKey(rows []Row) map[string]Row {
	byKey := make(map[string]Row, len(rows))
	for _, row := range rows {
		byKey[string(row.Key)] = row
	}
	return byKey
}

// rawTTL returns the TTL of a request's raw writes. Such a request computes at most one key.
func (c *Client) rawTTL(ctx context.Context, r *Request, before []Row) (uint64, error) {
	if len(r.keepingKeys()) == 0 || before[0].Value == nil {
		return r.TTL, nil
	}
	ttl, _, err := c.keys.RawTTL(ctx, before[0].Key) // if the key has expired meanwhile, the swap fails
	if err != nil && errcode.LacksTTL(err.Error()) {
		return 0, nil
	}
	return ttl, err
}
