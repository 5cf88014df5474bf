package wait

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// paced returns the time, on the clock of a bubble, that n pieces of work take with a Pacer.
func paced(t *testing.T, n int, piece time.Duration, factor int) time.Duration {
	var p Pacer
	restFactor := func() int { return factor }
	began := time.Now()
	for range n {
		p.Step(restFactor)
		time.Sleep(piece)
	}
	p.Step(restFactor)
	require.Equal(t, time.Since(began)-time.Duration(n)*piece, p.Rested)
	return time.Since(began)
}

func TestPacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		require.Equal(t, 4*time.Second, paced(t, 1000, ms, 3))
		require.Equal(t, 21*time.Second, paced(t, 1000, ms, 20))
		require.Equal(t, time.Second, paced(t, 1000, ms, 0))
		require.Equal(t, 4*ms, paced(t, 4, ms, 3), "short work never rests")
		require.Equal(t, time.Minute+3*maxStint, paced(t, 1, time.Minute, 3), "a wait for the disk")
		require.Equal(t, minStint+maxRest, paced(t, 1, minStint, 1000))
	})
}
