package bench

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A load ends with an error when no store answers any more. Slow batches alone do not end it.
func TestALoadGivesUpWhenNothingAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, answered := time.Now(), 0
		b := batches{items: 4 * batchItems, bytes: 1, clients: 1}
		err := inBatches(t.Context(), b, func(ctx context.Context, first, _ int) error {
			if first < 3*batchItems {
				time.Sleep(loadPatience - time.Second) // synctest's clock
				answered++
				return nil
			}
			<-ctx.Done()
			return ctx.Err()
		}, nil)
		require.ErrorIs(t, err, errHangs)
		require.Equal(t, 3, answered)
		require.Equal(t, 4*loadPatience-3*time.Second, time.Since(began))
	})
}
