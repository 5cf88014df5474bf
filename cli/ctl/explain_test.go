//go:build e2e

package ctl

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/settle"
)

// troubled returns a cluster for tests that cause problems.
func troubled(t *testing.T, stores int) rig {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	defer cancel()
	opts := local.Options{InMemory: true, Dir: t.TempDir(), Stores: stores}
	opts.Scheduler.MaxReplicas = 3
	c, err := local.Start(ctx, opts)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	settle.At(c.PD()).Wait(t, min(3, stores))
	return rig{t, c}
}

// explains waits until an explanation contains all the words, and returns it.
func (r rig) explains(line string, words ...string) string {
	r.Helper()
	out, missing := "", ""
	has := func() bool {
		var err error
		if out, err = r.try("explain " + line); err != nil {
			missing = err.Error()
			return false
		}
		plain := strings.Join(strings.Fields(out), " ")
		at := slices.IndexFunc(words, func(w string) bool { return !strings.Contains(plain, w) })
		if at >= 0 {
			missing = words[at]
		}
		return at < 0
	}
	again := time.NewTicker(200 * time.Millisecond)
	defer again.Stop()
	for end := time.Now().Add(commandTimeout); !has(); <-again.C {
		require.True(r, time.Now().Before(end), "explain %s: %s is not in\n%s", line, missing, out)
	}
	for l := range strings.Lines(out) {
		require.LessOrEqual(r, len([]rune(strings.TrimRight(l, "\n"))), 110, "too wide:\n%s", out)
	}
	r.Logf("$ shoal ctl explain %s\n%s", line, out)
	return out
}

// storeID is the id of the i-th store.
func (r rig) storeID(i int) uint64 {
	r.Helper()
	var stores []api.Store
	r.ask("store", &stores)
	for _, s := range stores {
		if s.Store.Address == r.cluster.Addrs()[i] {
			return s.Store.Id
		}
	}
	require.FailNow(r, "no such store")
	return 0
}

// unavailable checks that nothing looks calm while the only region is unavailable.
func (r rig) unavailable(region uint64) {
	r.Helper()
	out, err := r.try("health")
	require.Error(r, err)
	headline := err.Error()
	require.Regexp(r, `^1 of 1 regions unavailable; 2 of 3 stores do not report: store \d+ at \S+, store \d+ at \S+$`, headline)
	require.Contains(r, out, headline+".\nNext: "+fmt.Sprintf("`shoal ctl --pd %s explain region %d`\n", r.cluster.PD(),
		region))
	out, err = r.try("health -o json")
	require.EqualError(r, err, headline)
	var h api.Health
	require.NoError(r, json.NewDecoder(strings.NewReader(out)).Decode(&h))
	require.Equal(r, api.Unavailable, h.Level)
	require.Equal(r, 1, h.Unavailable)
	for _, line := range []string{"region check", "balancer show", "store", "operator show"} {
		require.Contains(r, r.does(line), headline+". Next: ")
	}
	r.does("region check unavailable", fmt.Sprint(region))
	var counts []stateCount
	r.ask("region check", &counts)
	require.Equal(r, stateCount{"unavailable", 1, counts[0].Meaning}, counts[0])
}

// TestExplainRules has a rule that no store can satisfy until one gets a label, and regions that may not
// merge.
func TestExplainRules(t *testing.T) {
	t.Parallel()
	r := troubled(t, 4)
	region := r.region("a")
	spare := r.free(region)
	file := filepath.Join(t.TempDir(), "rule.json")
	require.NoError(t, os.WriteFile(file, []byte(`{"group_id":"g","id":"ssd","role":"learner","count":1,
		"label_constraints":[{"key":"disk","op":"in","values":["ssd"]}]}`), 0o600))
	r.does("placement set " + file)
	r.explains(fmt.Sprintf("region %d", region.ID),
		"Rule g/ssd asks for 1 learner on stores with disk in ssd, and 0 can be counted on", "(since ",
		fmt.Sprintf("store %d: its labels do not meet the rule's constraints", spare),
		"What to do: label a store as the rule asks")
	r.explains("balance", "1 region ("+fmt.Sprint(region.ID)+") waits: rule g/ssd lacks 1 peers")
	r.does(fmt.Sprintf("store label %d disk=ssd", spare))
	r.explains(fmt.Sprintf("region %d", region.ID), "is well")

	r.does(fmt.Sprintf("region split %d m", region.ID))
	r.explains("key x", "is not merged with a neighbour", "split-merge-interval (1h0m0s)", "No action is needed.")
}

