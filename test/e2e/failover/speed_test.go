//go:build e2e

package failover

import (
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
