//go:build !race

package rpc

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/peer"
)

// Bytes have arrived when they are in the socket, however much later they are read.
func TestArrivalIsBeforeTheRead(t *testing.T) {
	from, to := socketPair(t)
	info := handshakes{}.infoOf(to, arrivalsAt(to), nil)
	arrivals := ArrivalsOf(peer.NewContext(t.Context(), &peer.Peer{AuthInfo: info}))
	// The kernel begins to note times a moment after the first socket has asked for them.
	require.Eventually(t, func() bool {
		before := time.Now()
		_, err := from.Write([]byte("abc"))
		require.NoError(t, err)
		sent := time.Now()
		got := make([]byte, 10)
		n, err := to.Read(got)
		require.NoError(t, err)
		require.Equal(t, "abc", string(got[:n]))
		at := arrivals.Latest(time.Now())
		return at.After(before) && at.Before(sent)
	}, time.Minute, time.Millisecond)

	// A step of the clock has a limited effect.
	ahead, behind := time.Now().Add(time.Hour), time.Now().Add(-time.Hour)
	require.Equal(t, ahead.Add(-longestWait), arrivals.Latest(ahead))
	require.Equal(t, behind, arrivals.Latest(behind))
	require.Equal(t, ahead, ArrivalsOf(t.Context()).Latest(ahead), "a call without a connection")
}
