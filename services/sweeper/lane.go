package sweeper

import (
	"context"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
)

// lane is how one index is swept.
type lane struct {
	index lease.Index
	pause time.Duration
	// wakes is signalled after each step with entries, and woken ends a pause. Both may be nil.
	wakes, woken chan struct{}
}

// sweep runs the steps and the retries of one index until ctx ends.
func (k *keyspace) sweep(ctx context.Context, store lease.Store, l lane) {
	forSteps := store
	if l.index != lease.Living {
		forSteps = quickStore{store}
	}
	s := lease.NewSweeper(forSteps, l.index, time.Now)
	s.CaughtUp = k.caughtUp
	finished := make(chan *lease.Retry, lease.MaxRetries)
	var retrying sync.WaitGroup
	defer retrying.Wait()
	for ctx.Err() == nil {
		more := k.step(ctx, s, l)
		for len(finished) > 0 {
			s.Finish(<-finished)
		}
		for _, r := range s.Retries() {
			retrying.Go(func() {
				if err := r.Run(ctx, store); err != nil {
					k.fail(ctx, err)
				}
				finished <- r
			})
		}
		if more {
			continue
		}
		select {
		case r := <-finished:
			s.Finish(r)
		case <-l.woken:
		case <-time.After(l.pause):
		case <-ctx.Done():
		}
	}
}

// step runs one step, and records its result for the report.
func (k *keyspace) step(ctx context.Context, s *lease.Sweeper, l lane) (more bool) {
	p, err := s.Step(ctx)
	if err != nil {
		k.fail(ctx, err)
		return false
	}
	k.mu.Lock()
	k.swept[l.index] = time.Now().Add(-p.Overdue)
	k.mu.Unlock()
	if p.Entries > 0 {
		select {
		case l.wakes <- struct{}{}:
		default:
		}
	}
	return p.More
}

// quickTimeout is the time for which a user's key that is locked or unavailable can delay a step.
const quickTimeout = time.Second

// quickStore limits the requests for users' keys to quickTimeout.
type quickStore struct{ lease.Store }

// Digests implements lease.Store.
func (s quickStore) Digests(ctx context.Context, ts uint64, keys [][]byte) ([]lease.Row, error) {
	ctx, cancel := context.WithTimeout(ctx, quickTimeout)
	defer cancel()
	return s.Store.Digests(ctx, ts, keys)
}

// Commit implements lease.Store. It does not report a timeout as a conflict, which the step would repeat.
func (s quickStore) Commit(ctx context.Context, start uint64, writes []lease.Row) error {
	ctx, cancel := context.WithTimeout(ctx, quickTimeout)
	defer cancel()
	err := s.Store.Commit(ctx, start, writes)
	if err == lease.ErrConflict && ctx.Err() != nil {
		return errcode.Errorf(errcode.Conflict, "another transaction has locked a key that must be deleted")
	}
	return err
}
