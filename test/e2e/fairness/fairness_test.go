//go:build e2e

// Package fairness measures how long point requests take inside the stores while other programs scan.
package fairness

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// The gets run beside the scans for long, and every other part for short.
const short, long = 30 * time.Second, 20 * time.Minute

// TestGetsBesideScans sends gets at a fixed rate, alone and beside 32 clients that scan all keys. The
// scanning clients are another process with a low priority. Every request must succeed, and the scans must
// have waited for their turn. Beside them, the p99 of gets inside the stores is at most twice what it is
// alone, plus 2 ms.
func TestGetsBesideScans(t *testing.T) {
	size.OnlyFull(t)
	bin := process.Binary(t)
	c := process.StartCluster(t, bin, 3)
	bench := func(d time.Duration, args ...string) func() result {
		args = append([]string{
			"bench", "raw", "--quiet", "--loaded", "--warmup", "500ms", "--duration", d.String(), "-o", "json",
		}, args...)
		cmd := exec.Command("nice", append([]string{"-n", "19", bin}, args...)...)
		if !slices.Contains(args, "scan") {
			cmd = exec.Command(bin, args...)
		}
		cmd.Env, cmd.Stderr = append(os.Environ(), "SHOAL_PD="+c.PD()), os.Stderr
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		return func() (r result) {
			require.NoError(t, json.NewDecoder(out).Decode(&r))
			require.NoError(t, cmd.Wait())
			require.Zero(t, r.Total.Errors)
			require.Positive(t, r.Total.Operations)
			return r
		}
	}
	gets := []string{"--workload", "read", "--clients", "16", "--rate", "1000"}
	scans := []string{"--workload", "scan", "--clients", "32"}
	bench(short, "--workload", "read", "--clients", "16", "--loaded=false")()

	before := latenciesOf(t, c)
	alone := before.report(t, c, "gets alone", bench(short, gets...)())
	before = latenciesOf(t, c)
	scanning := bench(long, scans...)
	beside := before.report(t, c, "gets beside scans", bench(long, gets...)())
	t.Logf("scans beside gets: %.0f/s", scanning().Total.PerSecond)
	t.Logf("scans alone: %.0f/s", bench(short, scans...)().Total.PerSecond)
	require.Positive(t, sum(t, c, `shoal_server_long_read_waits_total (\d+)`), "the scans have taken turns")
	require.LessOrEqual(t, beside, 2*alone+2, "p99 of gets inside the stores, in ms")
}

// result has the fields of `shoal bench -o json` that the test needs.
type result struct {
	Total struct {
		Operations int64   `json:"operations"`
		PerSecond  float64 `json:"per_second"`
		Errors     int64   `json:"errors"`
		P99        int64   `json:"p99_us"`
	} `json:"total"`
}

// buckets are the counts of a histogram by upper bound in seconds.
type buckets map[float64]float64

func metricsOf(t *testing.T, c *process.Cluster, store int) string {
	resp, err := http.Get("http://" + c.Status[store] + "/metrics")
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(text)
}

func sum(t *testing.T, c *process.Cluster, pattern string) (all float64) {
	for i := range c.Status {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(metricsOf(t, c, i), -1) {
			n, err := strconv.ParseFloat(m[1], 64)
			require.NoError(t, err)
			all += n
		}
	}
	return all
}

// latencies are the times of all stores. The duration of a get begins when the kernel receives its message.
// The waits of all goroutines for a processor are what the stores adapt their long reads to.
type latencies struct{ gets, waits buckets }

func latenciesOf(t *testing.T, c *process.Cluster) *latencies {
	l := &latencies{
		gets:  bucketsOf(t, c, `tikv_grpc_msg_duration_seconds_bucket{type="raw_get",`),
		waits: bucketsOf(t, c, `shoal_server_processor_wait_seconds_bucket{`),
	}
	require.NotEmpty(t, l.gets)
	require.NotEmpty(t, l.waits)
	return l
}

// report logs a run of gets that began at l, and returns their p99 inside the stores in ms.
func (l *latencies) report(t *testing.T, c *process.Cluster, name string, r result) float64 {
	now := latenciesOf(t, c)
	inside := 1000 * now.gets.since(l.gets).quantile(0.99)
	t.Logf("%s: %.0f/s; p99 inside the stores %.2f ms, wait for a processor %.2f ms, client %.2f ms", name,
		r.Total.PerSecond, inside, 1000*now.waits.since(l.waits).quantile(0.99), float64(r.Total.P99)/1000)
	return inside
}

// bucketsOf adds up a histogram of all stores. Its lines begin with prefix.
func bucketsOf(t *testing.T, c *process.Cluster, prefix string) buckets {
	all, line := buckets{}, regexp.MustCompile(regexp.QuoteMeta(prefix)+`le="([0-9.e+-]+)"\} (\S+)`)
	for i := range c.Status {
		for _, m := range line.FindAllStringSubmatch(metricsOf(t, c, i), -1) {
			bound, err := strconv.ParseFloat(m[1], 64)
			require.NoError(t, err)
			n, err := strconv.ParseFloat(m[2], 64)
			require.NoError(t, err)
			all[bound] += n
		}
	}
	return all
}

func (b buckets) since(before buckets) buckets {
	fresh := buckets{}
	for bound, n := range b {
		fresh[bound] = n - before[bound]
	}
	return fresh
}

// quantile returns a quantile, interpolated within its bucket.
func (b buckets) quantile(q float64) float64 {
	bounds := make([]float64, 0, len(b))
	for bound := range b {
		bounds = append(bounds, bound)
	}
	slices.Sort(bounds)
	want, below, lower := q*b[bounds[len(bounds)-1]], 0.0, 0.0
	for _, bound := range bounds {
		if n := b[bound]; n >= want && n > below {
			return lower + (bound-lower)*(want-below)/(n-below)
		}
		below, lower = b[bound], bound
	}
	return lower
}
