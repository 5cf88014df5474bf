package node

import (
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/kv/config"
)

// memoryGuard rejects requests while the process uses nearly all the memory that it is allowed to use. Every
// queue has a limit of its own, but they can be full at the same time, and nothing else counts the buffers of
// connections. Clients repeat rejected requests.
//
// The memory in use is what the last garbage collection found. A rejected request uses hardly any memory, so
// the next collection could be minutes away. The guard therefore starts one if memory stays scarce. If that
// does not help either, the engines flush their memtables, which no request would otherwise fill.
type memoryGuard struct {
	// limit is the memory in use, in bytes, above which requests are rejected.
	limit atomic.Uint64
	// read returns the memory in use and the number of collections; collect performs one.
	read    func() (used, collections uint64)
	collect func()
	// release frees the memory that the store can do without. It may be nil.
	release func()

	next   atomic.Int64 // when to read again, in nanoseconds
	scarce atomic.Bool

	collector sync.WaitGroup

	mu sync.Mutex
	// collections and since are the number of collections, and the time, when the guard last saw enough memory
	// or a new collection.
	collections uint64
	since       time.Time
	collecting  bool
	// scarceSince is the time since which memory is scarce; zero if it is not. released is that of the last
	// release.
	scarceSince, released time.Time
	closed                bool
}

const (
	// memoryInterval is the interval at which the memory in use is read, if there are requests.
	memoryInterval = 10 * time.Millisecond
	// staleAfter is how long memory must be scarce, without a new collection, before the guard starts one.
	staleAfter = 500 * time.Millisecond
	// releaseAfter is how long memory must be scarce before a release, and the interval between two releases.
	releaseAfter = 2 * time.Second
)

// newMemoryGuard returns the guard of a store with this configuration. A process may have several stores:
// each rejects requests at the same share of the process's limit. Without a limit, the guard rejects nothing.
func newMemoryGuard(cfg *config.Config) *memoryGuard {
	g := &memoryGuard{read: readMemory, collect: runtime.GC}
	g.limit.Store(memoryLimit(cfg))
	return g
}

func memoryLimit(cfg *config.Config) uint64 {
	limit := debug.SetMemoryLimit(-1)
	if limit == math.MaxInt64 || cfg.MemoryUsageLimit == 0 {
		return math.MaxUint64
	}
	// The cache never shrinks by itself. If it takes nearly the whole limit, rejecting requests would free
	// nothing.
	stores := max(float64(limit)/float64(cfg.MemoryUsageLimit), 1)
	return uint64(stores * float64(max(cfg.HighWater(), cfg.Storage.BlockCache.Capacity+config.MinMemory)))
}

func readMemory() (used, collections uint64) {
	samples := [...]metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}}
	metrics.Read(samples[:])
	return samples[0].Value.Uint64(), samples[1].Value.Uint64()
}

// check reports whether the store lacks memory.
func (g *memoryGuard) check() bool { return g.lacksAt(time.Now()) }

func (g *memoryGuard) lacksAt(now time.Time) bool {
	if next := g.next.Load(); now.UnixNano() >= next &&
		g.next.CompareAndSwap(next, now.Add(memoryInterval).UnixNano()) {
		g.look(now)
	}
	return g.scarce.Load()
}

func (g *memoryGuard) look(now time.Time) {
	used, collections := g.read()
	g.mu.Lock()
	defer g.mu.Unlock()
	scarce := used > g.limit.Load()
	g.scarce.Store(scarce)
	if !scarce || collections != g.collections {
		g.collections, g.since = collections, now
	}
	if !scarce {
		g.scarceSince = time.Time{}
		return
	}
	if g.scarceSince.IsZero() {
		g.scarceSince, g.released = now, now
	}
	release := g.release != nil && now.Sub(g.released) >= releaseAfter
	if g.collecting || g.closed || !release && now.Sub(g.since) < staleAfter {
		return
	}
	if release {
		g.released = now
	}
	g.collecting = true
	g.collector.Go(func() {
		if release {
			g.release()
		}
		g.collect()
		g.mu.Lock()
		defer g.mu.Unlock()
		g.collecting = false
	})
}

// persistsAt reports whether memory has been scarce for so long that a release should have helped.
func (g *memoryGuard) persistsAt(now time.Time) bool {
	g.look(now)
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.scarceSince.IsZero() && now.Sub(g.scarceSince) >= 2*releaseAfter
}

// close waits for a collection in progress, and prevents further ones.
func (g *memoryGuard) close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.collector.Wait()
}

// flushEngines starts to write the memtables to disk, with all that the engines have derived from them.
func (n *Node) flushEngines() {
	for _, db := range n.engines.pebbles {
		_ = db.Flush() // a failed engine stops the store by itself
	}
}
