package readers

import (
	"sync"

	"github.com/shoal-kv/shoal/proto/keyspace"
)

// window is the number of keys that a Prefetcher loads at a time.
const window = 32

// A Prefetcher serves a goroutine that must read many keys in order, because each result decides how it goes
// on. When one key waits for the disk, other goroutines load the next keys into the engine's cache.
type Prefetcher struct {
	watch *Watch
	owner keyspace.Space
	keys  int
	load  func(i int)
	// at is the key that is being read. The keys below loaded need no loading.
	at, loaded int
	loading    sync.WaitGroup
}

// Prefetch returns a Prefetcher for a number of keys. Several goroutines call load at the same time. End must
// follow.
func (p *Pool) Prefetch(owner keyspace.Space, keys int, load func(i int)) *Prefetcher {
	f := &Prefetcher{owner: owner, keys: keys, load: load}
	f.watch = p.Watch(f.loadNext)
	return f
}

// At reports that the caller is about to read the key with an index. The indexes ascend.
func (f *Prefetcher) At(i int) {
	f.watch.End()
	if f.at = i; i+1 >= f.loaded && i+1 < f.keys {
		f.watch.Begin(f.owner)
	}
}

func (f *Prefetcher) loadNext() {
	pool := f.watch.pool
	for i := f.at + 1; i < min(f.at+1+window, f.keys) && pool.take(f.owner); i++ {
		f.loaded = i + 1
		pool.Go(&f.loading, func() {
			defer pool.free(f.owner)
			f.load(i)
		})
	}
}

// End returns when no key is being loaded.
func (f *Prefetcher) End() {
	f.watch.End()
	f.watch.Close()
	f.loading.Wait()
}
