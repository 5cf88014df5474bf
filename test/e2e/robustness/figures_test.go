//go:build e2e

package robustness

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/testkit/size"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/watch"
)

// These tests measure real processes, and fail if a result exceeds its limit. The limits hold on an otherwise
// idle machine with two cores, so they are checked only at full size.
const (
	// idleReadLimit is the time until every replica of 2,000 idle regions can be read at a new timestamp.
	idleReadLimit = 10 * time.Second
	// regionsCostLimit is the CPU time of an operation in up to 1,000 regions, divided by that in one region.
	regionsCostLimit = 3.0
	// failoverLimit is the time from the kill of a leader's store to the first write. An election begins after
	// one to two seconds, and a split vote needs a second one.
	failoverLimit = 5 * time.Second
	// clientFailoverLimit is the same for client-go, which backs off between its attempts.
	clientFailoverLimit = 10 * time.Second
	// splitStallLimit is the longest wait of a put while its region splits.
	splitStallLimit = 250 * time.Millisecond
)

// idleLimits are the limits of all processes together, by the number of idle regions with three replicas
// each. They hold with and without a watcher.
var idleLimits = map[int]struct {
	cores float64
	mib   int
}{2000: {0.2, 768}, 10_000: {0.6, 1280}}

// benchKey is the n-th key of `shoal bench raw`.
func benchKey(n int) []byte { return fmt.Appendf(nil, "bench/%012d", n) }

// described is a region in the scheduler's answer.
type described struct {
	ID       uint64 `json:"id"`
	StartKey string `json:"start_key"`
	EndKey   string `json:"end_key"`
	Epoch    struct {
		ConfVer uint64 `json:"conf_ver"`
		Version uint64 `json:"version"`
	} `json:"epoch"`
	Leader member   `json:"leader"`
	Peers  []member `json:"peers"`
}

type member struct {
	ID      uint64 `json:"id"`
	StoreID uint64 `json:"store_id"`
}

func (d *described) context(p member) *kvrpcpb.Context {
	return &kvrpcpb.Context{
		RegionId: d.ID, RegionEpoch: &metapb.RegionEpoch{ConfVer: d.Epoch.ConfVer, Version: d.Epoch.Version},
		Peer: &metapb.Peer{Id: p.ID, StoreId: p.StoreID},
	}
}

func (d *described) inside(t *testing.T, key []byte) bool { return len(d.among(t, [][]byte{key})) > 0 }

// among returns those of the sorted keys that lie inside the region, without its start key.
func (d *described) among(t *testing.T, keys [][]byte) [][]byte {
	start, err := hex.DecodeString(d.StartKey)
	require.NoError(t, err)
	end, err := hex.DecodeString(d.EndKey)
	require.NoError(t, err)
	from, found := slices.BinarySearchFunc(keys, start, bytes.Compare)
	if found {
		from++
	}
	to := len(keys)
	if len(end) > 0 {
		to, _ = slices.BinarySearchFunc(keys, end, bytes.Compare)
	}
	return keys[from:max(from, to)]
}

func (c *cluster) regionList() []described {
	var r struct {
		Regions []described `json:"regions"`
	}
	if !c.get("http://"+c.pd+"/pd/api/v1/regions", &r) {
		return nil
	}
	return r.Regions
}

// addressOf returns a store's address from the scheduler.
func (c *cluster) addressOf(store uint64) string {
	var s struct {
		Store struct {
			Address string `json:"address"`
		} `json:"store"`
	}
	require.True(c.t, c.get(fmt.Sprintf("http://%s/pd/api/v1/store/%d", c.pd, store), &s))
	return s.Store.Address
}

// splitAt splits regions at these sorted keys, and waits until the scheduler knows all regions and their
// leaders. A request divides a region into equal parts, so that few rounds are enough.
func (c *cluster) splitAt(keys [][]byte) {
	const atOnce = 50
	deadline := time.Now().Add(3 * time.Minute)
	for time.Now().Before(deadline) {
		left := 0
		regions := c.regionList()
		for _, r := range regions {
			mine := r.among(c.t, keys)
			if left += len(mine); len(mine) == 0 || r.Leader.StoreID == 0 {
				continue
			}
			parts := min(len(mine), atOnce)
			var at [][]byte
			for i := range parts {
				at = append(at, mine[(i+1)*len(mine)/(parts+1)])
			}
			c.split(&r, at)
		}
		if left == 0 && len(regions) > len(keys) {
			c.waitWhole(len(c.stores))
			return
		}
	}
	c.t.Fatal("the regions were not split in time")
}

