package kvclient

import (
	"context"
	"slices"

	"github.com/shoal-kv/shoal/client/lease"
)

// fence is the part of an attempt that keeps it from locking an expired key; see lease.Txn.DeleteExpired. It
// is nil for a request that writes each key that it reads, and then does nothing.
type fence struct {
	txn *lease.Txn
	// locked are the keys that the request reads, and does not write.
	locked map[string]bool
}

func (c *Client) beginFence(r *Request, start uint64) *fence {
	if c.Raw() || !r.Writes() {
		return nil
	}
	locked := make(map[string]bool)
	for _, key := range r.reads() {
		locked[string(key)] = true
	}
	for _, op := range r.Ops {
		if op.Kind != Get {
			delete(locked, string(op.Key))
		}
	}
	if len(locked) == 0 {
		return nil
	}
	return &fence{txn: lease.Begin(c.leases, start), locked: locked}
}

// reads returns rows that the attempt reads together with its own keys, which saves a round trip.
func (f *fence) reads() (keys [][]byte) {
	if f == nil || len(f.locked) != 1 {
		return nil
	}
	for key := range f.locked {
		keys = append(keys, lease.BindingKey([]byte(key)))
	}
	return keys
}

// check returns a conflict if it has deleted a key that the attempt has read. own are the rows of the
// request's reads, and extra includes those of f.reads.
func (f *fence) check(ctx context.Context, own, extra []Row) error {
	if f == nil {
		return nil
	}
	present := slices.DeleteFunc(slices.Clone(own), func(r Row) bool { return r.Value == nil || !f.locked[string(r.Key)] })
	f.txn.Preload(leaseRows(extra...))
	return f.txn.DeleteExpired(ctx, leaseRows(present...))
}
