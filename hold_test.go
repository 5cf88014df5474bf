package shoal

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/wait"
)

// distantBarrier is a scheduler with one barrier. A request to set it takes effect after a delay, even if its
// caller has left. A removal takes effect at once.
type distantBarrier struct {
	answerAfter time.Duration
	expires     atomic.Int64
}

const barrierDelay = 100 * time.Millisecond

func (b *distantBarrier) Hold(ctx context.Context, _ string, _ uint64) error {
	time.AfterFunc(barrierDelay, func() { b.expires.Store(time.Now().Add(kvclient.HoldFor).Unix()) })
	wait.Sleep(ctx, b.answerAfter)
	return ctx.Err()
}

func (b *distantBarrier) EndHold(context.Context, string) { b.expires.Store(0) }

func (b *distantBarrier) holds() bool { return time.Now().Unix() < b.expires.Load() }

func TestAHoldLastsAsLongAsItsContext(t *testing.T) {
	const roundTrip = 2 * barrierDelay
	for name, c := range map[string]struct{ answerAfter, lasts time.Duration }{
		"ends during the first request": {roundTrip, barrierDelay / 2},
		"ends during a renewal":         {roundTrip, roundTrip + renewHoldEvery + barrierDelay/2},
		"ends after many renewals":      {roundTrip, 3 * kvclient.HoldFor},
		"has no answer":                 {time.Hour, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			db, b := &DB{life: t.Context()}, &distantBarrier{answerAfter: c.answerAfter}
			ctx, cancel := context.WithTimeout(t.Context(), c.lasts)
			defer cancel()
			err := db.hold(ctx, b, 1)
			require.Equal(t, c.answerAfter < c.lasts, err == nil, name)
			for wait.Sleep(ctx, time.Second) {
				require.True(t, b.holds(), name)
			}
			time.Sleep(2 * grace)
			require.False(t, b.holds(), name)
		})
	}
}

func TestAHoldEndsWithItsDB(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, b := new(DB), &distantBarrier{answerAfter: 2 * barrierDelay}
		db.life, db.end = context.WithCancel(t.Context())
		require.NoError(t, db.hold(t.Context(), b, 1))
		db.end()
		db.background.Wait()
		require.Equal(t, errClosed, db.hold(t.Context(), b, 1))
		require.False(t, b.holds())
	})
}
