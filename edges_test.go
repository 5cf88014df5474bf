package shoal_test

import (
	"context"
	"errors"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
)

func testTheGreatestLimit(t *testing.T, db, _ *shoal.DB) {
	require.NoError(t, db.Put(t.Context(), []byte("limit/a"), []byte("1")))
	require.NoError(t, db.Update(t.Context(), func(tx *shoal.Tx) error {
		require.NoError(t, tx.Put([]byte("limit/b"), []byte("2")))
		require.Equal(t, []string{"limit/a=1", "limit/b=2"}, rowsOf(t, tx, shoal.Prefix("limit/"), shoal.Limit(math.MaxInt)))
		return nil
	}))
}

// checkedContext calls a function once, at the next call of Err. A commit makes that call just before it
// sends its request, and does not see the function's effect on the context.
type checkedContext struct {
	context.Context
	next atomic.Pointer[func()]
}

func (c *checkedContext) atNextCheck(f func()) { c.next.Store(&f) }

func (c *checkedContext) Err() error {
	err := c.Context.Err()
	if f := c.next.Swap(nil); f != nil {
		(*f)()
	}
	return err
}

// The last attempt has no answer and is rolled back. The error still names the key of the earlier conflict.
func testAContextThatEndsDuringACommit(t *testing.T, db, other *shoal.DB) {
	key, runs := []byte("late"), 0
	inner, cancel := context.WithCancel(t.Context())
	defer cancel()
	ctx := &checkedContext{Context: inner}
	err := db.Update(ctx, func(tx *shoal.Tx) error {
		_, _ = tx.Get(key)
		require.NoError(t, other.Put(t.Context(), key, key))
		err := tx.Put(key, key)
		if runs++; runs == 2 {
			ctx.atNextCheck(cancel)
		}
		return err
	})
	require.ErrorIs(t, err, shoal.ErrConflict)
	conflict, _ := errors.AsType[*shoal.Error](err)
	require.Equal(t, key, conflict.Key)
}

func testCloseDuringACommit(t *testing.T, db, other *shoal.DB) {
	key, ctx := []byte("close"), &checkedContext{Context: t.Context()}
	l, err := db.NewLease(t.Context(), time.Minute)
	require.NoError(t, err)
	var closing sync.WaitGroup
	defer closing.Wait()
	require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error {
		_, _ = tx.Get(key)
		err := tx.Put(key, key)
		ctx.atNextCheck(func() {
			closing.Go(func() { assert.NoError(t, db.Close()) })
			<-l.Done()
		})
		return err
	}))
	_, err = other.Get(t.Context(), key)
	require.NoError(t, err)
}

// Two goroutines share a lease. The first one repeats its failed Unlock while the second one holds the lock.
func testALockAfterAFailedUnlock(t *testing.T, db, _ *shoal.DB) {
	ctx, key := t.Context(), []byte("relock")
	l, err := db.NewLease(ctx, time.Minute)
	require.NoError(t, err)
	first, err := l.Lock(ctx, key)
	require.NoError(t, err)
	ended, cancel := context.WithCancel(ctx)
	cancel()
	require.ErrorIs(t, first.Unlock(ended), context.Canceled)

	second, err := l.Lock(ctx, key)
	require.NoError(t, err)
	require.ErrorIs(t, first.Unlock(ctx), shoal.ErrLockLost)
	require.Greater(t, second.Token(), first.Token())
	require.NoError(t, db.View(ctx, func(tx *shoal.Tx) error { return tx.Fence(second) }))
	require.NoError(t, l.Revoke(ctx))
	_, err = db.Get(ctx, key)
	require.ErrorIs(t, err, shoal.ErrNotFound)
}

func testAWatchFromTheFuture(t *testing.T, db, _ *shoal.DB) {
	for _, err := range db.Watch(t.Context(), shoal.Prefix("future/"), 2*now(t, db)) {
		require.ErrorIs(t, err, shoal.ErrInvalid)
	}
}

// The deadline is just below the five seconds that an ordinary request waits for a scheduler.
func testASilentFirstScheduler(t *testing.T, pd string) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 4900*time.Millisecond)
	defer cancel()
	db, err := shoal.Open(ctx, []string{silent.Addr().String(), pd}, shoal.Options{})
	require.NoError(t, err)
	require.NoError(t, db.Close())
}

func testErrorsNameTheCallersMistake(t *testing.T, db, _ *shoal.DB) {
	key := []byte("mistake")
	_, err := shoal.Open(t.Context(), nil, shoal.Options{})
	require.ErrorContains(t, err, "the list of schedulers is empty")
	require.ErrorContains(t, db.Put(t.Context(), key, key, shoal.WithLease(nil)), "the lease of WithLease is nil")

	late, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	_, err = db.Get(late, key)
	require.EqualError(t, err, "shoal: the call's context has ended: context deadline exceeded")
	require.EqualError(t, db.Put(late, key, key), err.Error())

	ctx, cancel := context.WithCancel(t.Context())
	err = db.Update(ctx, func(tx *shoal.Tx) error {
		cancel()
		return tx.Put(key, key)
	})
	require.EqualError(t, err, "shoal: the call's context has ended: context canceled")
	require.ErrorIs(t, err, shoal.ErrUnavailable)
	require.ErrorIs(t, err, context.Canceled)
}
