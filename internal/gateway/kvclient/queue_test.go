package kvclient

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestReadsOfALargeValueTakeTurns(t *testing.T) {
	const all = 100
	for size, atMost := range map[int]int{smallValue + 1: 2 * readers, smallValue: all} {
		synctest.Test(t, func(t *testing.T) {
			var q queue
			var reading atomic.Int32
			answers := make(chan int)
			for range all {
				go func() {
					assert.NoError(t, q.read(t.Context(), "k", func() (int, error) {
						reading.Add(1)
						defer reading.Add(-1)
						return <-answers, nil
					}))
				}()
				synctest.Wait()
			}
			require.EqualValues(t, 2*readers, reading.Load())
			for left := all - 1; left >= 0; left-- {
				answers <- size
				synctest.Wait()
				assert.LessOrEqual(t, int(reading.Load()), atMost)
				if size == smallValue && left < all-2*readers {
					assert.EqualValues(t, left, reading.Load(), "none waits any more")
				}
			}
			require.Empty(t, q.keys)
		})
	}
}
