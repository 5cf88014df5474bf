package kvclient

import (
	"context"
	"fmt"
	"time"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/wait"
)

// AtRate repeats a read or a transaction for as long as it fails because its keyspace is above a rate, or
// until ctx ends. To repeat the attempt must do no harm. It is not for a batch of raw keys: stores do not
// admit that as a whole, so each attempt could spend the rate on the same part.
//
// The pauses add up. A commit that one store refuses may cause a debt in another one, and with equal pauses
// the two could refuse it in turn endlessly.
func AtRate(ctx context.Context, attempt func(context.Context) error) error {
	for pause := time.Duration(0); ; {
		err := attempt(ctx)
		if err == nil || ctx.Err() != nil || errcode.OfAny(err) != errcode.Throttled {
			return err
		}
		pause += max(errcode.Debt(err.Error()), time.Second)
		if !wait.Sleep(ctx, pause) {
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}
