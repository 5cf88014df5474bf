package ctl

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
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
	// delRange deletes the keys of a range. It counts them if it must read them, which is not so for raw keys.
	delRange(ctx context.Context, r keyrange.Range, deleted *keyCount) error
	// ttl returns the seconds after which a key expires, 0 if it never does, and nil if there is no such key.
	ttl(ctx context.Context, key []byte) (*uint64, error)
	// mayExpire reports whether a key of a range can have a TTL or a lease. The timeout is for each request.
	mayExpire(ctx context.Context, r keyrange.Range, timeout time.Duration) (bool, error)
	// withDeadlines sets the deadlines of rows of a page. It leaves out the keys of leases, and counts them.
	withDeadlines(ctx context.Context, rows []rowfile.Row) (_ []rowfile.Row, leased int, _ error)
}

// rawRecords accesses raw keys. Its requests are independent of each other. It never repeats a write that may
// have arrived.
type rawRecords struct {
	keys *keyclient.Client
	// timeout limits each of the many requests that delete a range or read the deadlines of a page.
	timeout time.Duration
}

// atRate makes one of many requests, with its own timeout. It also waits for the rates of the keyspace,
// because the earlier requests have used them up.
func atRate(ctx context.Context, timeout time.Duration, request func(context.Context) error) error {
	return kvclient.AtRate(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		err := request(ctx)
		if errcode.Of(err) == errcode.Throttled {
			return err
		}
		return withoutAdvice(ctx, err)
	})
}

func (r rawRecords) get(ctx context.Context, key []byte) ([]byte, error) {
	value, err := r.keys.RawGet(ctx, key)
	return value, withoutAdvice(ctx, err)
}

func (r rawRecords) page(ctx context.Context, of *pages, rows int) (keys, values [][]byte, err error) {
	return of.walk(ctx, r.keys, keyclient.Snapshot{}, rows, of.ascending())
}

// rawOutcome records whether a raw write may have changed a key, and removes the client's advice from the
// error after a lost answer.
func rawOutcome(ctx context.Context, err error) error {
	if err == nil || errcode.Of(err) == errcode.Undetermined {
		noteWrite(ctx)
	}
	if errors.Is(err, keyclient.ErrAnswerLost) {
		return errcode.Errorf(errcode.Undetermined, "%v", errors.Unwrap(err))
	}
	return err
}

// put waits while the disks are full.
func (r rawRecords) put(ctx context.Context, key, value []byte, ttl uint64) error {
	row := keyclient.Row{Key: key, Value: append([]byte{}, value...)} // a nil value would delete the key
	for {
		err := r.keys.RawWrite(ctx, row, nil, ttl)
		if !errors.Is(err, keyclient.ErrDisksFull) || !wait.Sleep(ctx, retryPause) {
			return withoutAdvice(ctx, rawOutcome(ctx, err))
		}
	}
}

func (r rawRecords) putAll(ctx context.Context, rows []rowfile.Row) error {
	puts := make([]keyclient.RawPut, len(rows))
	for i, row := range rows {
		if puts[i].Key, puts[i].Value = row.Key, row.Value; !row.Expires.IsZero() {
			puts[i].TTL = uint64(max(1, time.Until(row.Expires).Round(time.Second)/time.Second))
		}
	}
	return withoutAdvice(ctx, rawOutcome(ctx, r.keys.RawPutAll(ctx, puts)))
}

func (r rawRecords) del(ctx context.Context, keys [][]byte) error {
	return withoutAdvice(ctx, rawOutcome(ctx, r.keys.RawDeleteAll(ctx, keys)))
}

func (r rawRecords) delRange(ctx context.Context, of keyrange.Range, _ *keyCount) (err error) {
	for ended := false; !ended && err == nil; {
		err = atRate(ctx, r.timeout, func(ctx context.Context) (err error) {
			of, ended, err = r.keys.RawDeleteRange(ctx, of)
			return rawOutcome(ctx, err)
		})
	}
	return err
}

func (r rawRecords) ttl(ctx context.Context, key []byte) (*uint64, error) {
	ttl, found, err := r.keys.RawTTL(ctx, key)
	if err != nil || !found {
		return nil, withoutAdvice(ctx, err)
	}
	return &ttl, nil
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
	asking, ctx := errgroup.WithContext(ctx)
	ended := make([]bool, len(rows)) // since the scan
	asking.SetLimit(64)
	for i := range rows {
		asking.Go(func() error {
			return atRate(ctx, r.timeout, func(ctx context.Context) error {
				ttl, found, err := r.keys.RawTTL(ctx, rows[i].Key)
				if ended[i] = !found; ttl > 0 {
					rows[i].Expires = time.Unix(time.Now().Unix()+int64(min(ttl, longestTTL)), 0)
				}
				return err
			})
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