// TestExplainBalance has all leaders on one store. They stay there while the scheduler is paused, removed or
// limited to zero, or while the other stores may not lead. The test removes each obstacle, and the leaders
// spread.
func TestExplainBalance(t *testing.T) {
	t.Parallel()
	r := troubled(t, 3)
	r.does("balancer pause all 10m")
	r.does(fmt.Sprintf("region split %d b c d e f g h", r.region("a").ID))
	for _, key := range strings.Split("b c d e f g h", " ") {
		r.becomes("region scan a z", "│ "+key+" ")
	}
	store := r.region("a").Leader.StoreID
	for _, key := range strings.Split("a b c d e f g h", " ") {
		require.Eventually(t, func() bool {
			region := r.region(key)
			if region.Leader != nil && region.Leader.StoreID == store {
				return true
			}
			_, _ = r.try(fmt.Sprintf("region transfer-leader %d %d --wait", region.ID, store)) // repeated until it succeeds
			return false
		}, commandTimeout, 50*time.Millisecond)
	}
	uneven := "Leaders are spread unevenly"
	r.explains("balance", uneven, fmt.Sprintf("store %d leads 8 regions", store),
		"balance-leader-scheduler is paused (until ", "balancer resume balance-leader`")
	r.does("config set leader-schedule-limit 0")
	r.does("balancer resume all")
	r.explains("balance", uneven, "leader-schedule-limit is 0", "config set leader-schedule-limit 4`")
	r.does("balancer remove balance-leader")
	r.does("config set leader-schedule-limit 4")
	r.explains("balance", uneven, "balance-leader-scheduler does not run", "balancer add balance-leader`")
	r.does("config set halt-scheduling true")
	r.does("balancer add balance-leader")
	r.explains("balance", uneven, "halt-scheduling is true", "config set halt-scheduling false`")
	r.explains("key a", "halt-scheduling is true")
	for i := range 3 {
		if id := r.storeID(i); id != store {
			r.does(fmt.Sprintf("balancer add evict-leader %d", id))
		}
	}
	r.does("config set halt-scheduling false")
	r.explains("balance", uneven, "gets no leaders: its leaders are evicted (evict-leader-scheduler)",
		"balancer remove evict-leader-scheduler-")
	r.does(fmt.Sprintf("balancer add evict-leader %d", store))
	// On a busy machine an election may have moved the leader.
	r.explains("key a", "leads it and is not to: its leaders are evicted", "No other can take the lead")
	r.does("balancer remove evict-leader")
	r.explains("balance", "Leaders and data are balanced", "No action is needed.")
}

// TestExplainDamage marks a replica as damaged while it is cut off from the others, so that it cannot be
// rebuilt until the network is whole again.
func TestExplainDamage(t *testing.T) {
	t.Parallel()
	r := troubled(t, 3)
	region := r.region("a")
	cut := slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return r.storeID(i) == follower(region) })
	rest := slices.DeleteFunc([]int{0, 1, 2}, func(i int) bool { return i == cut })
	require.NoError(t, r.cluster.Partition(rest, []int{cut}))
	pd, err := pdapi.New(r.cluster.PD())
	require.NoError(t, err)
	servers, err := findStatusServers(t.Context(), pd)
	require.NoError(t, err)
	store := r.storeID(cut)
	require.NoError(t, servers.call(t.Context(), http.MethodPost, store, fmt.Sprintf("/region/%d/rebuild", region.ID),
		nil))
	r.explains("key a", fmt.Sprintf("The replica on store %d is damaged and serves no request", store), ", damaged",
		"is available",
		fmt.Sprintf("Look at the disk of store %d", store))
	r.cluster.Heal()
	r.explains("key a", "is well", "No action is needed.")
}

// TestExplainDamageOfAll flips a byte of a table of the only replica.
func TestExplainDamageOfAll(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir := t.TempDir()
	c, err := local.Start(ctx, local.Options{Dir: dir, Stores: 1})
	require.NoError(t, err)
	defer c.Close()
	require.NoError(t, c.WaitWhole(ctx))
	r := rig{t, c}
	fill(t, ctx, c)
	require.NoError(t, c.StopStore(0))
	require.NoError(t, c.StartStore(ctx, 0)) // moves the data from the engine's log into a table
	require.NoError(t, c.StopStore(0))
	flipInLargestTable(t, filepath.Join(dir, "store-1", "kv"))
	require.NoError(t, c.StartStore(ctx, 0))
	require.Eventually(t, func() bool {
		_, err := run(t, "--pd", c.PD(), "--timeout", "1s", "kv", "scan")
		return err != nil
	}, commandTimeout, 10*time.Millisecond, "the damage is met")
	r.explains("key key000", "is unavailable", "is damaged and serves no request", "restore it from a backup")
}
