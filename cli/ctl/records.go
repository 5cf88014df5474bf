package ctl

import (
	"context"

	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// records are the keys and values of a cluster: raw ones, or those of transactions (records_txn.go).
type records interface {
	// get returns nil if there is no such key.
	get(ctx context.Context, key []byte) ([]byte, error)
	// page returns the first rows of a range, and fewer only at its end.
	page(ctx context.Context, of *pages, rows int) (keys, values [][]byte, err error)
	// put sets one key, which expires after ttl seconds; 0 means never.
	put(ctx context.Context, key, value []byte, ttl uint64) error
	// putAll sets many keys. If a key occurs twice, its last value remains.
	putAll(ctx context.Context, keys, values [][]byte) error
	del(ctx context.Context, keys [][]byte) error
	delRange(ctx context.Context, r keyrange.Range) error
	// ttl returns the seconds after which a key expires, 0 if it never does, and nil if there is no such key.
	ttl(ctx context.Context, key []byte) (*uint64, error)
}

// rawRecords accesses raw keys. Its requests are independent of each other. It never repeats a write that may
// have arrived.
type rawRecords struct{ *rawkv.Client }

func (r rawRecords) get(ctx context.Context, key []byte) ([]byte, error) { return r.Get(ctx, key) }

func (r rawRecords) page(ctx context.Context, of *pages, rows int) (keys, values [][]byte, err error) {
	var opts []rawkv.RawOption
	if of.keysOnly {
		opts = append(opts, rawkv.ScanKeyOnly())
	}
	if of.reverse {
		return r.ReverseScan(ctx, of.Start, of.End, rows, opts...)
	}
	return r.Scan(ctx, of.Start, of.End, rows, opts...)
}

func (r rawRecords) put(ctx context.Context, key, value []byte, ttl uint64) error {
	return rawclient.Once(ctx, func(ctx context.Context) error { return r.PutWithTTL(ctx, key, value, ttl) })
}

func (r rawRecords) putAll(ctx context.Context, keys, values [][]byte) error {
	return rawclient.Once(ctx, func(ctx context.Context) error { return r.BatchPut(ctx, keys, values) })
}

func (r rawRecords) del(ctx context.Context, keys [][]byte) error {
	return rawclient.Once(ctx, func(ctx context.Context) error { return r.BatchDelete(ctx, keys) })
}

func (r rawRecords) delRange(ctx context.Context, of keyrange.Range) error {
	return rawclient.Once(ctx, func(ctx context.Context) error { return r.DeleteRange(ctx, of.Start, of.End) })
}

func (r rawRecords) ttl(ctx context.Context, key []byte) (*uint64, error) {
	return r.GetKeyTTL(ctx, key)
}
