//go:build e2e

package changes

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/test/testkit/size"
	"github.com/shoal-kv/shoal/watch"
)

// These tests measure, so they do not run in parallel with others.

// Regions split, merge and move, and stores are killed, while a copy follows the accounts. The resolved
// timestamp continues after each change.
func TestChangesUnderFaults(t *testing.T) {
	c := start(t)
	f, w := c.open(watch.Options{})
	defer func() { require.NoError(t, w.Close()) }()
	var stop atomic.Bool
	var wg sync.WaitGroup
	c.transfers(&stop, &wg)
	r, longest := rand.New(rand.NewPCG(1, 2)), time.Duration(0)
	for round := range size.Pick(5, 100) {
		c.disturb(r, round)
		began, at := time.Now(), c.now()
		f.follow(w, func() bool { return f.resolved >= at })
		longest = max(longest, time.Since(began))
	}
	stop.Store(true)
	wg.Wait()
	last := c.now()
	f.follow(w, func() bool { return f.resolved >= last })
	within(t, 10*time.Second, longest, "the longest pause of the resolved timestamp")
}

// disturb changes a region or kills the store that leads it. It returns when the scheduler knows the change.
func (c *cluster) disturb(r *rand.Rand, round int) {
	regions := c.regions()
	i := r.IntN(len(regions))
	switch round % 5 {
	case 0, 1:
		key := fmt.Sprint(account(r.IntN(accounts)), "/", round)
		_, err := c.txn.SplitRegions(c.ctx, [][]byte{[]byte(key)}, false, nil)
		require.NoError(c.t, err)
		require.Eventually(c.t, func() bool { return len(c.regions()) == len(regions)+1 }, testTimeout, poll)
	case 2:
		store := c.Stores[c.index(regions[i].Leader.StoreId)]
		store.Kill()
		store.Start()
	case 3:
		c.moveLeader(regions[i].Meta, regions[i].Leader.StoreId)
	case 4:
		i = max(i, 1)
		merge := api.OperatorRequest{Name: "merge-region", Source: regions[i].Meta.Id, Target: regions[i-1].Meta.Id}
		c.operate(merge, func(all []client.Region) bool { return len(all) == len(regions)-1 })
	}
}

// A client that receives nothing loses its feed when the queue of its stream is full, and the memory of the
// changes is free. Another stream continues. Afterwards the client gets the rest from the stored versions.
func TestSlowClient(t *testing.T) {
	const streamLimit = 16 << 20
	c := start(t, `coprocessor.region-max-size = "16GiB"`, "split.enabled = false") // one region has all keys
	from := c.write(map[string]string{"slow": "0"})
	slow, f, _ := c.feed("slow", from)
	other, all, _ := c.feed("slow", from)
	slow.dropsValues, other.dropsValues = true, true
	const writers = 4
	value := strings.Repeat("v", 1<<20/2)
	rounds := size.Pick(20, 500) << 20 / (writers * len(value))
	began, queued := time.Now(), 0.0
	for round := range rounds {
		var wg sync.WaitGroup
		for w := range writers {
			wg.Go(func() { c.write(map[string]string{fmt.Sprint("slow", w): strconv.Itoa(round) + value}) })
		}
		other.receive(func() bool { return len(all.rows) >= round*writers || all.ended != nil })
		queued = max(queued, c.metric(slices.Index(c.Addrs, slow.addr), "tikv_cdc_sink_memory_bytes"))
		wg.Wait()
	}
	t.Logf("%.0f MiB/s; at most %.1f MiB waited for clients", float64(rounds*writers*len(value)>>20)/time.Since(began).Seconds(),
		queued/(1<<20))
	require.Greater(t, queued, float64(streamLimit/2))
	require.Less(t, queued, float64(2*streamLimit))
	last := c.now()
	other.receive(func() bool { return all.resolved >= last || all.ended != nil })
	require.Nil(t, all.ended)
	require.Len(t, all.rows, rounds*writers)

	slow.receive(func() bool { return f.ended != nil })
	require.NotNil(t, f.ended.Congested)
	require.Less(t, len(f.rows), len(all.rows))
	r, addr := c.region("slow")
	again := openStream(t, addr)
	again.dropsValues = true
	rest := again.register(r, 1, max(f.checkpoint, f.resolved), nil, nil)
	again.receive(func() bool { return rest.resolved >= last || rest.ended != nil })
	seen := make(map[uint64]bool)
	for _, row := range append(f.rows, rest.rows...) {
		seen[row.CommitTs] = true
	}
	require.Len(t, seen, len(all.rows))
	c.collectDuringScan(from, last)
}

