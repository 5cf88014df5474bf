//go:build e2e

package operating

import (
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/test/testkit/browser"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

func startWithFastHeartbeats(t *testing.T, stores int, schedulerFlags ...string) *process.Cluster {
	file := filepath.Join(t.TempDir(), "store.toml")
	const settings = "slow-log-threshold = \"500ms\"\n[raftstore]\npd-store-heartbeat-tick-interval = \"200ms\"\n" +
		"pd-heartbeat-tick-interval = \"2s\"\nraft-election-timeout-ticks = 40\n"
	require.NoError(t, os.WriteFile(file, []byte(settings), 0o600))
	return process.Setup{
		Schedulers: 1, Stores: stores, StoreFlags: []string{"--config", file}, SchedulerFlags: schedulerFlags,
	}.Start(t, process.Binary(t))
}

// waitForCharts returns the history once it satisfies a condition.
func waitForCharts(t *testing.T, c *process.Cluster, query string, ok func(history.Charts) bool) (h history.Charts) {
	t.Helper()
	require.Eventually(t, func() bool {
		h = history.Charts{}
		return c.Get("http://"+c.PD()+"/dashboard/api/history?"+query, &h) && ok(h)
	}, 2*patience, time.Second)
	return h
}

// A store's numbers reach the history, and are there after a restart of the scheduler, from sealed files.
func TestHistorySurvivesARestart(t *testing.T) {
	t.Parallel()
	master := filepath.Join(t.TempDir(), "master.key")
	require.NoError(t, os.WriteFile(master, []byte(strings.Repeat("0123456789abcdef", 4)+"\n"), 0o600))
	c := startWithFastHeartbeats(t, 1, "--master-key", master)
	c.Run("bench", "raw", "--rate", "100", "--keys", "100", "--duration", "1s", "--warmup", "0s", "-q")
	// A chunk from before the encryption that no term of this process has read, as on a follower: a gzip header.
	dir := filepath.Join(c.Dir, "scheduler-1", "history")
	plaintext := filepath.Join(dir, fmt.Sprintf("2-%d.chunk", time.Now().Unix()/(30*300)-2))
	require.NoError(t, os.MkdirAll(dir, 0o700))
	require.NoError(t, os.WriteFile(plaintext, []byte("\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"), 0o600))
	c.Scheduler.Stop()
	require.NoFileExists(t, plaintext)
	c.Scheduler.Start()
	h := waitForCharts(t, c, "", func(h history.Charts) bool {
		return slices.Max(h.Series["reads"]) > 0 && slices.Max(h.Series["writes"]) > 0
	})
	for _, name := range []string{"read_p99", "write_p99", "sync_p99", "cpu", "memory", "disk"} {
		require.Positive(t, slices.Max(h.Series[name]), name)
	}
	require.Empty(t, h.Uncounted)
	files, err := filepath.Glob(filepath.Join(dir, "*.chunk"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, name := range files {
		content, err := os.ReadFile(name)
		require.NoError(t, err)
		require.True(t, encryption.IsSealed(content), name)
	}
}

// A store is slowed, and then killed, under load. Later, the page shows when, which store, and
// what clients felt. Before that, the charts agree with the benchmark and with the stores' own histograms.
func TestDashboardShowsWhatHappened(t *testing.T) {
	size.OnlyFull(t)
	b, c := browser.New(t), startWithFastHeartbeats(t, 3)
	sick := c.Stores[0]
	sick.Stop()
	sick.Bin = os.Args[0] // see TestMain
	sick.Start()
	require.Eventually(t, func() bool { return c.CaughtUp(0) }, patience, poll)
	c.Lead(0)
	require.Eventually(t, func() bool { return c.Leading(1) == 0 }, patience, poll, "the store leads")
	const rate, step = 200, 10 * time.Second
	process.Start(t, filepath.Join(t.TempDir(), "bench.log"), process.Binary(t), "bench", "raw", "--pd", c.PD(),
		"--workload", "write", "--rate", fmt.Sprint(rate), "--keys", "1000", "--duration", "5m", "--quiet")
	require.Eventually(t, func() bool { return putBuckets(t, c)[math.Inf(1)] > 2*rate }, patience, poll)

	from := time.Now().Truncate(step).Add(step)
	<-time.After(time.Until(from))
	before := putBuckets(t, c)
	<-time.After(time.Until(from.Add(step)))
	p99 := quantile(0.99, before, putBuckets(t, c))
	<-time.After(time.Second) // the next heartbeat has a part of this step
	require.NoError(t, os.WriteFile(filepath.Join(c.StoreDir(0), slowNow), nil, 0o600))
	id := storeAt(t, c, c.Addrs[0])
	has := func(state string) func(history.Charts) bool {
		return func(h history.Charts) bool {
			return slices.ContainsFunc(h.Lanes, func(l history.Lane) bool {
				return l.Store == id && strings.Contains(l.States, state)
			})
		}
	}
	waitForCharts(t, c, fmt.Sprint("from=", from.Add(step).UnixMilli()), has("s"))
	sick.Kill()
	waitForCharts(t, c, "", has("x"))
	c.Scheduler.Stop()
	c.Scheduler.Start()

	steady := waitForCharts(t, c, fmt.Sprintf("from=%d&to=%d", from.UnixMilli(), from.Add(step).UnixMilli()-1), has(""))
	t.Logf("%.1f writes and %.1f retries per second; p99 %.5f s, by the stores' metrics %.5f s",
		steady.Series["writes"][0], steady.Series["retried"][0], steady.Series["write_p99"][0], p99)
	require.InEpsilon(t, rate, steady.Series["writes"][0], 0.2)
	require.InDelta(t, 0, math.Log2(steady.Series["write_p99"][0]/p99), 1, "within one bucket")

	b.Open("http://"+c.PD()+"/dashboard", 1440, 900, "light")
	b.Becomes(`document.getElementById("live")?.textContent === "live"`)
	require.Regexp(t, fmt.Sprintf(`\d\d:\d\d:\d\d ?Store %d (has been|was) silent.*Store %[1]d was slow for`, id),
		b.Text("happened"))
	require.Contains(t, b.Text("slow"), fmt.Sprintf("raw_put Store %d", id))
	require.Greater(t, b.Eval(`Math.max(...past.series.write_p99)`), slowSync.Seconds()/2)
	b.Quiet()
}

// storeAt returns the ID of the store with this address.
func storeAt(t *testing.T, c *process.Cluster, address string) uint64 {
	var overview struct {
		Stores []struct {
			Store struct {
				ID      uint64
				Address string
			}
		}
	}
	require.Eventually(t, func() bool { return c.Get("http://"+c.PD()+"/dashboard/api/overview", &overview) },
		patience, poll)
	for _, s := range overview.Stores {
		if s.Store.Address == address {
			return s.Store.ID
		}
	}
	require.FailNow(t, "no store has the address", address)
	return 0
}

var putBucket = regexp.MustCompile(`tikv_grpc_msg_duration_seconds_bucket\{type="raw_put",le="(.*)"\} (.*)`)

// putBuckets returns the cumulative histogram of all stores' puts, by upper bound.
func putBuckets(t *testing.T, c *process.Cluster) map[float64]float64 {
	buckets := make(map[float64]float64)
	for _, address := range c.Status {
		page, _ := c.Request("GET", "http://"+address+"/metrics", "")
		for _, m := range putBucket.FindAllStringSubmatch(string(page), -1) {
			bound, err := strconv.ParseFloat(m[1], 64)
			require.NoError(t, err)
			n, err := strconv.ParseFloat(m[2], 64)
			require.NoError(t, err)
			buckets[bound] += n
		}
	}
	return buckets
}

// quantile is histogram_quantile of Prometheus, for the growth of a histogram.
func quantile(q float64, before, after map[float64]float64) float64 {
	rank, lower, below := q*(after[math.Inf(1)]-before[math.Inf(1)]), 0.0, 0.0
	for _, bound := range slices.Sorted(maps.Keys(after)) {
		n := after[bound] - before[bound]
		if n >= rank {
			return lower + (bound-lower)*(rank-below)/(n-below)
		}
		lower, below = bound, n
	}
	return lower
}
