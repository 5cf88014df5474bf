// Package wait (internal) has the pauses of shells: a sleep that ends with a context, and a back-off.
package wait

import (
	"context"
	"time"
)

// Sleep waits for a duration, or until ctx ends. It reports whether ctx is still alive.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Backoff yields the pauses between attempts. They begin with First, and double up to Longest.
type Backoff struct {
	First, Longest time.Duration
	last           time.Duration
}

// Next returns the next pause.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(2*b.last, b.First), b.Longest)
	return b.last
}

// Sleep waits for the next pause, and reports whether ctx is still alive.
func (b *Backoff) Sleep(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Reset makes the pauses begin with First again.
func (b *Backoff) Reset() { b.last = 0 }
