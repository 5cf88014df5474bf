//go:build e2e

package changes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"

	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/watch"
)

// index follows the recipe "An index or a queue" of use/changes.md.
type index struct {
	entries  map[indexEntry]bool
	resolved uint64
}

type indexEntry struct{ value, key string }

func (x *index) apply(b watch.Batch) error {
	for _, r := range b.Reset {
		maps.DeleteFunc(x.entries, func(e indexEntry, _ bool) bool { return r.Contains([]byte(e.key)) })
	}
	for _, c := range b.Changes {
		if c.Old != nil {
			old := indexEntry{string(c.Old), string(c.Key)}
			if !x.entries[old] {
				return fmt.Errorf("the index lacks the old value %v", old)
			}
			delete(x.entries, old)
		}
		if !c.Deleted {
			x.entries[indexEntry{string(c.Value), string(c.Key)}] = true
		}
	}
	x.resolved = b.Resolved
	return nil
}

// The index has each account once, also after crashes of its program, beside a writer and without a store.
func TestRecipeForAnIndex(t *testing.T) {
	t.Parallel()
	stores := shoaltest.Start(t, shoaltest.Stores(3))
	c := connect(t, stores.PD())
	pairs := make(map[string]string)
	for i := range accounts {
		pairs[account(i)] = strconv.Itoa(opening)
	}
	c.write(pairs)
	var stop atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop.Store(true)
	wg.Go(func() {
		for n := 0; !stop.Load(); n++ {
			_ = c.move(account(n%accounts), account((n+3)%accounts), n) // a lost store is part of the test
		}
	})
	x, crash := &index{entries: make(map[indexEntry]bool)}, errors.New("the program crashes")
	for run := range 4 {
		if run == 2 {
			stores.StopStore(0)
		}
		until := c.write(map[string]string{"other": "1"})
		ctx, cancel := context.WithTimeout(c.ctx, testTimeout)
		o := watch.Options{Prefix: []byte("bank"), Old: true, From: x.resolved}
		err := watch.Follow(ctx, []string{stores.PD()}, o, func(b watch.Batch) error {
			if err := x.apply(b); err != nil || b.Resolved <= until || len(b.Changes) == 0 {
				return err
			}
			return crash
		})
		cancel()
		require.ErrorIs(t, err, crash)
		snapshot, want := c.txn.GetSnapshot(x.resolved), make(map[indexEntry]bool)
		for key := range pairs {
			e, err := snapshot.Get(c.ctx, []byte(key))
			require.NoError(t, err)
			want[indexEntry{string(e.Value), key}] = true
		}
		require.Equal(t, want, x.entries, "run %d", run)
	}
}

// take processes an entry of a queue unless another worker has deleted it.
func (c *cluster) take(ctx context.Context, key []byte, process func()) error {
	txn, err := c.txn.Begin()
	if err != nil {
		return err
	}
	txn.SetPessimistic(true)
	lock := kv.NewLockCtx(txn.StartTS(), kv.LockAlwaysWait, time.Now())
	if err := txn.LockKeys(ctx, lock, key); err != nil {
		return errors.Join(err, txn.Rollback())
	}
	if _, err := txn.Get(ctx, key); tikverr.IsErrNotFound(err) {
		return txn.Rollback()
	} else if err != nil {
		return errors.Join(err, txn.Rollback())
	}
	process()
	if err := txn.Delete(key); err != nil {
		return errors.Join(err, txn.Rollback())
	}
	return txn.Commit(ctx)
}

// Two workers process each entry of a queue and delete it, beside a writer and without a store.
func TestRecipeForAQueue(t *testing.T) {
	t.Parallel()
	stores := shoaltest.Start(t, shoaltest.Stores(3))
	c := connect(t, stores.PD())
	job := func(i int) string { return "job" + strconv.Itoa(i) }
	c.write(map[string]string{job(0): "before the workers"})
	ctx, cancel := context.WithCancel(c.ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	var processed sync.Map
	work := func(b watch.Batch) error {
		for _, change := range b.Changes {
			process := func() { processed.Store(string(change.Key), true) }
			for done := change.Deleted; !done && ctx.Err() == nil; {
				done = c.take(ctx, change.Key, process) == nil
			}
		}
		return ctx.Err()
	}
	for range 2 {
		workers.Go(func() {
			err := watch.Follow(ctx, []string{stores.PD()}, watch.Options{Prefix: []byte("job")}, work)
			assert.Error(t, ctx.Err(), "a worker has ended: %v", err)
		})
	}
	const jobs = 10
	for i := 1; i < jobs; i++ {
		if i == jobs/2 {
			stores.StopStore(0)
		}
		c.write(map[string]string{job(i): "to do"})
	}
	for i := range jobs {
		require.Eventually(t, func() bool {
			_, done := processed.Load(job(i))
			_, err := c.txn.GetSnapshot(math.MaxUint64).Get(c.ctx, []byte(job(i)))
			return done && tikverr.IsErrNotFound(err)
		}, testTimeout, poll, job(i))
	}
}
