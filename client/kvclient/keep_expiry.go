package kvclient

import (
	"bytes"
	"context"
	"slices"

	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
)

// This file implements Request.KeepExpiry. A store that computes a value does not know whether the key
// expires: that is in another row, which names the version that it applies to. So the client reads that row,
// and writes it again together with the new value.

func (r *Request) keepsExpiry() bool { return r.KeepExpiry && r.Computes() }

// keepingKeys returns the keys that keep their expiry: the request computes their values, and nothing else.
func (r *Request) keepingKeys() (keys [][]byte) {
	if !r.keepsExpiry() {
		return nil
	}
	return slices.DeleteFunc((&Request{Ops: r.Ops}).keys(Add, Max, Min), func(key []byte) bool {
		return slices.ContainsFunc(r.Ops, func(op Op) bool {
			return bytes.Equal(op.Key, key) && (op.Kind == Put || op.Kind == Delete || r.expires(op))
		})
	})
}

// keepExpiries adds a put for each of these keys that has a TTL or a lease.
func (l *leasing) keepExpiries(ctx context.Context) error {
	if l == nil {
		return nil
	}
	keys := l.request.keepingKeys()
	if len(keys) == 0 {
		return nil
	}
	ends, err := l.txn.Expiries(ctx, keys)
	if err != nil {
		return err
	}
	for _, key := range keys {
		end, expires := ends[string(key)]
		if end.Lease != 0 {
			if err := l.txn.Check(ctx, end.Lease); err != nil {
				return err
			}
		}
		if expires {
			l.puts = append(l.puts, lease.Put{Key: key, Lease: end.Lease, Deadline: end.Deadline})
			l.kept = append(l.kept, len(l.puts)-1)
		}
	}
	return nil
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
