package node

import (
	"math"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
)

// The guard rejects requests as busy while the memory in use is above its limit. It starts a garbage
// collection only if none has run by itself, and accepts requests again when a collection has found free
// memory.
func TestScarceMemory(t *testing.T) {
	var used, collections atomic.Uint64
	collect := make(chan struct{})
	g := &memoryGuard{
		read:    func() (uint64, uint64) { return used.Load(), collections.Load() },
		collect: func() { <-collect; used.Store(50); collections.Add(1) },
	}
	g.limit.Store(100)
	now := time.Unix(1000, 0)
	after := func(d time.Duration) bool { now = now.Add(d); return g.lacksAt(now) }
	used.Store(100)
	require.False(t, after(0))
	used.Store(101)
	require.False(t, after(memoryInterval/2), "the memory is not read for each request")
	require.True(t, after(memoryInterval))

	collections.Add(1) // the runtime started it, and as much memory is in use afterwards
	require.True(t, after(staleAfter))
	require.True(t, after(staleAfter-1))
	require.False(t, g.collecting)
	require.True(t, after(staleAfter))
	require.True(t, after(staleAfter), "a request does not wait for the collection")
	collect <- struct{}{}
	require.Eventually(t, func() bool { return !after(memoryInterval) }, time.Minute, time.Millisecond)
}

// Several stores in one process reject requests at the same share of the process's limit.
func TestMemoryGuardOfAProcess(t *testing.T) {
	before := debug.SetMemoryLimit(-1)
	t.Cleanup(func() { debug.SetMemoryLimit(before) })
	cfg := config.Default()
	cfg.MemoryUsageLimit = 300 * config.MiB
	cfg.DivideMemory()

	debug.SetMemoryLimit(math.MaxInt64)
	require.EqualValues(t, uint64(math.MaxUint64), newMemoryGuard(cfg).limit.Load(), "nothing limits this process")
	debug.SetMemoryLimit(int64(900 * config.MiB))
	require.EqualValues(t, 3*cfg.HighWater(), newMemoryGuard(cfg).limit.Load())
	used, _ := readMemory()
	require.Less(t, used, newMemoryGuard(cfg).limit.Load())
}

// If collections free nothing, the guard makes the store release memory, and then reports the shortage.
func TestLastingScarcity(t *testing.T) {
	var used, collections, releases atomic.Uint64
	g := &memoryGuard{
		read:    func() (uint64, uint64) { return used.Load(), collections.Add(1) }, // the runtime collects all the time
		collect: func() {},
		release: func() { releases.Add(1) },
	}
	g.limit.Store(100)
	used.Store(200)
	now := time.Unix(1000, 0)
	after := func(d time.Duration) bool {
		defer g.collector.Wait()
		now = now.Add(d)
		return g.persistsAt(now)
	}
	require.False(t, after(0))
	require.False(t, after(releaseAfter-1))
	require.Zero(t, releases.Load())
	require.False(t, after(1))
	require.False(t, after(1))
	require.EqualValues(t, 1, releases.Load())
	require.True(t, after(releaseAfter))
	used.Store(50)
	require.False(t, after(1))
}
