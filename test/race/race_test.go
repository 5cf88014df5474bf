//go:build racetest

// Package race runs a cluster of real processes that were built with the race detector, under load. `make
// test-race` builds the binary and runs it.
package race

import (
	"bytes"
	"debug/buildinfo"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// smallRegions makes regions split and logs shrink during a short load, so that a restarted store needs
// snapshots.
const smallRegions = `
coprocessor.region-max-size = "192KiB"
coprocessor.region-split-size = "128KiB"
raftstore.split-region-check-tick-interval = "500ms"
raftstore.raft-log-gc-tick-interval = "500ms"
raftstore.raft-log-gc-threshold = 20
raftstore.raft-log-gc-count-limit = 50
raftstore.pd-store-heartbeat-tick-interval = "1s"
`

// Clients write and read beside a watcher, while regions split, and a store and a scheduler restart. Then the
// cluster is backed up and stopped. No process reports a race, and the clients' own checks hold.
func TestClusterUnderLoad(t *testing.T) {
	bin := process.Binary(t)
	info, err := buildinfo.ReadFile(bin)
	require.NoError(t, err)
	require.Contains(t, info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}, "run make test-race")
	for _, kind := range []string{"raw", "txn"} {
		t.Run(kind, func(t *testing.T) {
			dir := t.TempDir()
			t.Setenv("GORACE", "log_path="+filepath.Join(dir, "race"))
			defer requireNoReports(t, dir)
			config := filepath.Join(dir, "store.toml")
			require.NoError(t, os.WriteFile(config, []byte(smallRegions), 0o600))
			c := process.StartGroup(t, bin, 3, 3, "--config", config)
			c.Run("ctl", "kv", "put", "first", "1", fmt.Sprintf("--txn=%t", kind == "txn"))
			watcher := process.Start(t, filepath.Join(dir, "watch.log"), bin, "ctl", "watch", "bench/", "--pd", c.PD())

			var out bytes.Buffer
			load := c.Command("bench", kind, "--check", "--quiet", "--clients", "16", "--keys", "1000",
				"--value-size", "512", "--warmup", "0", "--duration", "15s")
			load.Stdout, load.Stderr = &out, &out
			require.NoError(t, load.Start())
			defer load.Process.Kill()
			await(t, "the watcher has changes", func() bool { return len(watcher.Output()) > 100_000 })
			c.Stores[0].Stop()
			c.Stores[0].Start()
			await(t, "the store has caught up", func() bool { return c.CaughtUp(0) })
			c.Schedulers[0].Stop()
			c.Schedulers[0].Start()
			await(t, "the scheduler is back", c.AllSchedulersUp)
			require.NoError(t, load.Wait(), "%s", &out)

			c.Run("ctl", "backup", filepath.Join(dir, "backup"))
			for _, p := range slices.Concat([]*process.Process{watcher}, c.Stores, c.Schedulers) {
				p.Stop()
			}
		})
	}
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	require.Eventually(t, done, 2*time.Minute, 100*time.Millisecond, what)
}

// requireNoReports fails with each report that the race detector of any process has written into dir.
func requireNoReports(t *testing.T, dir string) {
	reports, err := filepath.Glob(filepath.Join(dir, "race.*"))
	require.NoError(t, err)
	for _, name := range reports {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		t.Errorf("%s", text)
	}
}
