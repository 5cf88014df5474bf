//go:build e2e

package robustness

import (
	"context"
	"maps"
	"math"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
	"github.com/shoal-kv/shoal/watch"
)

// idleLimits are the limits of all processes together, by the number of idle regions with three replicas
// each. They hold with and without a watcher.
var idleLimits = map[int]struct {
	cores float64
	mib   int
}{2000: {0.2, 768}, 10_000: {0.6, 1280}}

// S21: all idle regions hibernate, cost little, and wake for the next request.
func TestIdleRegionsHibernate(t *testing.T) {
	mostlyWaits(t)
	n := size.Pick(8, 2000)
	c := startCluster(t, 3)
	c.divide(n, 100_000)
	c.idle(n)
	client := c.client()
	for i := range min(n, 50) {
		key := benchKey(i * 100_000 / n)
		require.NoError(t, client.Put(context.Background(), key, []byte("awake")))
		got, err := client.Get(context.Background(), key)
		require.NoError(t, err)
		require.Equal(t, "awake", string(got))
	}
}

// T21: the closed timestamps of idle regions move, although none of their peers wakes.
func TestIdleTransactions(t *testing.T) {
	mostlyWaits(t)
	for _, n := range size.Pick([]int{8}, []int{2000, 10_000}) {
		t.Run(strconv.Itoa(n), func(t *testing.T) { idleTransactions(t, n) })
	}
}

func idleTransactions(t *testing.T, n int) {
	c := startCluster(t, 3)
	client, err := txnkv.NewClient(c.Endpoints())
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	txn, err := client.Begin()
	require.NoError(t, err)
	require.NoError(t, txn.Set(benchKey(0), []byte("now the cluster holds transactions")))
	require.NoError(t, txn.Commit(context.Background()))
	c.txn = true
	c.divide(n, 100_000)
	c.awaitSleep(n)
	indexes := c.appliedIndexes()
	c.idle(n)
	begun := time.Now()
	now, err := client.GetTimestamp(context.Background())
	require.NoError(t, err)
	require.Eventually(t, func() bool { return client.GetMinSafeTS(oracle.GlobalTxnScope) >= now }, time.Minute,
		50*time.Millisecond, "every replica can be read at this timestamp")
	t.Logf("every replica of %d idle regions could be read at a new timestamp after %s", n, time.Since(begun))
	if n == 2000 {
		require.LessOrEqual(t, time.Since(begun), idleReadLimit)
	}
	// The replicas of each region are compared once a day, which wakes it and needs two entries.
	compared := 1 + n/200
	require.GreaterOrEqual(t, c.asleep(), 3*(n-compared))
	after := c.appliedIndexes()
	maps.DeleteFunc(after, func(id, index uint64) bool { return index == indexes[id] })
	require.LessOrEqual(t, len(after), compared, "closed timestamps need no entries: %v", after)
	c.idleGC(n, compared)
	c.idleFeeds(n, client)
}

// idleGC requires that a run of gc wakes no region, neither for its locks nor for its old versions.
func (c *cluster) idleGC(n, compared int) {
	c.awaitSleep(n)
	run := c.Command("ctl", "gc", "run", "--keep", "0s", "--timeout", "2m")
	require.NoError(c.t, run.Start())
	defer func() { require.NoError(c.t, run.Wait()) }()
	least := 3 * n
	require.Eventually(c.t, func() bool {
		collected := c.total("shoal_gc_regions")
		least = min(least, c.asleep())
		return collected == n
	}, 2*time.Minute, 100*time.Millisecond)
	c.t.Logf("during gc, at least %d of %d peers have hibernated", least, 3*n)
	require.GreaterOrEqual(c.t, least, 3*(n-compared))
}

// asleep returns the number of hibernating peers on all stores.
func (c *cluster) asleep() int { return c.total(`tikv_raftstore_region_count{type="asleep"}`) }

// total returns the sum of a series of metrics over all stores.
func (c *cluster) total(series string) (n int) {
	for i := range c.Stores {
		for _, line := range strings.Split(string(c.metrics(i)), "\n") {
			if value, ok := strings.CutPrefix(line, series+" "); ok {
				f, err := strconv.ParseFloat(value, 64)
				require.NoError(c.t, err)
				n += int(f)
			}
		}
	}
	return n
}

// appliedIndexes returns the applied index of each region on the first store.
func (c *cluster) appliedIndexes() map[uint64]uint64 {
	indexes := map[uint64]uint64{}
	for _, r := range c.Regions() {
		s, _ := c.RegionOn(0, r.ID)
		require.Positive(c.t, s.Log.Applied, "region %d", r.ID)
		indexes[r.ID] = s.Log.Applied
	}
	return indexes
}

// idleFeeds checks what a watcher of all regions costs while nothing changes. Then the scheduler does not
// answer for a while: the resolved timestamp waits, and continues afterwards.
func (c *cluster) idleFeeds(n int, client *txnkv.Client) {
	t, ctx := c.t, context.Background()
	w, err := watch.Open(ctx, c.Endpoints(), watch.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, w.Close()) }()
	var resolved uint64
	follow := func(ctx context.Context, until uint64) {
		for resolved < until {
			b, err := w.Next(ctx)
			if err != nil && ctx.Err() != nil {
				return
			}
			require.NoError(t, err)
			require.GreaterOrEqual(t, b.Resolved, resolved)
			resolved = b.Resolved
		}
	}
	reach := func() {
		now, err := client.GetTimestamp(ctx)
		require.NoError(t, err)
		begun := time.Now()
		follow(ctx, now)
		t.Logf("the watcher has reached a new timestamp after %s", time.Since(begun))
	}
	reach()
	t.Log("with a change feed of each region:")
	c.idle(n)
	reach()
	c.Scheduler.Suspend()
	stopped := time.Now()
	outage, cancel := context.WithTimeout(ctx, time.Duration(size.Pick(2, 60))*time.Second)
	defer cancel()
	follow(outage, math.MaxUint64)
	require.Less(t, oracle.GetTimeFromTS(resolved).Sub(stopped), time.Second, "only the scheduler issues timestamps")
	c.Scheduler.Resume()
	reach()
}

// awaitSleep waits until all peers of n regions hibernate.
func (c *cluster) awaitSleep(n int) {
	require.Eventually(c.t, func() bool { return c.asleep() == 3*n }, 2*time.Minute, 500*time.Millisecond,
		"all peers of all regions sleep")
}

// idle waits until all peers of n regions hibernate, and at full size checks what they cost then.
func (c *cluster) idle(n int) {
	c.awaitSleep(n)
	if !size.Full() {
		return
	}
	t, watch := c.t, time.Minute
	before := map[*process.Process]time.Duration{}
	for _, p := range c.Processes() {
		before[p] = p.CPU()
	}
	<-time.After(watch)
	var used time.Duration
	memory := 0
	for _, p := range c.Processes() {
		spent, rss := p.CPU()-before[p], p.Memory()
		t.Logf("%-15s %5.2f %% of a core, %4d MiB", filepath.Base(p.Log), 100*spent.Seconds()/watch.Seconds(), rss>>20)
		used, memory = used+spent, memory+rss
	}
	t.Logf("%d idle regions with 3 replicas each: %.2f %% of a core, %d MiB, all processes together", n,
		100*used.Seconds()/watch.Seconds(), memory>>20)
	require.LessOrEqual(t, used.Seconds()/watch.Seconds(), idleLimits[n].cores, "cores")
	require.LessOrEqual(t, memory>>20, idleLimits[n].mib, "MiB")
}
