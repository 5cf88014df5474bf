//go:build e2e

package failover

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// These measurements run the binary with its default settings, so SHOAL_BIN may name any release.

// leaderOf waits until all schedulers run, and returns the leader.
func leaderOf(t *testing.T, c *process.Cluster) *process.Process {
	var leader api.Member
	require.Eventually(t, func() bool {
		return c.AllSchedulersUp() && c.Get("http://"+c.Endpoints()[0]+api.Prefix+"/leader", &leader)
	}, requestTimeout, poll)
	return c.Schedulers[slices.Index(c.Endpoints(), strings.TrimPrefix(leader.ClientURLs[0], "http://"))]
}

// The time counts from kill -9 until client-go returns a timestamp that was requested after the death.
func TestTimeToTheNextTimestampAfterAKill(t *testing.T) {
	size.OnlyFull(t)
	const kills, limit = 10, 3500 * time.Millisecond
	c := process.StartGroup(t, process.Binary(t), 3, 0)
	leaderOf(t, c)
	f, stop := startClients(t, c.Endpoints())
	defer stop()
	var gaps []time.Duration
	for range kills {
		leaderOf(t, c)
		at := f.counts() // the clients' connections to the restarted scheduler need time to end their backoff
		require.Eventually(t, func() bool { return f.movedOn(at, int64(3*time.Second/pace)) }, requestTimeout, poll)
		leader := leaderOf(t, c)
		killed := time.Now()
		leader.Kill()
		before := f.floor(&f.lastStamp)
		ts, err := timestamp(t.Context(), f.first)
		gaps = append(gaps, time.Since(killed).Round(time.Millisecond))
		require.NoError(t, err)
		require.Greater(t, ts, before)
		leader.Start()
	}
	f.requireNothingWrong(t)
	slices.Sort(gaps)
	median := (gaps[kills/2-1] + gaps[kills/2]) / 2
	t.Logf("the next timestamp came after %v (median), %v (longest); all: %v", median, gaps[kills-1], gaps)
	require.LessOrEqual(t, median, limit)
}

// Half an hour of transfers at the highest rate changes no term, neither of the schedulers nor of a region. The
// balancers pause, because a transfer of leadership begins a term too.
func TestABusyMachineCausesNoElection(t *testing.T) {
	size.OnlyFull(t)
	c := process.StartGroup(t, process.Binary(t), 3, 3)
	bank := []string{"bench", "txn", "--client", "shoal", "--keys", "100000", "--clients", "256", "--quiet"}
	var boundaries []string
	for i := 1; i < 12; i++ {
		boundaries = append(boundaries, fmt.Sprintf("bench/%019d", i*100_000/12))
	}
	c.Split(boundaries...)
	c.Run(append(bank, "--duration", "1m")...) // meanwhile the leaders spread
	c.Run("ctl", "balancer", "pause", "all", "1h")
	c.WaitSettled()
	regions := c.Regions()
	terms := func() map[string]uint64 {
		leaderOf(t, c)
		found := make(map[string]uint64)
		for _, s := range c.Schedulers {
			found["schedulers"] += uint64(strings.Count(s.Output(), "this scheduler leads"))
		}
		for _, r := range regions {
			status, _ := c.RegionOn(0, r.ID)
			found[fmt.Sprint("region ", r.ID)] = status.Term
		}
		return found
	}
	before := terms()
	require.NotContains(t, slices.Collect(maps.Values(before)), uint64(0), "each term must be known: %v", before)
	t.Log(c.Run(append(bank, "--loaded", "--duration", "30m")...))
	require.Equal(t, before, terms())
}
