package closedts

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/closed"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/server/service"
)

// sweepFor runs the loop of a store for a time, with a tick in each second. Each region has an expired lock
// until end succeeds for it. sweepFor returns the number of such regions.
func sweepFor(t *testing.T, d time.Duration, regions int, end func(regionID uint64) error) (ended int) {
	began, unlocked := time.Now(), make([]atomic.Bool, regions)
	host := &service.Host{Lifecycle: service.NewLifecycle()}
	c := New(host, Options{
		Clock: func() machine.Instant { return patience + machine.Instant(time.Since(began)) },
		End: func(_ context.Context, regionID, _ uint64) (int, error) {
			err := end(regionID)
			unlocked[regionID].Store(err == nil)
			return 1, err
		},
	}, Server{})
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer host.Wait()
	defer host.Stop()
	defer cancel()
	for ticks := time.Tick(time.Second); ctx.Err() == nil; {
		select {
		case event := <-c.events:
			event()
		case <-ticks:
			var held []closed.Held
			for id := range unlocked {
				if !unlocked[id].Load() {
					held = append(held, closed.Held{RegionID: uint64(id)})
				}
			}
			ended = regions - len(held)
			c.endAbandoned(ctx, held, 1<<keys.LogicalBits)
		}
	}
	return ended
}

func TestAWideTransactionIsSweptInFewRegionsAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running atomic.Int32
		var tooMany atomic.Bool
		ended := sweepFor(t, 3*time.Second, 1000, func(uint64) error {
			if running.Add(1) > maxSweeps {
				tooMany.Store(true)
			}
			time.Sleep(5 * time.Millisecond)
			running.Add(-1)
			return nil
		})
		require.False(t, tooMany.Load())
		require.Equal(t, 1000, ended, "a free place does not wait for the next tick")
	})
}

func TestSweepsThatFailLetOthersPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const failing = 10 * maxSweeps
		ended := sweepFor(t, time.Minute, failing+1, func(regionID uint64) error {
			if regionID == failing {
				return nil
			}
			time.Sleep(4 * time.Second)
			return io.ErrClosedPipe
		})
		require.Equal(t, 1, ended)
	})
}
