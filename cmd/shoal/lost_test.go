//go:build e2e

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/test/testkit/settle"
)

// rebuilt matches the old store's ID in the log of the store that has taken its address.
var rebuilt = regexp.MustCompile(`rebuilds the replicas of store (\d+)`)

// TestADiskIsLost kills one store of three, deletes its directory, and starts it again as the message
// advises. Afterwards every region has three replicas again, the old store is removed, and no data is lost.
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
	var old []string
	require.Eventually(t, func() bool {
		text, _ := os.ReadFile(log)
		old = rebuilt.FindStringSubmatch(string(text))
		return old != nil
	}, time.Minute, 50*time.Millisecond, "the store that takes the lost one's address names it")

	require.Eventually(t, func() bool {
		stores, err := pd.Stores(t.Context())
		return err == nil && len(stores) == 3
	}, 2*time.Minute, 200*time.Millisecond, "the lost store is a tombstone")
	settle.At(c.pd).Wait(t, 3)
	require.Contains(t, must(t, "ctl", "store", "delete", old[1], "--force"), "is given up") // needless, but scripts do it
	for i := range keys {
		require.Equal(t, fmt.Sprint("value-", i, "\n"), must(t, "ctl", "kv", "get", fmt.Sprint("key-", i)))
	}
}
