package readers

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheGoroutinesOfABurstEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pool
		defer p.Close()
		var work sync.WaitGroup
		run := func(n int) (idle int) {
			for range n {
				p.Go(&work, func() { <-time.After(time.Second) })
			}
			work.Wait()
			synctest.Wait()
			p.goroutines.mu.Lock()
			defer p.goroutines.mu.Unlock()
			return len(p.goroutines.idle)
		}
		require.Equal(t, 100, run(100))
		for range idleFor / time.Second {
			run(2)
		}
		require.Equal(t, 2, run(2))
	})
}
