package shoal_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/shoaltest"
)

// Each program takes the lock again at once, until all have had it often enough. The lock's key and the rows
// of the leases are in different regions.
func testHandovers(t *testing.T, c *shoaltest.Cluster) {
	const programs, rounds = 4, 10
	ctx, key := t.Context(), []byte("handover")
	var holders, finished atomic.Int32
	var token atomic.Uint64
	var group sync.WaitGroup
	for range programs {
		lease, err := open(t, c).NewLease(ctx, time.Minute)
		require.NoError(t, err)
		group.Go(func() {
			for round := 1; finished.Load() < programs && !t.Failed(); round++ {
				lock, err := lease.Lock(ctx, key)
				if !assert.NoError(t, err) {
					return
				}
				assert.EqualValues(t, 1, holders.Add(1))
				assert.Less(t, token.Swap(lock.Token()), lock.Token())
				holders.Add(-1)
				assert.NoError(t, lock.Unlock(ctx))
				if round == rounds {
					finished.Add(1)
				}
			}
		})
	}
	group.Wait()
}

func testAnUnlockAfterAnotherWrite(t *testing.T, db, other *shoal.DB) {
	ctx, key := t.Context(), []byte("overwritten")
	lease, err := db.NewLease(ctx, time.Minute)
	require.NoError(t, err)
	lock, err := lease.Lock(ctx, key)
	require.NoError(t, err)
	require.NoError(t, other.Put(ctx, key, []byte("theirs")))
	require.ErrorIs(t, lock.Unlock(ctx), shoal.ErrLockLost)

	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	_, err = lease.Lock(short, key)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	value, err := db.Get(ctx, key)
	require.NoError(t, err)
	require.Equal(t, "theirs", string(value))
}

// After a failed Unlock the first lease still holds the key, and the second one waits for it with the DB's
// turn.
func testALeaseRegainsItsKey(t *testing.T, db *shoal.DB) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	key := []byte("regained")
	first, err := db.NewLease(ctx, time.Minute)
	require.NoError(t, err)
	second, err := db.NewLease(ctx, time.Minute)
	require.NoError(t, err)
	lock, err := first.Lock(ctx, key)
	require.NoError(t, err)
	waited := make(chan error, 1)
	go func() {
		_, err := second.Lock(ctx, key)
		waited <- err
	}()
	require.Eventually(t, func() bool { return db.InLineFor(key) == 2 }, 20*time.Second, time.Millisecond)
	ended, end := context.WithCancel(ctx)
	end()
	require.ErrorIs(t, lock.Unlock(ended), context.Canceled)

	release := first.TakeTurn(ctx, key) // another goroutine of the lease, which then gives up
	go func() {
		defer release()
		assert.Eventually(t, func() bool { return first.InLineFor(key) == 2 }, 20*time.Second, time.Millisecond)
	}()
	again, err := first.Lock(ctx, key)
	require.NoError(t, err)
	require.Greater(t, again.Token(), lock.Token())
	_, err = first.TryLock(ctx, key)
	require.ErrorIs(t, err, shoal.ErrLocked)
	require.Empty(t, waited)
	require.Error(t, again.Unlock(ended))
	require.NoError(t, again.Unlock(ctx))
	require.False(t, first.Doubts(key))
	require.NoError(t, <-waited)
}

func testAHolderLearnsOfADeletion(t *testing.T, db, other *shoal.DB) {
	ctx, key := t.Context(), []byte("deleted lock")
	lease, err := db.NewLease(ctx, time.Minute)
	require.NoError(t, err)
	lock, err := lease.Lock(ctx, key)
	require.NoError(t, err)
	require.NoError(t, lock.Err())
	require.NoError(t, other.Delete(ctx, key))
	lost := func() bool { return errors.Is(lock.Err(), shoal.ErrLockLost) }
	require.Eventually(t, lost, 20*time.Second, time.Millisecond)
	require.NoError(t, lease.Err())

	next, err := lease.Lock(ctx, key) // the lost lock has left the line
	require.NoError(t, err)
	require.NoError(t, lease.Revoke(ctx))
	<-next.Done()
}
