package sweeper

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/lease"
)

// lockedStore has a lock on each key.
type lockedStore struct{ lease.Store }

func (lockedStore) Commit(ctx context.Context, _ uint64, _ []lease.Row) error {
	<-ctx.Done()
	return lease.ErrConflict
}

func TestAStepWaitsForALockOnlyBrieflyAndOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := quickStore{lockedStore{}}.Commit(t.Context(), 1, nil)
		require.Error(t, err)
		require.NotErrorIs(t, err, lease.ErrConflict, "the step would commit again")
		require.Equal(t, quickTimeout, time.Since(began))
	})
}