// collectDuringScan checks that a feed ends when gc passes its checkpoint while the existing versions are
// read. They need more room than a stream has, so the store cannot read all of them before the client
// receives some.
func (c *cluster) collectDuringScan(from, last uint64) {
	r, addr := c.region("slow")
	scan := openStream(c.t, addr)
	f := scan.register(r, 1, from, nil, nil)
	_, err := c.txn.GC(c.ctx, last)
	require.NoError(c.t, err)
	require.Eventually(c.t, func() bool { // until the store knows the safe point
		s := openStream(c.t, addr)
		late := s.register(r, 1, from, stored("slower"), nil) // which has no keys
		s.receive(func() bool { return late.initialized || late.ended != nil })
		s.end()
		return late.ended != nil
	}, testTimeout, 100*time.Millisecond)
	scan.receive(func() bool { return f.initialized || f.ended != nil })
	require.Contains(c.t, f.ended.GetServerIsBusy().GetReason(), strconv.FormatUint(last, 10), "%v", f.ended)
}

// Many registrations at once: each region gets its feeds, and none waits for long.
func TestManyFeeds(t *testing.T) {
	c := start(t)
	var keys [][]byte
	for i := range size.Pick(20, 10000) {
		keys = append(keys, fmt.Appendf(nil, "many%06d", i))
	}
	c.write(map[string]string{"many": "0"})
	_, err := c.txn.SplitRegions(c.ctx, keys, false, nil)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return len(c.regions()) > len(keys) }, testTimeout, 2*poll)
	regions := c.regions()
	streams := make(map[uint64]*feedStream)
	byID := make(map[uint64]*metapb.Region)
	began, checkpoint := time.Now(), c.now()
	stores, err := c.pd.GetAllStores(c.ctx)
	require.NoError(t, err)
	for _, store := range stores {
		streams[store.Id] = openStream(t, store.Address)
	}
	for _, r := range regions {
		byID[r.Meta.Id] = r.Meta
		for request := range uint64(5) {
			streams[r.Leader.StoreId].register(r.Meta, request, checkpoint, nil, nil)
		}
	}
	refused := 0
	for moved := true; moved; {
		moved = false
		for _, s := range streams {
			s.receive(func() bool {
				for _, key := range s.ended {
					to := s // a store limits the number of feeds that wait for their first rows
					if leader := s.feeds[key].ended.GetNotLeader().GetLeader(); leader != nil {
						to, moved = streams[leader.StoreId], true
						delete(s.feeds, key)
					}
					to.register(byID[key.region], key.request, checkpoint, nil, nil)
					refused++
				}
				s.ended = nil
				return s.waiting == 0
			})
		}
	}
	t.Logf("%d regions with 5 feeds each are resolved after %s; %d registrations were refused first", len(regions),
		time.Since(began), refused)
	c.logIdleCost(streams)
}

// logIdleCost prints what the stores need while their feeds are idle. It ends the streams.
func (c *cluster) logIdleCost(streams map[uint64]*feedStream) {
	total := func(name string) (sum float64) {
		for i := range c.Stores {
			sum += c.metric(i, name)
		}
		return sum
	}
	idle := time.Duration(size.Pick(1, 10)) * time.Second
	before, began := total("process_cpu_seconds_total"), time.Now()
	var wg sync.WaitGroup
	for _, s := range streams {
		wg.Go(func() { s.receive(func() bool { return len(s.feeds) == 0 || time.Since(began) > idle }) })
	}
	wg.Wait()
	c.t.Logf("all stores with idle feeds: %.0f %% of a core, %.0f MiB",
		100*(total("process_cpu_seconds_total")-before)/time.Since(began).Seconds(), total("process_resident_memory_bytes")/(1<<20))
	for _, s := range streams {
		s.end()
	}
}
