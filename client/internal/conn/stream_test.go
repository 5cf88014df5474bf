package conn

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
)

// waiting returns an open stream with one request.
func waiting(t *testing.T, previous *stream) (*stream, *waiter) {
	st, w := newStream(t.Context(), previous), &waiter{done: make(chan struct{}, 1)}
	close(st.ready)
	require.NoError(t, st.enqueue(1, &kvrpcpb.GetRequest{}, w))
	return st, w
}

// ticksUntilSilent advances a stream until it reports a silent store, for at most a hundred ticks.
func ticksUntilSilent(st *stream) (n int) {
	for n < 100 && !st.advance() {
		n++
	}
	return n
}

func TestASilentStoreIsNoticedAfterItsCallerHasLeft(t *testing.T) {
	st, w := waiting(t, nil)
	require.False(t, st.advance())
	st.abandon(w, context.Canceled)
	require.Equal(t, minSilence-1, ticksUntilSilent(st))

	st.fail(errSilent)
	require.ErrorIs(t, st.enqueue(1, &kvrpcpb.GetRequest{}, w), errSilent)
	next, _ := waiting(t, st)
	require.Equal(t, errSilent, next.suspicion)
	require.Equal(t, 2*minSilence, ticksUntilSilent(next), "the link may be slow")
}

func TestAStoreThatAnswersPingsLosesOnlyItsSlowRequests(t *testing.T) {
	st, w := waiting(t, nil)
	for range callTicks + minSilence + 1 {
		require.NoError(t, w.err)
		require.False(t, st.advance())
		st.silence = 0
	}
	require.Equal(t, errTimeout, w.err)
	require.Zero(t, st.queued)
	require.Equal(t, 100, ticksUntilSilent(st), "an idle stream is not silent")
}
