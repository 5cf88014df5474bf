//go:build e2e

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/test/testkit/settle"
)

// TestTheSchedulerIsLost kills the only scheduler and deletes its directory. A new one starts from the record
// that a store has kept, and the cluster continues: its data is there, and no id is allocated twice.
func TestTheSchedulerIsLost(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	c := startCluster(t, dir)
	t.Setenv("SHOAL_PD", c.pd)
	must(t, "ctl", "kv", "put", "a", "1")
	files := []string(nil)
	require.Eventually(t, func() bool {
		files, _ = filepath.Glob(filepath.Join(dir, "*", "CLUSTER"))
		return len(files) == 3 && recordedStores(files[0]) == 3
	}, time.Minute, 50*time.Millisecond, "every store keeps a record, and the first record names all stores")

	pid, err := strconv.Atoi(c.waitFor(`scheduler +│ +(\d+) │`)[1])
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	again := c.waitFor(`(?s)scheduler \(pid \d+\) died: signal: killed.*start it again with: \S+ (scheduler [^\n]+)\n`)[1]
	data := regexp.MustCompile(`--data-dir[ =](\S+)`).FindStringSubmatch(again)
	require.NotNil(t, data, again)
	require.NoError(t, os.RemoveAll(data[1]))

	recovery := append([]string{"scheduler", "recover", "--from", files[0]}, strings.Fields(again)[1:]...)
	out, err := shoal(recovery...).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "heard from its schedulers")
	pd, err := pdapi.New(c.pd)
	require.NoError(t, err)
	recovered := recoverWhenSilent(t, recovery)
	require.Eventually(t, func() bool {
		recovered()
		return settle.At(c.pd).Problem(3) == ""
	}, time.Minute, 200*time.Millisecond, "the stores report to the new scheduler")
	require.Equal(t, "1\n", must(t, "ctl", "kv", "get", "a"))
	must(t, "ctl", "kv", "put", "z", "2")
	regions, err := pd.Regions(t.Context())
	require.NoError(t, err)
	must(t, "ctl", "region", "split", fmt.Sprint(regions[0].ID), "m")
	require.Eventually(t, func() bool {
		regions, err = pd.Regions(t.Context())
		return err == nil && len(regions) == 2
	}, time.Minute, 50*time.Millisecond, "the region is split")
	require.Greater(t, max(regions[0].ID, regions[1].ID), uint64(1_000_000))
}

// recoverWhenSilent returns a function that starts the recovery, and starts it again after each refusal: the
// stores must not have heard from a scheduler for some time.
func recoverWhenSilent(t *testing.T, recovery []string) func() {
	var scheduler *exec.Cmd
	var out bytes.Buffer
	ended := make(chan error, 1)
	ended <- nil
	t.Cleanup(func() {
		_ = scheduler.Process.Kill()
		<-ended
	})
	return func() {
		select {
		case err := <-ended:
			if scheduler != nil {
				require.Error(t, err)
				require.Contains(t, out.String(), "heard from its schedulers")
			}
			out.Reset()
			scheduler = shoal(recovery...)
			scheduler.Stdout, scheduler.Stderr = &out, &out
			require.NoError(t, scheduler.Start())
			go func() { ended <- scheduler.Wait() }()
		default:
		}
	}
}

// recordedStores returns the number of stores in a record, or 0 if it cannot be read. A record lacks the
// stores that have joined since its store's last heartbeat.
func recordedStores(file string) int {
	var record registration.Record
	if text, err := os.ReadFile(file); err != nil || json.Unmarshal(text, &record) != nil {
		return 0
	}
	return len(record.Stores)
}
