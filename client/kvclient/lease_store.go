package kvclient

import (
	"context"
	stderrors "errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/internal/waitline"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// leaseStore implements lease.Store.
type leaseStore struct {
	client   *Client
	pd       *pdapi.Client
	keyspace string
	// limited gives a time limit to each request without a deadline. A program's calls must have none: like
	// those without a lease, they wait for a lock or for the end of an outage.
	limited bool
	// mark is the scheduler's last answer, or nil. asking lets one request renew it for all.
	mark   atomic.Pointer[answeredMark]
	asking waitline.Lines[struct{}]
}

type answeredMark struct {
	lease.Mark
	// after is a timestamp from before the request.
	after uint64
}

// LeaseStore returns the keys of a client for transactions, for a sweeper.
func (c *Client) LeaseStore() lease.Store { return c.limitedLeases }

// A sweeper's step has no time limit, because it may have to read gigabytes of values. Its single requests
// have these. A scan may have to pass many deleted versions.
const sweepTimeout, sweepScanTimeout = 5 * time.Second, time.Minute

func (s *leaseStore) withDefaultTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if _, has := ctx.Deadline(); has || !s.limited {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, d)
}

// smallRows returns the steps for rows of leases, which begin large. The requests of a sweeper follow each
// other, so on busy stores their number decides whether it keeps up with the renewals.
func smallRows() keyclient.Steps { return keyclient.Steps{First: MaxOps} }

// WithSource returns a context whose requests name a source of package receipt.
func WithSource(ctx context.Context, source string) context.Context {
	return keyclient.WithSource(ctx, source)
}

func leaseRows(rows ...Row) []lease.Row {
	converted := make([]lease.Row, len(rows))
	for i, r := range rows {
		converted[i] = lease.Row{Key: r.Key, Value: r.Value, Version: TimestampOf(r.Version)}
	}
	return converted
}

func appendWrites(writes []Row, more []lease.Row) []Row {
	for _, r := range more {
		writes = append(writes, Row{Key: r.Key, Value: r.Value})
	}
	return writes
}

// Timestamp implements lease.Store.
func (s *leaseStore) Timestamp(ctx context.Context) (uint64, error) {
	ctx, cancel := s.withDefaultTimeout(ctx, sweepTimeout)
	defer cancel()
	return s.client.Timestamp(ctx)
}

// Get implements lease.Store. Only a foreign client writes a row that is much longer than a key, and such
// rows must not exhaust the memory of a scheduler.
func (s *leaseStore) Get(ctx context.Context, ts uint64, keys [][]byte) ([]lease.Row, error) {
	return s.read(ctx, ts, keys, smallRows(), func(value []byte) []byte {
		if len(value) > 2*MaxKey {
			return []byte{}
		}
		return value
	})
}

// Digests implements lease.Store.
func (s *leaseStore) Digests(ctx context.Context, ts uint64, keys [][]byte) ([]lease.Row, error) {
	return s.read(ctx, ts, keys, keyclient.Steps{}, lease.Digest)
}

// read reads keys in steps, and keeps only what reduce returns for each value.
func (s *leaseStore) read(ctx context.Context, ts uint64, keys [][]byte, step keyclient.Steps,
	reduce func([]byte) []byte,
) ([]lease.Row, error) {
	rows := make([]Row, len(keys))
	for i, key := range keys {
		rows[i].Key = key
	}
	for rest := rows; len(rest) > 0; {
		part := rest[:step.Next(len(rest), MaxBytes)]
		limited, cancel := s.withDefaultTimeout(ctx, sweepTimeout)
		err := s.client.fill(limited, Snapshot{TS: ts}, part)
		cancel()
		if errcode.Of(err) == errcode.TooLarge && step.Shrink() {
			continue
		}
		if err != nil {
			return nil, err
		}
		noteStep(&step, part)
		for i := range part {
			if part[i].Value != nil {
				part[i].Value = reduce(part[i].Value)
			}
		}
		rest = rest[len(part):]
	}
	return leaseRows(rows...), nil
}

// Scan implements lease.Store.
func (s *leaseStore) Scan(ctx context.Context, ts uint64, r keyrange.Range, limit int) ([]lease.Row, bool, error) {
	ctx, cancel := s.withDefaultTimeout(ctx, sweepScanTimeout)
	defer cancel()
	q := Scan{Range: r, Versions: true, Receipts: true, steps: smallRows()}
	rows, more, err := s.client.Page(ctx, Snapshot{TS: ts}, q, limit)
	return leaseRows(rows...), more, err
}

// Commit implements lease.Store.
func (s *leaseStore) Commit(ctx context.Context, start uint64, writes []lease.Row) error {
	ctx, cancel := s.withDefaultTimeout(ctx, sweepTimeout)
	defer cancel()
	_, err := s.client.commit(ctx, start, appendWrites(nil, writes), nil, false)
	if errcode.Of(err) == errcode.Conflict {
		return lease.ErrConflict
	}
	return err
}

// Mark implements lease.Store. It keeps no answer from during a restore, which may end at any moment.
func (s *leaseStore) Mark(ctx context.Context, since, now uint64) (lease.Mark, error) {
	if m := s.mark.Load(); m != nil && m.after >= since {
		return m.Mark, nil
	}
	ctx, cancel := s.withDefaultTimeout(ctx, sweepTimeout)
	defer cancel()
	place := s.asking.Join(struct{}{}, 1)
	defer place.Leave()
	if !place.Wait(ctx) {
		return lease.Mark{}, errSilentScheduler
	}
	if m := s.mark.Load(); m != nil && m.after >= since {
		return m.Mark, nil
	}
	use, err := s.useLeases(ctx)
	m := lease.Mark{Restoring: use.Restoring, Restored: use.Restored, CaughtUp: use.CaughtUp, Leases: use.Leases}
	if err == nil && !m.Restoring {
		s.mark.Store(&answeredMark{m, now})
	}
	return m, err
}

const (
	// markAgain is the pause before a request for the mark is repeated.
	markAgain = 100 * time.Millisecond
	// markTimeout ends a request at a scheduler that hangs. It grows by half each time, for slow links.
	markTimeout = time.Second
)

// useLeases requests the mark until a scheduler answers. Otherwise a change of the leading scheduler would
// fail the calls with a lease or a TTL, although all other calls outlast it. A repetition does no harm, even
// after a lost answer.
func (s *leaseStore) useLeases(ctx context.Context) (api.LeaseUse, error) {
	for timeout := markTimeout; ; {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		use, err := s.pd.UseLeases(attempt, s.keyspace)
		late := err != nil && attempt.Err() != nil && ctx.Err() == nil
		cancel()
		if late {
			timeout += timeout / 2
			continue
		}
		if refused, ok := stderrors.AsType[*pdapi.Error](err); ok &&
			(refused.Code == http.StatusBadRequest || refused.Code == http.StatusNotFound) {
			return use, errcode.Errorf(errcode.Unsupported, "%v", err)
		}
		if stderrors.Is(err, pdapi.ErrUndetermined) { // that doubt does not concern the caller's write
			err = errSilentScheduler
		}
		if err == nil || errcode.OfAny(err) != errcode.Unavailable || !wait.Sleep(ctx, markAgain) {
			return use, schedulerError(err)
		}
	}
}
