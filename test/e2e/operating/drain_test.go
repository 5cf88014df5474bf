//go:build e2e

package operating

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// awaitOutput runs `shoal ctl` until it prints a text.
func awaitOutput(t *testing.T, c *process.Cluster, want string, args ...string) {
	t.Helper()
	require.Eventually(t, func() bool {
		out, _ := c.Command(append([]string{"ctl"}, args...)...).CombinedOutput()
		return strings.Contains(string(out), want)
	}, patience, 10*poll, "%s prints %q", args, want)
}

const loadedRegions = 4

// pauses measures the longest time between two writes of one region.
type pauses struct {
	mu      sync.Mutex
	last    [loadedRegions]time.Time
	longest time.Duration
}

func (p *pauses) note(region int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.last[region].IsZero() {
		p.longest = max(p.longest, time.Since(p.last[region]))
	}
	p.last[region] = time.Now()
}

// A drain of nodes with local disks stops a store, starts it with an empty directory, and takes the next one
// as soon as the readiness probe succeeds. Nothing is lost, and no request fails. At full size all stores are
// replaced twice, and no region's writes pause for longer than the longest election timeout.
func TestDrain(t *testing.T) {
	c := process.StartCluster(t, process.Binary(t), 3)
	var writes pauses
	transaction := transactions(t, c)
	// Each client keeps to one key, so that each request checks the write before it.
	l := newLoad(t, func(ctx context.Context, id, n int) error {
		region := id % loadedRegions // clients send in turn, so each region gets its writes evenly
		defer writes.note(region)
		return transaction(ctx, region*clients/loadedRegions+id/loadedRegions, n*keys)
	})
	c.Run("ctl", "kv", "put", "--txn", "untouched", "since the start")
	c.Run("ctl", "region", "split", fmt.Sprint(c.Regions()[0].ID), "16", "32", "48", "u")
	c.Run("ctl", "store", "can-stop", c.Addrs[0], "--wait")
	l.start(100)
	l.getsOn(clients)
	replaced := size.Pick(1, 6)
	for n := range replaced {
		i := n % 3
		l.during(fmt.Sprintf("replacement %d", n+1))
		c.Stores[i].Stop()
		out, err := c.Command("ctl", "store", "can-stop", c.Addrs[(i+1)%3]).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(out), "does not answer")
		require.NoError(t, os.RemoveAll(c.StoreDir(i)))
		c.Stores[i].Start()
		awaitOutput(t, c, "has caught up", "ping", "--caught-up", c.Addrs[i])
	}
	l.during("the next eviction")
	next := replaced % 3
	c.Stores[next].Stop()
	l.getsOn(100)
	c.Stores[next].Start()
	awaitOutput(t, c, "has caught up", "ping", "--caught-up", c.Addrs[next])
	l.getsOn(clients)
	l.end(calm)
	t.Logf("the longest pause of a region's writes was %v", writes.longest)
	require.Contains(t, c.Run("ctl", "kv", "get", "untouched"), "since the start")
	if size.Full() {
		require.Less(t, writes.longest, 2*time.Second)
		awaitOutput(t, c, "3 stores up", "health") // the replaced stores have been removed
	}
}

// The scheduler loses its disk, and founds a new cluster. Its health names the store that still runs, and the
// store that restarts and exits.
func TestTheHealthNamesTheStoresOfALostScheduler(t *testing.T) {
	c := process.StartCluster(t, process.Binary(t), 2)
	c.Stores[1].Kill()
	c.Scheduler.Kill()
	require.NoError(t, os.RemoveAll(filepath.Join(c.Dir, "scheduler-1")))
	c.Scheduler.Start()
	awaitOutput(t, c, "scheduler recover --from "+c.Status[0], "health", "-o", "json")
	c.Stores[1].Start()
	require.Error(t, c.Stores[1].Wait())
	awaitOutput(t, c, "are refused", "health", "-o", "json")
}