// split sends one request; the scheduler's next answer shows whether it succeeded.
func (c *cluster) split(r *described, keys [][]byte) {
	conn, err := rpc.Dial(c.addressOf(r.Leader.StoreID), rpc.Security{})
	require.NoError(c.t, err)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	req := &kvrpcpb.SplitRegionRequest{Context: r.context(r.Leader), SplitKeys: keys, IsRawKv: !c.txn}
	if c.txn { // the store encodes the keys
		req.SplitKeys = nil
		for _, k := range keys {
			user, err := memcomparable.DecodeKey(k)
			require.NoError(c.t, err)
			req.SplitKeys = append(req.SplitKeys, user)
		}
	}
	_, _ = tikvpb.NewTikvClient(conn).SplitRegion(ctx, req)
}

// divide splits this many benchmark keys into n regions.
func (c *cluster) divide(n, keys int) {
	var at [][]byte
	for i := 1; i < n; i++ {
		key := benchKey(i * keys / n)
		if c.txn {
			key = memcomparable.Encode(nil, key)
		}
		at = append(at, key)
	}
	c.splitAt(at)
}

// restartStores restarts the stores so that new leaders are elected, on random stores.
func (c *cluster) restartStores() {
	for _, p := range c.stores {
		p.kill()
	}
	for _, p := range c.stores {
		c.spawn(p)
	}
	for _, r := range c.regionList() {
		require.Eventually(c.t, func() bool {
			for i := range c.stores {
				if s, ok := c.regionOn(i, r.ID); ok && s.IsLeader {
					return true
				}
			}
			return false
		}, time.Minute, 50*time.Millisecond, "region %d has a leader again", r.ID)
	}
	c.waitWhole(len(c.stores))
}

func (c *cluster) processes() []*process { return append(slices.Clone(c.stores), c.scheduler) }

// cpu returns the process's CPU time; rss returns its resident memory in bytes.
func (p *process) cpu(t *testing.T) time.Duration {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.cmd.Process.Pid))
	require.NoError(t, err)
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	var ticks int
	for _, f := range fields[11:13] {
		n, err := strconv.Atoi(f)
		require.NoError(t, err)
		ticks += n
	}
	return time.Duration(ticks) * 10 * time.Millisecond
}

func (p *process) rss(t *testing.T) int {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", p.cmd.Process.Pid))
	require.NoError(t, err)
	pages, err := strconv.Atoi(strings.Fields(string(text))[1])
	require.NoError(t, err)
	return pages * os.Getpagesize()
}

// asleep returns the number of hibernating peers on all stores.
func (c *cluster) asleep() (n int) {
	for i := range c.stores {
		for _, line := range strings.Split(c.metrics(i), "\n") {
			if value, ok := strings.CutPrefix(line, `tikv_raftstore_region_count{type="asleep"} `); ok {
				f, err := strconv.ParseFloat(value, 64)
				require.NoError(c.t, err)
				n += int(f)
			}
		}
	}
	return n
}

func (c *cluster) metrics(i int) string {
	resp, err := http.Get("http://" + c.status[i] + "/metrics")
	require.NoError(c.t, err)
	defer resp.Body.Close()
	out, err := io.ReadAll(resp.Body)
	require.NoError(c.t, err)
	return string(out)
}

// S21: all idle regions hibernate, cost little, and wake for the next request.
func TestIdleRegionsHibernate(t *testing.T) {
	n := size.Pick(8, 2000)
	c := startCluster(t, buildBinary(t), 3)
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
	for _, n := range size.Pick([]int{8}, []int{2000, 10_000}) {
		t.Run(strconv.Itoa(n), func(t *testing.T) { idleTransactions(t, n) })
	}
}

func idleTransactions(t *testing.T, n int) {
	c := startCluster(t, buildBinary(t), 3)
	quietClient()
	client, err := txnkv.NewClient([]string{c.pd})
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
	c.idleFeeds(n, client)
}

// appliedIndexes returns the applied index of each region on the first store.
func (c *cluster) appliedIndexes() map[uint64]uint64 {
	indexes := map[uint64]uint64{}
	for _, r := range c.regionList() {
		s, _ := c.regionOn(0, r.ID)
		require.Positive(c.t, s.Log.Applied, "region %d", r.ID)
		indexes[r.ID] = s.Log.Applied
	}
	return indexes
}

