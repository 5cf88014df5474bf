//go:build e2e

package changes

import (
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	tikverr "github.com/tikv/client-go/v2/error"

	"github.com/shoal-kv/shoal/watch"
)

func (c *cluster) watch(o watch.Options) *watch.Watcher {
	o.Warn = func(text string) {
		c.t.Log(text)
		assert.NotContains(c.t, text, "bulk load") // there is none in these tests
	}
	w, err := watch.Open(c.ctx, []string{c.PD()}, o)
	require.NoError(c.t, err)
	return w
}

const accounts, opening = 8, 100

func account(i int) string { return fmt.Sprintf("bank%d", i) }

// copyOf follows the accounts. At each resolved timestamp it has the state of one moment: the total is right,
// and now and then the store's snapshot at that timestamp is compared.
type copyOf struct {
	*cluster
	values map[string]string
	// later are changes above the last resolved timestamp.
	later    []watch.Change
	resolved uint64
	compared int
}

func (f *copyOf) follow(w *watch.Watcher, until func() bool) {
	for !until() {
		b, err := w.Next(f.ctx)
		require.NoError(f.t, err)
		require.GreaterOrEqual(f.t, b.Resolved, f.resolved)
		f.resolved = b.Resolved
		var later []watch.Change
		for _, c := range append(f.later, b.Changes...) {
			if c.CommitTS > b.Resolved {
				later = append(later, c)
			} else if f.values[string(c.Key)] = string(c.Value); c.Deleted {
				delete(f.values, string(c.Key))
			}
		}
		f.later = later
		f.check()
	}
}

func (f *copyOf) check() {
	total := 0
	for _, v := range f.values {
		n, err := strconv.Atoi(v)
		require.NoError(f.t, err)
		total += n
	}
	require.Equal(f.t, accounts*opening, total, "at %d", f.resolved)
	if f.compared++; f.compared%10 != 0 {
		return
	}
	snapshot := f.txn.GetSnapshot(f.resolved)
	seen := make(map[string]string)
	for i := range accounts {
		e, err := snapshot.Get(f.ctx, []byte(account(i)))
		if !tikverr.IsErrNotFound(err) {
			require.NoError(f.t, err)
			seen[account(i)] = string(e.Value)
		}
	}
	require.Equal(f.t, seen, f.values, "at %d", f.resolved)
}

// transfers moves money between accounts in all kinds of commits, until stop is set.
func (c *cluster) transfers(stop *atomic.Bool, wg *sync.WaitGroup) {
	for worker := range 3 {
		wg.Go(func() {
			for n := worker; !stop.Load(); n++ {
				from, to := account(n%accounts), account((n*5+1+worker)%accounts)
				if from != to {
					_ = c.move(from, to, n) // conflicts and lost stores are part of the test
				}
			}
		})
	}
}

func (c *cluster) move(from, to string, n int) error {
	txn, err := c.txn.Begin()
	if err != nil {
		return err
	}
	txn.SetEnable1PC(n%3 == 0)
	txn.SetEnableAsyncCommit(n%3 < 2)
	var balance [2]int
	for i, key := range []string{from, to} {
		e, err := txn.Get(c.ctx, []byte(key))
		if err != nil {
			return errors.Join(err, txn.Rollback())
		}
		if balance[i], err = strconv.Atoi(string(e.Value)); err != nil {
			return err
		}
	}
	if err := txn.Set([]byte(from), []byte(strconv.Itoa(balance[0]-1))); err != nil {
		return err
	}
	if err := txn.Set([]byte(to), []byte(strconv.Itoa(balance[1]+1))); err != nil {
		return err
	}
	return txn.Commit(c.ctx)
}

// open writes the accounts, in two regions, and returns their state with a watcher that begins there.
func (c *cluster) open(o watch.Options) (*copyOf, *watch.Watcher) {
	pairs := make(map[string]string)
	for i := range accounts {
		pairs[account(i)] = strconv.Itoa(opening)
	}
	o.Prefix, o.From = []byte("bank"), c.write(pairs)
	return &copyOf{cluster: c, values: maps.Clone(pairs)}, c.watch(o)
}

// At each resolved timestamp, a copy has the state of one moment.
func bank(c *cluster, t *testing.T) {
	c.split("bank", "bank4")
	f, w := c.open(watch.Options{ID: "bank"})
	var stop atomic.Bool
	var wg sync.WaitGroup
	c.transfers(&stop, &wg)
	splits := 0
	f.follow(w, func() bool {
		if f.compared == 20 && splits == 0 { // the feeds end and begin again meanwhile
			splits++
			c.split("bank2", "bank3")
		}
		return f.compared >= 60
	})
	stop.Store(true)
	wg.Wait()
	last := c.now()
	f.follow(w, func() bool { return f.resolved >= last })
	require.Equal(t, []string{"watch-bank"}, c.barriers())
	require.NoError(t, w.Close())
	require.Empty(t, c.barriers(), "gc does not wait for a watcher that has ended")
}

// barriers returns the watchers for which gc keeps old versions.
func (c *cluster) barriers() (watchers []string) {
	points, err := c.api.SafePoints(c.ctx)
	require.NoError(c.t, err)
	for _, b := range points.Barriers {
		if strings.HasPrefix(b.ServiceID, "watch-") {
			watchers = append(watchers, b.ServiceID)
		}
	}
	return watchers
}

// A program that continues at its last resolved timestamp misses nothing, although all stores were restarted.
func restart(c *cluster, t *testing.T) {
	f, w := c.open(watch.Options{ID: "restart"})
	var stop atomic.Bool
	var wg sync.WaitGroup
	c.transfers(&stop, &wg)
	f.follow(w, func() bool { return f.compared > 10 })
	c.restartStores()
	restarted := c.now()
	f.follow(w, func() bool { return f.resolved > restarted })
	require.NoError(t, w.Close())
	f.later = nil // the program has saved only its state as of the last timestamp
	w = c.watch(watch.Options{ID: "restart", Prefix: []byte("bank"), From: f.resolved})
	stop.Store(true)
	wg.Wait()
	last := c.now()
	f.follow(w, func() bool { return f.resolved >= last })
	require.NoError(t, w.Close())
}
