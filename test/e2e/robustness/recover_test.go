//go:build e2e

package robustness

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Two of three stores are killed and their disks are lost. The cluster does not serve their regions until an
// administrator applies a plan. Then all data of the remaining store is available, applying the plan again
// changes nothing, and with two new stores all replicas are restored.
func TestRecoverFromTheLossOfAMajority(t *testing.T) {
	mostlyWaits(t)
	c, verify := startLoaded(t)
	lost := c.loseForGood(1, 2)
	plan := filepath.Join(t.TempDir(), "plan.json")
	require.Eventually(t, func() bool { // a store stays Up until it has been silent for some time
		_, err := c.ctl("recover", "plan", "--lost-stores", lost, plan)
		return err == nil
	}, 2*time.Minute, time.Second)
	for _, r := range c.Regions() {
		s, ok := c.RegionOn(0, r.ID)
		require.True(t, ok && !s.IsLeader, "a plan changes nothing")
	}
	for range 2 { // a plan may be applied again
		require.Eventually(t, func() bool {
			_, err := c.ctl("recover", "apply", plan)
			return err == nil
		}, time.Minute, time.Second)
	}
	verify()

	for range 2 {
		c.AddStore()
	}
	c.WaitSettled()
	_, err := c.ctl("recover", "apply", plan)
	require.NoError(t, err, "however late")
	c.WaitSettled()
	verify()
	out, err := c.ctl("consistency-check", "--all")
	require.NoError(t, err)
	require.Equal(t, len(c.Regions()), strings.Count(out, "equal"), out)
}

// The same recovery works through PD's API, with one request. Invalid requests are rejected, a recovery that
// waits for a missing store can be aborted, and a recovery of both lost stores succeeds.
func TestRemoveFailedStores(t *testing.T) {
	mostlyWaits(t)
	c, verify := startLoaded(t)
	require.Contains(t, c.removal("show", ""), "No on-going recovery.")
	lost := c.loseForGood(1, 2)
	one, _, _ := strings.Cut(lost, ",")
	require.Contains(t, c.removal("", `{"stores": [`+lost+`]}`), "is up and connected")
	require.Eventually(t, func() bool { // a store can be given up only after it has been silent for some time
		return strings.Contains(c.removal("", `{"stores": [`+one+`], "timeout": 300}`), "Request has been accepted.")
	}, 2*time.Minute, time.Second)
	require.Contains(t, c.removal("", `{"stores": [`+one+`]}`), "unsafe recovery is running")
	require.Eventually(t, func() bool { return strings.Contains(c.removal("show", ""), "alive stores(1/2)") }, time.Minute,
		100*time.Millisecond)
	require.Contains(t, c.removal("abort", ""), "Request has been accepted.")
	require.Eventually(t, func() bool { return strings.Contains(c.removal("show", ""), "Unsafe recovery failed") },
		time.Minute, 100*time.Millisecond)
	for _, r := range c.Regions() {
		s, ok := c.RegionOn(0, r.ID)
		require.True(t, ok && !s.IsLeader, "one that was aborted before its plan changes nothing")
	}

	require.Eventually(t, func() bool { // auto-detect finds only the stores that count as silent by then
		_, err := c.ctl("recover", "plan", "--lost-stores", lost, filepath.Join(t.TempDir(), "plan.json"))
		return err == nil
	}, time.Minute, time.Second)
	require.Eventually(t, func() bool {
		return strings.Contains(c.removal("", `{"auto-detect": true}`), "Request has been accepted.")
	}, time.Minute, time.Second)
	require.Eventually(t, func() bool { return strings.Contains(c.removal("show", ""), "Unsafe recovery finished") },
		time.Minute, 100*time.Millisecond, c.removal("show", ""))
	t.Log(c.removal("show", ""))
	require.Contains(t, c.removal("abort", ""), "no unsafe recovery is running")
	verify()
	for range 2 {
		c.AddStore()
	}
	c.WaitSettled()
}

// startLoaded returns a cluster of three stores with 300 keys in three regions. verify reads all keys, and
// writes one more.
func startLoaded(t *testing.T) (c *cluster, verify func()) {
	const n = 300
	c = startCluster(t, 3)
	c.splitAt([][]byte{benchKey(n / 3), benchKey(2 * n / 3)})
	client := c.client()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	for i := range n {
		require.NoError(t, client.Put(ctx, benchKey(i), []byte(strconv.Itoa(i))))
	}
	c.waitServing(0)
	return c, func() {
		t.Helper()
		for i := range n {
			value, err := client.Get(ctx, benchKey(i))
			require.NoError(t, err)
			require.Equal(t, strconv.Itoa(i), string(value))
		}
		require.NoError(t, client.Put(ctx, benchKey(n), []byte(strconv.Itoa(n))))
	}
}

// removal sends a request about a recovery to PD's route for failed stores, and returns the scheduler's
// answer.
func (c *cluster) removal(what, body string) string {
	method, path := http.MethodPost, "http://"+c.PD()+"/pd/api/v1/admin/unsafe/remove-failed-stores"
	if what == "show" {
		method = http.MethodGet
	}
	if what != "" {
		path += "/" + what
	}
	text, code := c.Request(method, path, body)
	require.NotZero(c.t, code, "the scheduler answers")
	return string(text)
}

// ctl runs a command like an administrator.
func (c *cluster) ctl(args ...string) (string, error) {
	out, err := c.Command(append([]string{"ctl", "--timeout", "20s"}, args...)...).CombinedOutput()
	return string(out), err
}

// loseForGood kills stores and deletes their disks. It returns their IDs in the form of a flag.
func (c *cluster) loseForGood(which ...int) string {
	out, err := c.ctl("store", "-o", "json")
	require.NoError(c.t, err, out)
	var stores []struct {
		Store struct {
			ID            uint64 `json:"id"`
			StatusAddress string `json:"status_address"`
		} `json:"store"`
	}
	require.NoError(c.t, json.Unmarshal([]byte(out), &stores), out)
	var ids []string
	for _, i := range which {
		c.Stores[i].Kill()
		for _, s := range stores {
			if s.Store.StatusAddress == c.Status[i] {
				ids = append(ids, strconv.FormatUint(s.Store.ID, 10))
			}
		}
	}
	for _, i := range which {
		require.NoError(c.t, os.RemoveAll(c.StoreDir(i)))
	}
	require.Len(c.t, ids, len(which))
	return strings.Join(ids, ",")
}
