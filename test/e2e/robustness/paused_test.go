//go:build e2e

package robustness

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	tikvconfig "github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

const (
	pausedMaxSize  = 3 * config.MiB / 2
	pausedLogCount = 2000
	pausedLogSize  = 4 * config.MiB
)

// pauseFor returns the length of the pause.
func pauseFor() time.Duration {
	return size.Pick(8*time.Second, 10*time.Minute)
}

// A store is paused by SIGSTOP, so that its connections stay open, while 64 clients write. Regions stay below
// their size limit. S15: no region's log grows above the limit for a lagging replica, and after the pause the
// store needs at most one snapshot per region.
func TestPausedStore(t *testing.T) {
	c := startCluster(t, 3, "--config", smallRegions(t))
	client, err := rawkv.NewClient(context.Background(), c.Endpoints(), tikvconfig.DefaultConfig().Security)
	require.NoError(t, err)
	defer client.Close()

	load := startLoad(t, client, 64)
	require.Eventually(t, func() bool { return len(c.Regions()) >= 4 }, 2*time.Minute, 100*time.Millisecond,
		"regions split")
	paused, before := 2, c.snapshotsReceived(2)
	c.Stores[paused].Suspend()
	longest, largest := uint64(0), uint64(0)
	for end := time.Now().Add(pauseFor()); time.Now().Before(end) && !t.Failed(); <-time.After(500 * time.Millisecond) {
		for i := range c.Stores {
			if i != paused {
				entries, bytes := c.logs(i)
				longest, largest = max(longest, entries), max(largest, bytes)
			}
		}
	}
	c.Stores[paused].Resume()
	ops, slowest := load.stop()
	regions := c.Regions()
	for _, r := range regions {
		c.WaitApplied(paused, r.ID)
	}
	needed := c.snapshotsReceived(paused) - before
	t.Logf("%d writes in %s, the slowest took %s; %d regions, logs of at most %d entries and %d bytes; %d snapshots healed the store",
		ops, pauseFor(), slowest, len(regions), longest, largest, needed)

	// Between two checks by the log collector, a log can grow by the writes of that time. If the pause has
	// interrupted a snapshot, only the size limits the log (S16). Each entry has at least a KiB.
	behindSnapshot := uint64((pausedLogSize + pausedMaxSize) / config.KiB)
	require.LessOrEqual(t, longest, behindSnapshot+pausedLogCount, "entries of a log")
	require.LessOrEqual(t, largest, uint64(2*pausedLogSize), "bytes of a log")
	require.LessOrEqual(t, needed, len(regions), "snapshots")
	require.Eventually(t, func() bool {
		for _, r := range c.Regions() {
			if r.MiB > uint64(pausedMaxSize>>20)+1 { // the scheduler reports MiB
				return false
			}
		}
		return true
	}, time.Minute, 100*time.Millisecond, "no region is larger than its limit")
}

func smallRegions(t *testing.T) string {
	cfg := config.NewTestConfig()
	cfg.Coprocessor.RegionMaxSize, cfg.Coprocessor.RegionSplitSize = pausedMaxSize, config.MiB
	cfg.Raftstore.RaftLogGcCountLimit, cfg.Raftstore.RaftLogGcSizeLimit = pausedLogCount, pausedLogSize
	text, err := cfg.TOML()
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "store.toml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// load is a set of clients that write continuously, over a growing key space.
type load struct {
	wg      sync.WaitGroup
	end     atomic.Bool
	ops     atomic.Int64
	slowest []time.Duration
}

func startLoad(t *testing.T, client *rawkv.Client, clients int) *load {
	l := &load{slowest: make([]time.Duration, clients)}
	value := make([]byte, 1024)
	for w := range clients {
		l.wg.Add(1)
		go func() {
			defer l.wg.Done()
			for i := 0; !l.end.Load() && !t.Failed(); i++ {
				begin := time.Now()
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				// Each client overwrites its first thousand keys repeatedly: the data stays small, but the logs grow.
				err := client.Put(ctx, []byte(fmt.Sprintf("p%02d-%04d", w, i%1000)), value)
				cancel()
				if err != nil {
					t.Errorf("put: %v", err)
				}
				l.slowest[w] = max(l.slowest[w], time.Since(begin))
				l.ops.Add(1)
			}
		}()
	}
	return l
}

func (l *load) stop() (ops int64, slowest time.Duration) {
	l.end.Store(true)
	l.wg.Wait()
	for _, d := range l.slowest {
		slowest = max(slowest, d)
	}
	return l.ops.Load(), slowest
}

// logs returns the longest and the largest log of the regions that a store leads.
func (c *cluster) logs(i int) (entries, size uint64) {
	for _, r := range c.Regions() {
		var s struct {
			Log struct {
				Truncated uint64 `json:"truncated"`
				Last      uint64 `json:"last"`
				Bytes     uint64 `json:"bytes"`
			} `json:"log"`
		}
		if c.Get(fmt.Sprintf("http://%s/region/%d", c.Status[i], r.ID), &s) {
			entries, size = max(entries, s.Log.Last-s.Log.Truncated), max(size, s.Log.Bytes)
		}
	}
	return entries, size
}

var received = regexp.MustCompile(`(?m)^tikv_server_snapshot_transfer_total\{result="ok",type="receive"\} (\d+)`)

// snapshotsReceived returns the number of snapshots that a store has received since its start.
func (c *cluster) snapshotsReceived(i int) int {
	found := received.FindSubmatch(c.metrics(i))
	if found == nil {
		return 0
	}
	n, err := strconv.Atoi(string(found[1]))
	require.NoError(c.t, err)
	return n
}
