//go:build e2e

package changes

import (
	"context"
	"maps"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/rangetask"

	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/watch"
)

// recipe: use/changes.md

type Cache struct {
	mu       sync.RWMutex
	entries  map[string]watch.Change
	complete bool
}

// Run keeps the keys with a prefix up to date, until ctx ends.
func (c *Cache) Run(ctx context.Context, schedulers []string, prefix string) error {
	defer c.apply(watch.Batch{}) // then the values are not complete any more
	return watch.Follow(ctx, schedulers, watch.Options{Prefix: []byte(prefix)}, func(b watch.Batch) error {
		c.apply(b)
		return nil
	})
}

func (c *Cache) apply(b watch.Batch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = make(map[string]watch.Change)
	}
	for _, r := range b.Reset {
		maps.DeleteFunc(c.entries, func(_ string, e watch.Change) bool { return r.Contains(e.Key) })
	}
	for _, change := range b.Changes {
		if change.Deleted {
			delete(c.entries, string(change.Key))
		} else {
			c.entries[string(change.Key)] = change
		}
	}
	c.complete = b.Resolved > 0
}

// Get returns those of the keys that exist. While ok is false, read from the cluster instead.
func (c *Cache) Get(keys ...string) (values map[string][]byte, ok bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	values = make(map[string][]byte)
	for _, key := range keys {
		if e, found := c.entries[key]; found && (e.Expires.IsZero() || time.Now().Before(e.Expires)) {
			values[key] = e.Value
		}
	}
	return values, c.complete
}

// end of recipe

// recipe: use/client-go.md

// readStale returns the value of a key as of five seconds ago.
func readStale(ctx context.Context, client *txnkv.Client, key []byte) ([]byte, error) {
	ts, err := client.GetOracle().GetStaleTimestamp(ctx, oracle.GlobalTxnScope, 5)
	if err != nil {
		return nil, err
	}
	snapshot := client.GetSnapshot(ts)
	snapshot.SetIsStalenessReadOnly(true)
	entry, err := snapshot.Get(ctx, key)
	return entry.Value, err
}

// end of recipe

func page(t *testing.T, name string) string {
	text, err := os.ReadFile("../../../docs/" + name)
	require.NoError(t, err)
	return string(text)
}

// The recipes that the tests of this file run are those of the pages.
func TestRecipesAreAsPrinted(t *testing.T) {
	source, err := os.ReadFile("recipes_test.go")
	require.NoError(t, err)
	recipes := strings.Split(string(source), "\n// recipe: ")[1:]
	require.Len(t, recipes, 2)
	for _, recipe := range recipes {
		name, rest, _ := strings.Cut(recipe, "\n\n")
		code, _, _ := strings.Cut(rest, "\n\n// end of recipe")
		require.Contains(t, page(t, name), "```go\n"+code+"\n```")
	}
}

// cache runs a cache until the test ends.
func (c *cluster) cache(scheduler, prefix string) *Cache {
	cache := new(Cache)
	ctx, cancel := context.WithCancel(c.ctx)
	var wg sync.WaitGroup
	wg.Go(func() { assert.ErrorIs(c.t, cache.Run(ctx, []string{scheduler}, prefix), context.Canceled) })
	c.t.Cleanup(func() {
		cancel()
		wg.Wait()
	})
	return cache
}

// becomes waits until a cache has a value, or none if it is empty.
func becomes(t *testing.T, cache *Cache, key, value string) {
	t.Helper()
	require.Eventually(t, func() bool {
		values, ok := cache.Get(key)
		return ok && string(values[key]) == value
	}, testTimeout, poll)
}

// The recipes for transactions are right beside writers, also while a store is down.
func TestRecipesForTransactions(t *testing.T) {
	t.Parallel()
	stores := shoaltest.Start(t, shoaltest.Stores(3))
	c := connect(t, stores.PD())
	pairs, keys := map[string]string{"other": "1"}, []string(nil)
	for i := range accounts {
		pairs[account(i)], keys = strconv.Itoa(opening), append(keys, account(i))
	}
	for i := range 100 { // several pages
		pairs["bankz"+strconv.Itoa(i)] = "old"
	}
	c.write(pairs)
	c.split("bank2", "bank5")
	var stop atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop.Store(true)
	wg.Go(func() {
		for n := 0; !stop.Load(); n++ {
			_ = c.move(account(n%accounts), account((n+3)%accounts), n) // a lost store is part of the test
			if values, err := readStale(c.ctx, c.txn, []byte("other")); err == nil {
				assert.Equal(t, "1", string(values))
			}
		}
	})
	cache := c.cache(stores.PD(), "bank")
	follows := func(mark string) {
		c.write(map[string]string{"bankmark": mark})
		require.Eventually(t, func() bool {
			values, ok := cache.Get(keys...)
			total := 0
			for _, value := range values {
				n, _ := strconv.Atoi(string(value))
				total += n
			}
			assert.True(t, !ok || total == accounts*opening, "the total is %d", total)
			values, ok = cache.Get("bankmark", "bankz99", "other")
			return ok && string(values["bankmark"]) == mark && len(values) == 2
		}, testTimeout, time.Millisecond)
	}
	follows("1")
	stores.StopStore(0)
	follows("2")

	stop.Store(true)
	require.NoError(t, rangetask.NewDeleteRangeTask(c.txn.KVStore, []byte("bankz"), []byte("banl"), 1).Execute(c.ctx))
	becomes(t, cache, "bankz99", "")

	require.Eventually(t, func() bool {
		_, err := readStale(c.ctx, c.txn, []byte("other"))
		return err == nil
	}, testTimeout, poll)
	value, err := readStale(c.ctx, connect(t, stores.PD()).txn, []byte("other"))
	require.NoError(t, err, "in a new client")
	require.Equal(t, "1", string(value))
}

// A cache of raw keys is not complete before it has the values, and continues without its store.
func TestRecipeForRawKeys(t *testing.T) {
	t.Parallel()
	stores := shoaltest.Start(t, shoaltest.Stores(3))
	c := connect(t, stores.PD())
	raw, err := rawkv.NewClientWithOpts(c.ctx, []string{stores.PD()})
	require.NoError(t, err)
	defer func() { require.NoError(t, raw.Close()) }()
	require.NoError(t, raw.Put(c.ctx, []byte("a"), []byte("first")))
	cache := c.cache(stores.PD(), "")
	require.Eventually(t, func() bool {
		values, ok := cache.Get("a")
		assert.True(t, !ok || len(values) == 1, "complete without the value")
		return ok
	}, testTimeout, time.Millisecond)
	for i := range 2 {
		stores.StopStore(i)
		require.NoError(t, raw.Put(c.ctx, []byte("a"), []byte(strconv.Itoa(i))))
		becomes(t, cache, "a", strconv.Itoa(i))
		stores.StartStore(i)
	}
}
