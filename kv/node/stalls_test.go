package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStallsAreCounted(t *testing.T) {
	var s stallCounter
	now := time.Unix(1000, 0)
	run := func(d time.Duration, hangs bool) int {
		for range d / stallCheckEvery {
			now = now.Add(stallCheckEvery)
			s.check(now, hangs)
		}
		count, _ := s.recent()
		return count
	}
	require.Zero(t, run(time.Minute, false))
	now = now.Add(time.Second)
	require.Zero(t, run(time.Minute, false), "a short pause")
	now = now.Add(4 * time.Second)
	require.Equal(t, 1, run(time.Minute, false))
	require.Equal(t, 2, run(time.Minute, true), "a disk that keeps hanging is one stall")
	require.Equal(t, 2, run(time.Minute, false))
	_, since := s.recent()
	require.Equal(t, time.Minute, since)
	require.Zero(t, run(stallsCountFor, false))
}