// idleFeeds checks what a watcher of all regions costs while nothing changes. Then the scheduler does not
// answer for a while: the resolved timestamp waits, and continues afterwards.
func (c *cluster) idleFeeds(n int, client *txnkv.Client) {
	t, ctx := c.t, context.Background()
	w, err := watch.Open(ctx, []string{c.pd}, watch.Options{})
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
	require.NoError(t, c.scheduler.cmd.Process.Signal(syscall.SIGSTOP))
	stopped := time.Now()
	outage, cancel := context.WithTimeout(ctx, time.Duration(size.Pick(2, 60))*time.Second)
	defer cancel()
	follow(outage, math.MaxUint64)
	require.Less(t, oracle.GetTimeFromTS(resolved).Sub(stopped), time.Second, "only the scheduler issues timestamps")
	require.NoError(t, c.scheduler.cmd.Process.Signal(syscall.SIGCONT))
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
	before := map[*process]time.Duration{}
	for _, p := range c.processes() {
		before[p] = p.cpu(t)
	}
	<-time.After(watch)
	var used time.Duration
	memory := 0
	for _, p := range c.processes() {
		spent, rss := p.cpu(t)-before[p], p.rss(t)
		t.Logf("%-10s %5.2f %% of a core, %4d MiB", p.name, 100*spent.Seconds()/watch.Seconds(), rss>>20)
		used, memory = used+spent, memory+rss
	}
	t.Logf("%d idle regions with 3 replicas each: %.2f %% of a core, %d MiB, all processes together", n,
		100*used.Seconds()/watch.Seconds(), memory>>20)
	require.LessOrEqual(t, used.Seconds()/watch.Seconds(), idleLimits[n].cores, "cores")
	require.LessOrEqual(t, memory>>20, idleLimits[n].mib, "MiB")
}

