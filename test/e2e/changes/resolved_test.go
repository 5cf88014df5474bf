//go:build e2e

package changes

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/test/testkit/size"
	"github.com/shoal-kv/shoal/watch"
)

// total returns the sum of a metric of all stores.
func (c *cluster) total(name string) (sum float64) {
	for i := range c.Stores {
		sum += c.metric(i, name)
	}
	return sum
}

// untilResolved commits a transaction in two regions, and returns the time from the answer to its commit
// until the watcher has resolved it.
func (c *cluster) untilResolved(w *watch.Watcher, how ...func(*txnkv.KVTxn)) time.Duration {
	ts := c.write(map[string]string{"r00-key": "v", "r01-key": "v"}, how...)
	committed, changes := time.Now(), 0
	for resolved := uint64(0); resolved < ts; {
		b, err := w.Next(c.ctx)
		require.NoError(c.t, err)
		resolved, changes = b.Resolved, changes+len(b.Changes)
	}
	require.Equal(c.t, 2, changes)
	return time.Since(committed)
}

// A watcher of 50 regions, most of which hibernate, gets each transaction resolved by extra ticks, also after
// leaders have left the stores of their feeds. While nothing changes, there are none. At full size, this is
// the measurement "resolved" of tools/measure.sh.
func TestResolvedOnDemand(t *testing.T) {
	const regions, extraTicks = 50, "shoal_resolved_ts_extra_ticks_total"
	c := start(t)
	var bounds [][]byte
	for i := 1; i < regions; i++ {
		bounds = append(bounds, fmt.Appendf(nil, "r%02d", i))
	}
	c.write(map[string]string{"first": "write"})
	_, err := c.txn.SplitRegions(c.ctx, bounds, false, nil)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return len(c.regions()) == regions }, testTimeout, poll)
	w := c.watch(watch.Options{Prefix: []byte("r"), Sorted: true})
	defer func() { require.NoError(t, w.Close()) }()
	c.untilResolved(w) // all feeds have begun
	require.Eventually(t, func() bool {
		return c.total(`tikv_raftstore_region_count{type="asleep"}`) >= 3*(regions-10)
	}, testTimeout, poll)

	measure := func(what string, how ...func(*txnkv.KVTxn)) {
		for began := time.Now(); size.Full() && time.Since(began) < 6*time.Second; { // feeds follow moved leaders
			c.untilResolved(w)
		}
		pace := time.NewTicker(103 * time.Millisecond) // so that commits meet all phases of the regular ticks
		defer pace.Stop()
		took, before := make([]time.Duration, size.Pick(10, 200)), c.total(extraTicks)
		for i := range took {
			<-pace.C
			took[i] = c.untilResolved(w, how...)
		}
		ticks := (c.total(extraTicks) - before) / float64(len(took))
		slices.Sort(took)
		t.Logf("%s: %.1f extra ticks for each commit", what, ticks)
		require.GreaterOrEqual(t, ticks, 0.5)
		t.Logf("%s: median %s, p90 %s, p99 %s", what, took[len(took)/2], took[len(took)*9/10], took[len(took)*99/100])
	}
	measure("two phases")
	measure("asynchronous commit", async)
	for _, r := range c.regions()[1:4] {
		c.moveLeader(r.Meta, r.Leader.StoreId)
	}
	measure("after leaders have moved")

	regularTick := func() { // an idle region has one every two seconds, long after the last demand has ended
		for now, resolved := c.now(), uint64(0); resolved < now; {
			b, err := w.Next(c.ctx)
			require.NoError(t, err)
			resolved = b.Resolved
		}
	}
	regularTick()
	before := c.total(extraTicks)
	regularTick()
	require.Equal(t, before, c.total(extraTicks))
}
