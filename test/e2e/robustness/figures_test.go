//go:build e2e

package robustness

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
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

// restartStores restarts the stores so that new leaders are elected, on random stores.
func (c *cluster) restartStores() {
	for _, p := range c.Stores {
		p.Kill()
	}
	for _, p := range c.Stores {
		p.Start()
	}
	for _, r := range c.Regions() {
		require.Eventually(c.t, func() bool {
			for i := range c.Stores {
				if s, ok := c.RegionOn(i, r.ID); ok && s.IsLeader {
					return true
				}
			}
			return false
		}, time.Minute, 50*time.Millisecond, "region %d has a leader again", r.ID)
	}
	c.WaitWhole()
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
	out, err := c.Command("bench", "raw", "--workload", workload, "--clients", strconv.Itoa(clients),
		"--duration", d.String(), "--warmup", "500ms", "--quiet", "-o", "json").Output()
	require.NoError(c.t, err)
	require.NoError(c.t, json.Unmarshal(out, &r))
	require.Zero(c.t, r.Total.Errors)
	return r
}

// TestManyRegionsThroughput compares the cost of gets and puts in one region with that in many: the CPU time
// of an operation in all servers together, which is hardly affected by other work on the machine.
func TestManyRegionsThroughput(t *testing.T) {
	size.OnlyFull(t)
	counts := []int{1, 10, 100, 1000}
	var clusters []*cluster
	for _, n := range counts {
		c := startCluster(t, 1)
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
		c := startCluster(t, 3)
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
			c.Stores[leads].Kill()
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
			c.Stores[leads].Start()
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
	for _, r := range c.Regions() {
		for _, p := range r.Peers {
			if conns[p.Store] == nil {
				conn, err := rpc.Dial(c.addressOf(p.Store), rpc.Security{})
				require.NoError(c.t, err)
				conn.Connect()
				conns[p.Store] = conn
			}
		}
	}
	return conns
}

// putSomewhere tries the peers one after the other until one accepts the write.
func (c *cluster) putSomewhere(ctx context.Context, conns map[uint64]*grpc.ClientConn, r process.Region, key []byte) {
	for ctx.Err() == nil {
		for _, p := range r.Peers {
			once, cancel := context.WithTimeout(ctx, time.Second)
			resp, err := tikvpb.NewTikvClient(conns[p.Store]).RawPut(once,
				&kvrpcpb.RawPutRequest{Context: contextOf(r, p), Key: key, Value: []byte("v")})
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
func (c *cluster) leaderOf(key []byte) (found process.Region, leads int) {
	require.Eventually(c.t, func() bool {
		for _, r := range c.Regions() {
			start, _ := hex.DecodeString(r.Start)
			if len(among(c.t, r, [][]byte{key})) == 0 && !bytes.Equal(start, key) {
				continue
			}
			for i := range c.Stores {
				if s, ok := c.RegionOn(i, r.ID); ok && s.IsLeader {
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
	for i := range c.Stores {
		for _, r := range c.Regions() {
			c.WaitApplied(i, r.ID)
		}
	}
}

// TestSplitStall measures the longest wait of writers while their region splits.
func TestSplitStall(t *testing.T) {
	size.OnlyFull(t)
	c := startCluster(t, 3)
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
