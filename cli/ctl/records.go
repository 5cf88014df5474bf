package ctl

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/tikv/client-go/v2/rawkv"
	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/internal/errcode"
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
	putAll(ctx context.Context, rows []rowfile.Row) error
	del(ctx context.Context, keys [][]byte) error
	delRange(ctx context.Context, r keyrange.Range) error
	// ttl returns the seconds after which a key expires, 0 if it never does, and nil if there is no such key.
	ttl(ctx context.Context, key []byte) (*uint64, error)
	// mayExpire reports whether a key of a range can have a TTL or a lease. The timeout is for each request.
	mayExpire(ctx context.Context, r keyrange.Range, timeout time.Duration) (bool, error)
	// withDeadlines sets the deadlines of rows of a page. It leaves out the keys of leases, and counts them.
	withDeadlines(ctx context.Context, rows []rowfile.Row) (_ []rowfile.Row, leased int, _ error)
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

func (r rawRecords) putAll(ctx context.Context, rows []rowfile.Row) error {
	keys, values, ttls := make([][]byte, len(rows)), make([][]byte, len(rows)), make([]uint64, len(rows))
	for i, row := range rows {
		if keys[i], values[i] = row.Key, row.Value; !row.Expires.IsZero() {
			ttls[i] = uint64(max(1, time.Until(row.Expires).Round(time.Second)/time.Second))
		}
	}
	if slices.Max(ttls) == 0 {
		ttls = nil
	}
	return rawclient.Once(ctx, func(ctx context.Context) error { return r.BatchPutWithTTL(ctx, keys, values, ttls) })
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

// mayExpire asks for a TTL, because a cluster of TiKV shows its setting in no other way.
func (r rawRecords) mayExpire(ctx context.Context, of keyrange.Range, timeout time.Duration) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := r.ttl(ctx, append(slices.Clip(of.Start), 0)) // an empty key may be refused
	if err != nil && errcode.LacksTTL(err.Error()) {
		return false, nil
	}
	return true, err
}

// withDeadlines needs a request for each key, because a scan returns no TTLs.
func (r rawRecords) withDeadlines(ctx context.Context, rows []rowfile.Row) ([]rowfile.Row, int, error) {
	var asking errgroup.Group
	ended := make([]bool, len(rows)) // since the scan
	asking.SetLimit(64)
	for i := range rows {
		asking.Go(func() error {
			var ttl *uint64
			err := rawclient.AtRate(ctx, func(ctx context.Context) (err error) {
				ttl, err = r.ttl(ctx, rows[i].Key)
				return err
			})
			if ended[i] = ttl == nil; !ended[i] && *ttl > 0 {
				rows[i].Expires = time.Unix(time.Now().Unix()+int64(min(*ttl, longestTTL)), 0)
			}
			return err
		})
	}
	err := asking.Wait()
	var kept []rowfile.Row
	for i, row := range rows {
		if !ended[i] {
			kept = append(kept, row)
		}
	}
	return kept, 0, err
}

// longestTTL is about 290 years in seconds, the most that a time.Duration holds.
const longestTTL = uint64(math.MaxInt64 / time.Second)
