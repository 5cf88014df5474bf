package cdc

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyManyChangesWaitForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var woken atomic.Int64
		g := gatherer{wake: func() { woken.Add(1) }}
		rounds := func(n int) {
			for range n {
				g.reported()
			}
		}
		window := func() {
			time.Sleep(gatherWindow) // virtual time
			synctest.Wait()
		}
		rounds(fewRounds)
		require.EqualValues(t, fewRounds, woken.Swap(0), "a lone transaction does not wait")
		rounds(100)
		for _, next := range []int{100, 1, 0} {
			require.Zero(t, woken.Load())
			window()
			require.EqualValues(t, 1, woken.Swap(0))
			rounds(next)
		}
		require.False(t, g.open, "a quiet store has no timer")
		rounds(1)
		require.EqualValues(t, 1, woken.Swap(0))
		window()
		require.Zero(t, woken.Load())
	})
}
