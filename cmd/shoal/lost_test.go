//go:build e2e

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// advised matches a command in a message.
var advised = regexp.MustCompile("`shoal (ctl store delete \\d+ --force)`")

// TestADiskIsLost kills one store of three and deletes its directory. It then follows the messages with the
// commands in them: it starts the store again, and gives up the old store. Afterwards every region has three
// replicas again, and no data is lost.
func TestADiskIsLost(t *testing.T) {
	c := startCluster(t, filepath.Join(t.TempDir(), "cluster"))
	t.Setenv("SHOAL_PD", c.pd) // commands in messages leave out the scheduler's address
	const keys = 20
	for i := range keys {
		must(t, "ctl", "kv", "put", fmt.Sprint("key-", i), fmt.Sprint("value-", i))
	}
	pd, err := pdapi.New(c.pd)
	require.NoError(t, err)
	regions, err := pd.Regions(t.Context())
	require.NoError(t, err)
	must(t, "ctl", "region", "split", fmt.Sprint(regions[0].ID), "key-5")

	pid, err := strconv.Atoi(c.waitFor(`store-2 +│ +(\d+) │`)[1])
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	again := c.waitFor(`(?s)store-2 \(pid \d+\) died: signal: killed.*start it again with: [^\n]* (store --[^\n]+)\n`)[1]
	dir := regexp.MustCompile(`--data-dir[ =](\S+)`).FindStringSubmatch(again)
	require.NotNil(t, dir, again)
	require.NoError(t, os.RemoveAll(dir[1]))

	log := filepath.Join(t.TempDir(), "store.log")
	store := shoal(append(strings.Fields(again), "--log-file", log)...)
	require.NoError(t, store.Start())
	t.Cleanup(func() {
		_ = store.Process.Kill()
		_ = store.Wait()
	})
	var command []string
	require.Eventually(t, func() bool {
		text, _ := os.ReadFile(log)
		command = advised.FindStringSubmatch(string(text))
		return command != nil
	}, time.Minute, 50*time.Millisecond, "the store that takes the lost one's address says what to do")
	giveUp(t, strings.Fields(command[1]))

	require.Eventually(t, func() bool { return whole(t, pd) }, 2*time.Minute, 200*time.Millisecond,
		"all regions have three replicas on stores that are up")
	for i := range keys {
		require.Equal(t, fmt.Sprint("value-", i, "\n"), must(t, "ctl", "kv", "get", fmt.Sprint("key-", i)))
	}
}

// giveUp runs the command that gives up a store. The command refuses, and names the remaining time, until the
// store has been silent for long enough.
func giveUp(t *testing.T, command []string) {
	t.Helper()
	require.Eventually(t, func() bool {
		out, err := shoal(command...).CombinedOutput()
		if err != nil {
			require.Contains(t, string(out), "counts as gone after 20s without a report")
		}
		return err == nil
	}, time.Minute, time.Second)
}

// whole reports whether each region has three caught-up replicas on stores that are up, and the lost store is
// a tombstone.
func whole(t *testing.T, pd *pdapi.Client) bool {
	stores, err := pd.Stores(t.Context())
	if err != nil || len(stores) != 3 {
		return false
	}
	up := make(map[uint64]bool)
	for _, s := range stores {
		up[s.Store.Id] = s.Store.StateName == api.Up
	}
	regions, err := pd.Regions(t.Context())
	for _, r := range regions {
		lost := slices.ContainsFunc(r.Peers, func(p api.Peer) bool { return !up[p.StoreID] })
		if lost || len(r.Peers) != 3 || len(r.Pending) > 0 || len(r.Down) > 0 {
			return false
		}
	}
	return err == nil && len(regions) > 1
}
