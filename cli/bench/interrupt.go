package bench

import (
	"context"
	"time"

	"github.com/pingcap/errors"
)

// After a signal, operations may finish for cancelAfter, and are then canceled. That is not always enough:
// client-go has no context for beginning a transaction, scanning or rolling back, and retries for minutes
// while the cluster is down. So the command ends without a result after abandonAfter.
const cancelAfter, abandonAfter = 2 * time.Second, 8 * time.Second

// finishes waits until done is closed, but at most for a time after the end of ctx. It reports whether done
// was closed.
func finishes(ctx context.Context, done <-chan struct{}, grace time.Duration) bool {
	select {
	case <-done:
		return true
	case <-ctx.Done():
	}
	select {
	case <-done:
		return true
	case <-time.After(grace):
		return false
	}
}

// runOrAbandon returns at most abandonAfter after the end of ctx. An abandoned run ends with the process.
func runOrAbandon(ctx context.Context, run func(context.Context) (*Result, error)) (*Result, error) {
	var r *Result
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		r, err = run(ctx)
	}()
	if !finishes(ctx, done, abandonAfter) {
		return nil, errors.Errorf("interrupted: there is no result, because requests were still running after %v; "+
			"`shoal ctl health` shows whether the cluster is available", abandonAfter)
	}
	return r, err
}
