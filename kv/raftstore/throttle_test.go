package raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// timeFor returns how long a throttle takes to let some bytes pass after a pause, on the clock of a bubble.
func timeFor(t *testing.T, th *throttle, bytes int) time.Duration {
	time.Sleep(time.Minute)
	began := time.Now()
	require.NoError(t, th.pace(func() bool { return true })(bytes))
	return time.Since(began).Round(time.Millisecond)
}

func TestASmallRegionIsThrottledToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle(t.Context(), 32<<20)
		require.Equal(t, 125*time.Millisecond-throttleBurst, timeFor(t, th, 4<<20))
	})
}
