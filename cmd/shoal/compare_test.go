//go:build e2e

package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	psprocess "github.com/shirou/gopsutil/v4/process"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/cli/bench"
)

// requireNothingLeft checks that no process and no file of a comparison with its data in dir remains.
func requireNothingLeft(t *testing.T, dir string) {
	t.Helper()
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
	all, err := psprocess.Processes()
	require.NoError(t, err)
	for _, p := range all {
		line, err := p.Cmdline()
		require.False(t, err == nil && strings.Contains(line, dir), line)
	}
}

// TestCompareRealStores compares real clusters: Shoal, etcd, and etcd as another program.
func TestCompareRealStores(t *testing.T) {
	for workload, operations := range map[string][]string{"raw": {"put", "get"}, "txn": {"txn", "get"}} {
		t.Run(workload, func(t *testing.T) {
			dir := t.TempDir()
			cmd := shoal("bench", "compare", "--workload", workload, "--peers",
				"shoal,etcd,other="+os.Args[0]+" bench etcd-member",
				"--clients", "2", "--turns", "1", "--rounds", "1", "--duration", "500ms", "--warmup", "0", "--keys", "300",
				"--dir", dir, "-o", "json")
			var progress strings.Builder
			cmd.Stderr = &progress
			out, err := cmd.Output()
			require.NoError(t, err, progress.String())
			require.Equal(t, 6, strings.Count(progress.String(), "turn 1/1"), progress.String())
			var r bench.Comparison
			require.NoError(t, json.Unmarshal(out, &r))
			require.Len(t, r.Rows, 6)
			for i, row := range r.Rows {
				require.Equal(t, operations[i/3], row.Operation)
				require.Equal(t, []string{"shoal", "etcd", "other"}[i%3], row.Peer)
				require.Positive(t, row.PerSecond)
				require.Positive(t, row.Servers, "the servers' processes are found")
				require.Greater(t, row.Memory, int64(10<<20))
				require.Positive(t, row.Calls)
				require.Zero(t, row.Errors, progress.String())
			}
			requireNothingLeft(t, dir)
		})
	}
}

// TestAStoppedComparison ends with the result so far, and leaves nothing behind.
func TestAStoppedComparison(t *testing.T) {
	dir := t.TempDir()
	log := filepath.Join(t.TempDir(), "progress")
	progress, err := os.Create(log)
	require.NoError(t, err)
	defer progress.Close()
	var out strings.Builder
	// The command fails if no operation succeeds within the duration, and a busy disk can delay each put.
	cmd := shoal("bench", "compare", "--clients", "2", "--duration", "2s", "--rounds", "1000", "--keys", "300", "--dir", dir)
	cmd.Stdout, cmd.Stderr = &out, progress
	require.NoError(t, cmd.Start())
	defer func() { _ = cmd.Process.Kill() }()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		text, err := os.ReadFile(log)
		require.NoError(t, err)
		require.Contains(t, string(text), "turn 1/3")
	}, time.Minute, 10*time.Millisecond)
	require.NoError(t, cmd.Process.Signal(syscall.SIGINT))
	require.NoError(t, cmd.Wait())
	require.Contains(t, out.String(), "put  clients")
	require.Contains(t, out.String(), "again: shoal bench compare ")
	requireNothingLeft(t, dir)
}
