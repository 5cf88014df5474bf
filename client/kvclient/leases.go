package kvclient

import (
	"context"
	"math"
	"math/rand/v2"
	"time"

	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/wait"
	stored "github.com/shoal-kv/shoal/proto/receipt"
)

var errRawLeases = errcode.Errorf(errcode.Unsupported, "leases are for the keys of transactions, and these keys are raw")

// onLeases runs an operation of package lease until it has a final result. It takes turns with this client's
// other requests for the contended keys.
func (c *Client) onLeases(ctx context.Context, do func(*lease.Txn) error, contended ...[]byte) error {
	if c.Raw() {
		return errRawLeases
	}
	_, err := c.inTurn(ctx, contended, func() (Result, error) {
		return c.repeat(ctx, func() (Result, error) {
			start, err := c.Timestamp(ctx)
			if err == nil {
				err = do(lease.Begin(c.leases, start))
			}
			return Result{}, err
		})
	})
	return err
}

// Grant makes a lease.
func (c *Client) Grant(ctx context.Context, ttl time.Duration) (info lease.Info, err error) {
	if err := lease.CheckTTL(ttl); err != nil {
		return info, errcode.Errorf(errcode.Invalid, "%v", err)
	}
	err = c.onLeases(ctx, func(t *lease.Txn) (err error) {
		info, err = t.Grant(ctx, 1+rand.N[lease.ID](math.MaxUint64), ttl)
		return err
	})
	return info, err
}

// Renew starts the TTL of a lease again. The error is NotFound if the lease has ended.
func (c *Client) Renew(ctx context.Context, id lease.ID) (info lease.Info, err error) {
	ctx = WithSource(ctx, stored.Renewal)
	info, renewed := c.renewals.together(ctx, id, c.renewAll)
	if renewed {
		return info, nil
	}
	err = c.onLeases(ctx, func(t *lease.Txn) (err error) {
		info, err = t.Renew(ctx, id)
		return err
	}, lease.RowKey(id))
	return info, err
}

// renewalRetry is the pause after a renewal has failed.
const renewalRetry = 50 * time.Millisecond

// KeepAlive renews a lease until ctx ends, or returns NotFound if the lease ends first. granted is the time
// before the request that made the lease. report receives the result of each renewal with the time at which
// it was sent, because the holder may count the TTL only from then on.
func (c *Client) KeepAlive(ctx context.Context, id lease.ID, granted time.Time, every, timeout time.Duration,
	report func(sent time.Time, err error),
) error {
	for next := granted.Add(every); wait.Sleep(ctx, time.Until(next)); {
		sent := time.Now()
		limited, cancel := context.WithTimeout(ctx, timeout)
		_, err := c.Renew(limited, id)
		cancel()
		if errcode.Of(err) == errcode.NotFound {
			return err
		}
		report(sent, err)
		next = sent.Add(every)
		if err != nil {
			next = time.Now().Add(renewalRetry)
		}
	}
	return nil
}

// Revoke ends a lease, and deletes its keys.
func (c *Client) Revoke(ctx context.Context, id lease.ID) error {
	ctx = WithSource(ctx, stored.Expiry)
	if err := c.onLeases(ctx, func(t *lease.Txn) error { return t.Revoke(ctx, id) }, lease.RowKey(id)); err != nil {
		return err
	}
	if err := c.onLeases(ctx, func(t *lease.Txn) error { return t.Remove(ctx, id) }); err != nil {
		return errcode.Errorf(errcode.Undetermined, "the lease has ended, and the cluster deletes its keys as soon as it can (%v)", err)
	}
	return nil
}

// Lease returns a lease with its keys.
func (c *Client) Lease(ctx context.Context, id lease.ID) (info lease.Info, keys [][]byte, err error) {
	err = c.onLeases(ctx, func(t *lease.Txn) (err error) {
		info, keys, err = t.Show(ctx, id)
		return err
	})
	return info, keys, err
}

// EndedLeases returns those of some leases that can get no keys any more.
func (c *Client) EndedLeases(ctx context.Context, ids []lease.ID) (ended []lease.ID, err error) {
	err = c.onLeases(ctx, func(t *lease.Txn) (err error) {
		ended, err = t.Unusable(ctx, ids)
		return err
	})
	return ended, err
}

// Leases returns a page of leases, as lease.Txn.List does.
func (c *Client) Leases(ctx context.Context, after lease.ID, limit int) (page []lease.Info, next lease.ID, err error) {
	err = c.onLeases(ctx, func(t *lease.Txn) (err error) {
		page, next, err = t.List(ctx, after, limit)
		return err
	})
	return page, next, err
}

// remainingTTL returns Row.TTL for a row of a transaction. It is at least 1 until the key is deleted.
func (c *Client) remainingTTL(ctx context.Context, s Snapshot, row Row) (uint64, error) {
	remaining, expires, err := lease.Begin(c.leases, s.TS).Remaining(ctx, leaseRows(row)[0])
	if !expires {
		return 0, err
	}
	return uint64(max(1, remaining.Round(time.Second)/time.Second)), nil
}
