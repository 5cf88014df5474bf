// Package barrier (internal) keeps old versions of transactions' keys while a command needs them. A barrier
// is a service safe point of the scheduler: gc keeps all versions that a reader at this timestamp or later
// needs.
package barrier

import (
	"context"
	stderrors "errors"
	"time"

	"github.com/pingcap/errors"

	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
)

// ErrGone means that gc has already deleted versions that the barrier was to keep.
var ErrGone = errors.NewNoStackError("old versions are collected as garbage since then")

// setTimeout limits the wait for a scheduler, so that During notices an outage before its barrier expires.
const setTimeout = 10 * time.Second

// Set makes the scheduler keep the versions that a reader at a timestamp needs, until ttl has passed. A ttl
// of 0 removes the barrier.
func Set(ctx context.Context, c *pdgrpc.Client, name string, at uint64, ttl time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, setTimeout)
	defer cancel()
	least, err := c.SetBarrier(ctx, name, at, ttl)
	if err != nil {
		return errors.Annotate(err, "old versions cannot be kept")
	}
	if ttl > 0 && least > at {
		return ErrGone
	}
	return nil
}

// renewEvery is how often a barrier is renewed. It must be much shorter than the TTL of barriers.
const renewEvery = time.Minute

// During sets a barrier, and renews it while do runs. It cancels do if old versions are gone, or if no
// renewal succeeds for half of the ttl. The barrier remains until ttl has passed.
func During(ctx context.Context, c *pdgrpc.Client, name string, at uint64, ttl time.Duration,
	do func(context.Context) error,
) error {
	if err := Set(ctx, c, name, at, ttl); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	renewed := make(chan struct{})
	go func() { // joined below
		defer close(renewed)
		ticker := time.NewTicker(renewEvery)
		defer ticker.Stop()
		for held := time.Now(); ; {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			switch err := Set(ctx, c, name, at, ttl); {
			case err == nil:
				held = time.Now()
			case stderrors.Is(err, ErrGone) || time.Since(held) > ttl/2:
				cancel(err)
			}
		}
	}()
	err := do(ctx)
	if cause := context.Cause(ctx); err != nil && cause != nil {
		err = cause
	}
	cancel(nil)
	<-renewed
	return err
}
