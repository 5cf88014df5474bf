package conn

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
)

// waiting returns an open stream with one request.
func waiting(t *testing.T, previous *stream) (*stream, *waiter) {
	st, w := newStream(t.Context(), new(stage), previous), &waiter{done: make(chan struct{}, 1)}
	close(st.ready)
	require.NoError(t, st.enqueue(&kvrpcpb.GetRequest{}, w))
	return st, w
}

// ticksUntilFailure advances a stream until it must fail, for at most a hundred ticks.
func ticksUntilFailure(st *stream) (n int) {
	for n < 100 && !st.advance() {
		n++
	}
	return n
}

func TestASilentStoreIsNoticedAfterItsCallerHasLeft(t *testing.T) {
	st, w := waiting(t, nil)
	require.False(t, st.advance())
	st.abandon(w, context.Canceled)
	require.Equal(t, maxSilence-1, ticksUntilFailure(st))

	st.fail(errSilent)
	require.ErrorIs(t, st.enqueue(&kvrpcpb.GetRequest{}, w), errSilent)
	next, _ := waiting(t, st)
	require.Equal(t, errSilent, next.suspicion)
	require.Equal(t, maxSilence, ticksUntilFailure(next), "a store that hangs again gets no more time")
}

func TestAStoreThatAnswersPingsLosesOnlyItsSlowRequests(t *testing.T) {
	st, w := waiting(t, nil)
	for range callTicks + 2 {
		require.NoError(t, w.err)
		require.False(t, st.advance())
		st.deliver(answerTo(st.lastID))
	}
	require.Equal(t, errTimeout, w.err)
	require.Zero(t, st.queued)
	require.Equal(t, 100, ticksUntilFailure(st), "an idle stream is not silent")
}

func answerTo(id uint64) *incoming { return &incoming{ids: []uint64{id}, answers: make([]answer, 1)} }

func TestNoTimeoutEndsASlowTransfer(t *testing.T) {
	for name, progress := range map[string]func(*stream){
		"of a request":  func(st *stream) { st.deliver(answerTo(0)) },
		"of its answer": func(st *stream) { st.received.Add(1000) },
	} {
		st, w := waiting(t, nil)
		for range 1000 {
			progress(st)
			require.False(t, st.advance(), name)
		}
		require.NoError(t, w.err, name)
		st.received.Add(17) // a ping of gRPC
		require.LessOrEqual(t, ticksUntilFailure(st), maxSilence, name)
	}
}