func (c *cluster) client() *rawkv.Client {
	quietClient()
	client, err := rawkv.NewClient(context.Background(), []string{c.pd}, config.DefaultConfig().Security)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

// run is a part of the output of `shoal bench -o json`.
type run struct {
	Total struct {
		PerSecond float64 `json:"per_second"`
		Errors    int64   `json:"errors"`
		P50       int64   `json:"p50_us"`
		P99       int64   `json:"p99_us"`
	} `json:"total"`
	Cost struct {
		Servers float64 `json:"servers_us_per_op"`
		Client  float64 `json:"client_us_per_op"`
	} `json:"cost"`
}

func (c *cluster) bench(workload string, clients int, d time.Duration) (r run) {
	out, err := exec.Command(c.bin, "bench", "raw", "--workload", workload, "--clients", strconv.Itoa(clients),
		"--duration", d.String(), "--warmup", "500ms",
		"--pd", c.pd, "--quiet", "-o", "json").Output()
	require.NoError(c.t, err)
	require.NoError(c.t, json.Unmarshal(out, &r))
	require.Zero(c.t, r.Total.Errors)
	return r
}

// TestManyRegionsThroughput compares the cost of gets and puts in one region with that in many: the CPU time
// of an operation in all servers together, which is hardly affected by other work on the machine.
func TestManyRegionsThroughput(t *testing.T) {
	size.OnlyFull(t)
	counts, bin := []int{1, 10, 100, 1000}, buildBinary(t)
	var clusters []*cluster
	for _, n := range counts {
		c := startCluster(t, bin, 1)
		c.divide(n, 100_000)
		clusters = append(clusters, c)
	}
	compareCost(t, "read", counts, clusters)
	compareCost(t, "write", counts, clusters)
}

// compareCost measures the clusters in turns, and checks the median of each.
func compareCost(t *testing.T, workload string, counts []int, clusters []*cluster) {
	const d, rounds = 2 * time.Second, 3
	costs := make([][]float64, len(counts))
	for range rounds {
		for i, c := range clusters {
			r := c.bench(workload, 256, d)
			t.Logf("%5s, %4d regions: %6.0f/s, p50 %.1f ms, p99 %.1f ms, CPU: servers %.1f us, client %.1f us", workload,
				counts[i], r.Total.PerSecond, float64(r.Total.P50)/1e3, float64(r.Total.P99)/1e3, r.Cost.Servers, r.Cost.Client)
			costs[i] = append(costs[i], r.Cost.Servers)
		}
	}
	for i, n := range counts {
		slices.Sort(costs[i])
		median := costs[i][rounds/2]
		t.Logf("%5s, %4d regions: median %.1f us, %.2f of what %d costs", workload, n, median, median/costs[0][rounds/2],
			counts[0])
		require.LessOrEqual(t, median/costs[0][rounds/2], regionsCostLimit)
	}
}

// TestFailoverTime kills the store that leads, and measures the time to the first acknowledged write: of a
// client that tries all stores repeatedly, and of an unmodified client, which may wait for its own timeouts.
func TestFailoverTime(t *testing.T) {
	size.OnlyFull(t)
	for _, regions := range []int{1, 100} {
		c := startCluster(t, buildBinary(t), 3)
		if regions > 1 {
			c.divide(regions, 100_000)
			c.restartStores()
		}
		client := c.client()
		var asked, served []time.Duration
		for n := range 50 {
			key := benchKey(n * 7919 % 100_000)
			require.NoError(t, client.Put(context.Background(), key, []byte("before")))
			r, leads := c.leaderOf(key)
			conns := c.connections()
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			c.stores[leads].kill()
			killed := time.Now()
			done := make(chan error, 1)
			go func() {
				err := client.Put(ctx, key, []byte("after"))
				served = append(served, time.Since(killed))
				done <- err
			}()
			c.putSomewhere(ctx, conns, r, key)
			asked = append(asked, time.Since(killed))
			require.NoError(t, <-done)
			cancel()
			for _, conn := range conns {
				_ = conn.Close()
			}
			c.spawn(c.stores[leads])
			c.waitLeads()
		}
		for i, took := range [][]time.Duration{asked, served} {
			slices.Sort(took)
			t.Logf("%d regions, %d kills of the leader's store, first write %s: p50 %v, p99 %v, longest %v", regions, len(took),
				[]string{"by asking all stores", "through client-go"}[i],
				took[len(took)/2].Round(time.Millisecond), took[len(took)*99/100].Round(time.Millisecond),
				took[len(took)-1].Round(time.Millisecond))
		}
		require.LessOrEqual(t, slices.Max(asked), failoverLimit)
		require.LessOrEqual(t, slices.Max(served), clientFailoverLimit)
	}
}

// connections returns a connection to every store, by store id.
func (c *cluster) connections() map[uint64]*grpc.ClientConn {
	conns := map[uint64]*grpc.ClientConn{}
	for _, r := range c.regionList() {
		for _, p := range r.Peers {
			if conns[p.StoreID] == nil {
				conn, err := rpc.Dial(c.addressOf(p.StoreID), rpc.Security{})
				require.NoError(c.t, err)
				conn.Connect()
				conns[p.StoreID] = conn
			}
		}
	}
	return conns
}

// putSomewhere tries the peers one after the other until one accepts the write.
func (c *cluster) putSomewhere(ctx context.Context, conns map[uint64]*grpc.ClientConn, r described, key []byte) {
	for ctx.Err() == nil {
		for _, p := range r.Peers {
			once, cancel := context.WithTimeout(ctx, time.Second)
			resp, err := tikvpb.NewTikvClient(conns[p.StoreID]).RawPut(once,
				&kvrpcpb.RawPutRequest{Context: r.context(p), Key: key, Value: []byte("v")})
			cancel()
			if err == nil && resp.RegionError == nil && resp.Error == "" {
				return
			}
		}
		<-time.After(5 * time.Millisecond)
	}
	c.t.Error("nobody took the write")
}

// leaderOf returns the region of a key and the store that leads it, according to the stores.
func (c *cluster) leaderOf(key []byte) (found described, leads int) {
	require.Eventually(c.t, func() bool {
		for _, r := range c.regionList() {
			start, _ := hex.DecodeString(r.StartKey)
			if !r.inside(c.t, key) && !bytes.Equal(start, key) {
				continue
			}
			for i := range c.stores {
				if s, ok := c.regionOn(i, r.ID); ok && s.IsLeader {
					found, leads = r, i
					return true
				}
			}
		}
		return false
	}, time.Minute, 20*time.Millisecond)
	return found, leads
}

// waitLeads waits until every store serves and has caught up in every region.
func (c *cluster) waitLeads() {
	for i := range c.stores {
		for _, r := range c.regionList() {
			c.waitCaughtUp(i, r.ID)
		}
	}
}

// TestSplitStall measures the longest wait of writers while their region splits.
func TestSplitStall(t *testing.T) {
	size.OnlyFull(t)
	c := startCluster(t, buildBinary(t), 3)
	client := c.client()
	syscall.Sync() // the new binary, whose write-back delays the syncs of the stores
	regions, writers := 21, 16
	stop, results := make(chan struct{}), make(chan []time.Duration, writers)
	for w := range writers {
		go func() {
			var took []time.Duration
			for i := w; ; i += writers {
				select {
				case <-stop:
					results <- took
					return
				default:
				}
				began := time.Now()
				if err := client.Put(context.Background(), benchKey(i*7919%100_000), []byte("v")); err != nil {
					t.Errorf("put: %v", err)
				}
				took = append(took, time.Since(began))
			}
		}()
	}
	for i := 1; i < regions; i++ {
		c.splitAt([][]byte{benchKey(i * 100_000 / regions)})
	}
	close(stop)
	var took []time.Duration
	for range writers {
		took = append(took, <-results...)
	}
	slices.Sort(took)
	at := func(q float64) time.Duration { return took[int(float64(len(took)-1)*q)].Round(100 * time.Microsecond) }
	t.Logf("%d splits under %d writers, %d writes: p50 %v, p99 %v, p99.9 %v, longest %v", regions-1, writers, len(took),
		at(0.5), at(0.99), at(0.999), at(1))
	require.LessOrEqual(t, at(1), splitStallLimit)
}
