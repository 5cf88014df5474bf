package wait

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// paced returns the time, on the clock of a bubble, that n pieces of work take with a Pacer.
func paced(n int, piece time.Duration) time.Duration {
	var p Pacer
	began := time.Now()
	for range n {
		p.Step()
		time.Sleep(piece)
	}
	p.Step()
	return time.Since(began)
}

func TestPacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		require.Equal(t, 4*time.Second, paced(1000, ms))
		require.Equal(t, 4*ms, paced(4, ms), "short work never rests")
		require.Equal(t, time.Minute+maxRest, paced(1, time.Minute), "a wait for the disk")
	})
}
