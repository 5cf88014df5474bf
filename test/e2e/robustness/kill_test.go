//go:build e2e

package robustness

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// worker has its own keys, and remembers the acknowledged value of each.
type worker struct {
	id      int
	acked   map[string]string
	longest time.Duration
	ops     atomic.Int64
}

const keysPerWorker = 20

// marked is part of each key and value of the workers.
const marked = "only for clients"

func (w *worker) run(t *testing.T, client *rawkv.Client, stop *atomic.Bool) {
	for i := 0; !stop.Load() && !t.Failed(); i++ {
		key := fmt.Sprintf("%s %02d-%02d", marked, w.id, i%keysPerWorker)
		begin := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		if i%2 == 0 {
			value := fmt.Sprint(i, " ", marked)
			if err := client.Put(ctx, []byte(key), []byte(value)); err != nil {
				t.Errorf("put %s: %v", key, err)
			}
			w.acked[key] = value
		} else {
			w.verify(t, ctx, client, key)
		}
		cancel()
		w.longest = max(w.longest, time.Since(begin))
		w.ops.Add(1)
	}
}

func (w *worker) verify(t *testing.T, ctx context.Context, client *rawkv.Client, key string) {
	want, written := w.acked[key]
	got, err := client.Get(ctx, []byte(key))
	if err != nil {
		t.Errorf("get %s: %v", key, err)
		return
	}
	if written && !bytes.Equal(got, []byte(want)) {
		t.Errorf("%s holds %q, acknowledged was %q", key, got, want)
	}
}

// Any store can be killed under load, even the leader's: no client gets an error, and no acknowledged write
// is lost.
func TestKillStores(t *testing.T) {
	killStores(t, process.Setup{Schedulers: 1, Stores: 3}, size.Pick(4, 20))
}

// The same holds with TLS on every port, and no key or value is sent unencrypted between processes.
func TestKillStoresWithTLS(t *testing.T) {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := a.Issue("one", "127.0.0.1")
	require.NoError(t, err)
	tap := process.NewTap(t, marked)
	killStores(t, process.Setup{Schedulers: 3, Stores: 3, Members: files, Client: files, Tap: tap}, size.Pick(2, 20))
	tap.RequireHidden()
}

func killStores(t *testing.T, setup process.Setup, kills int) {
	c := setup.Start(t, process.Binary(t))
	c.Split(marked+" 32", "--txn=false") // now the schedulers also know a key
	defer config.UpdateGlobal(func(g *config.Config) { g.Security = c.ClientSecurity() })()
	client, err := rawkv.NewClient(context.Background(), strings.Split(c.PD(), ","), c.ClientSecurity())
	require.NoError(t, err)
	defer client.Close()

	var stop atomic.Bool
	var wg sync.WaitGroup
	workers := make([]*worker, 64)
	for i := range workers {
		workers[i] = &worker{id: i, acked: make(map[string]string)}
		wg.Add(1)
		go func() {
			defer wg.Done()
			workers[i].run(t, client, &stop)
		}()
	}
	done := func() (sum int64) {
		for _, w := range workers {
			sum += w.ops.Load()
		}
		return sum
	}
	getOn := func(operations int64) {
		before := done()
		require.Eventually(t, func() bool { return done() > before+operations }, time.Minute, 10*time.Millisecond,
			"the clients get on")
	}
	for n := range kills {
		getOn(5000)
		killOne(t, c, n, func() { getOn(500) })
	}
	stop.Store(true)
	wg.Wait()

	longest := time.Duration(0)
	for _, w := range workers {
		longest = max(longest, w.longest)
		for key := range w.acked {
			w.verify(t, context.Background(), client, key)
		}
	}
	t.Logf("%d operations by %d clients over %d kills, longest wait %s", done(), len(workers), kills, longest)
}

// killOne kills a leader's store every second time, and otherwise the next store in turn. It calls without,
// and then starts the store again.
func killOne(t *testing.T, c *process.Cluster, n int, without func()) {
	victim := n % len(c.Stores)
	if n%2 == 0 {
		victim = c.Leading(victim)
	}
	c.Stores[victim].Kill()
	without()
	c.Stores[victim].Start()
	require.Eventually(t, func() bool { return c.CaughtUp(victim) }, time.Minute, 50*time.Millisecond,
		"store %d catches up", victim+1)
}
