package revert

import (
	"context"
	"iter"
	"time"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Past returns the keys of a client as they were at a timestamp.
func Past(c *kvclient.Client, ts uint64) Source { return snapshot{c, ts} }

type snapshot struct {
	client *kvclient.Client
	ts     uint64
}

// Timestamp implements Source.
func (s snapshot) Timestamp() uint64 { return s.ts }

// Rows implements Source.
func (s snapshot) Rows(ctx context.Context, keys keyrange.Range, visit func(key, value []byte) error) error {
	for rows, err := range s.scan(ctx, keyclient.Scan{Range: keys}) {
		for i := 0; i < len(rows) && err == nil; i++ {
			err = visit(rows[i].Key, rows[i].Value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Expiries implements Source.
func (s snapshot) Expiries(ctx context.Context, rows []keyclient.Row) (ends map[string]lease.Expiry, err error) {
	if len(rows) == 0 {
		return nil, nil
	}
	keys := make([][]byte, len(rows))
	for i, row := range rows {
		keys[i] = row.Key
	}
	err = request(ctx, func(ctx context.Context) (err error) {
		ends, err = lease.Begin(s.client.LeaseStore(), s.ts).Expiries(ctx, keys)
		return err
	})
	return ends, err
}

// scan yields the rows of a scan step by step. The timeout is for each step, and pauses while the caller has
// the rows. A separate scan for each page would be simpler, but would lose the client's prefetches.
func (s snapshot) scan(ctx context.Context, q keyclient.Scan) iter.Seq2[[]keyclient.Row, error] {
	return func(yield func([]keyclient.Row, error) bool) {
		err := kvclient.AtRate(ctx, func(ctx context.Context) error {
			ctx, cancel := context.WithCancelCause(ctx)
			defer cancel(nil)
			timeout := time.AfterFunc(requestTimeout, func() { cancel(context.DeadlineExceeded) })
			defer timeout.Stop()
			return s.client.Keys().Walk(ctx, keyclient.Snapshot{TS: s.ts}, q, func(rows []keyclient.Row) (bool, error) {
				if len(rows) == 0 {
					return true, nil
				}
				timeout.Stop()
				defer timeout.Reset(requestTimeout)
				q.Start = keyrange.After(rows[len(rows)-1].Key)
				return yield(rows, nil), nil
			})
		})
		if err != nil {
			yield(nil, err)
		}
	}
}
