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

func TestASmallCPUQuotaLowersTheRateOfAThrottle(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		name         string
		limit, cores float64
		want         float64 // MiB a second
	}{
		{"no quota", 100, 0, 100},
		{"a large quota", 100, 8, 100},
		{"two cores", 100, 2, 100},
		{"half a core", 100, 0.5, 25},
		{"the least rate", 100, 0.01, 10},
		{"a limit below the least rate", 1, 0.5, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			th := newThrottle(t.Context(), 0)
			th.setCPUQuota(c.cores)
			require.Zero(t, timeFor(t, th, 100*mib), "%s: without a limit, a quota sets none", c.name)
			th.limit(int64(c.limit * mib))
			require.InEpsilon(t, c.want, 100/timeFor(t, th, 100*mib).Seconds(), 0.02, c.name)
		})
	}
}

func TestACPUQuotaSlowsSnapshotsButNoComparisons(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{snapshotThrottle: newThrottle(t.Context(), 32<<20), hashThrottle: newThrottle(t.Context(), 32<<20)}
		s.SetCPUQuota(1)
		require.Equal(t, 2*time.Second-throttleBurst, timeFor(t, s.snapshotThrottle, 32<<20))
		require.Equal(t, time.Second-throttleBurst, timeFor(t, s.hashThrottle, 32<<20))
	})
}
