//go:build e2e

package ctl

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
	"github.com/shoal-kv/shoal/test/testkit/settle"
)

// commandTimeout limits each step of these tests on a busy machine.
const commandTimeout = time.Minute

// rig is a cluster of four stores with ctl commands for it.
type rig struct {
	*testing.T
	cluster *local.Cluster
}

func newRig(t *testing.T) rig {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	defer cancel()
	opts := local.Options{InMemory: true, Dir: t.TempDir(), Stores: 4}
	opts.Scheduler.MaxReplicas = 3
	c, err := local.Start(ctx, opts)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	settle.At(c.PD()).Wait(t, 3)
	return rig{t, c}
}

func (r rig) try(line string) (string, error) {
	r.Helper()
	return run(r.T, append([]string{"--pd", r.cluster.PD(), "--timeout", "30s"}, strings.Fields(line)...)...)
}

// does runs a command that must succeed, and whose output must contain all the words.
func (r rig) does(line string, words ...string) string {
	r.Helper()
	out, err := r.try(line)
	require.NoError(r, err, line)
	for _, w := range words {
		require.Contains(r, out, w, line)
	}
	for l := range strings.Lines(out) {
		if strings.ContainsAny(l, "│┌") {
			require.LessOrEqual(r, len([]rune(strings.TrimRight(l, "\n"))), 100, "%s is too wide:\n%s", line, out)
		}
	}
	return out
}

// fails runs a command that must fail with an error that contains all the words.
func (r rig) fails(line string, words ...string) {
	r.Helper()
	_, err := r.try(line)
	for _, w := range words {
		require.ErrorContains(r, err, w, line)
	}
}

// becomes repeats a command until its output contains a word.
func (r rig) becomes(line, word string) {
	r.Helper()
	out := ""
	require.Eventually(r, func() bool {
		var err error
		out, err = r.try(line)
		return err == nil && strings.Contains(out, word)
	}, commandTimeout, 50*time.Millisecond, "%s: %s in\n%s", line, word, out)
}

// ask decodes a command's JSON output.
func (r rig) ask(line string, into any) {
	r.Helper()
	require.NoError(r, json.Unmarshal([]byte(r.does(line+" -o json")), into), line)
}

// region returns the region that holds a key. During a split there may be none for a moment (P4).
func (r rig) region(key string) (region api.Region) {
	r.Helper()
	line := "region --key " + key + " -o json"
	for deadline := time.Now().Add(commandTimeout); ; {
		out, err := r.try(line)
		if err == nil {
			require.NoError(r, json.Unmarshal([]byte(out), &region), line)
			return region
		}
		if !strings.Contains(err.Error(), "not found") || time.Now().After(deadline) {
			require.NoError(r, err, line)
		}
	}
}

// free returns a store without a peer of a region; 0 if there is none.
func (r rig) free(region api.Region) uint64 {
	r.Helper()
	var stores []api.Store
	r.ask("store", &stores)
	for _, s := range stores {
		if !slices.ContainsFunc(region.Peers, func(p api.Peer) bool { return p.StoreID == s.Store.Id }) {
			return s.Store.Id
		}
	}
	return 0
}

func follower(region api.Region) uint64 {
	for _, p := range region.Peers {
		if p.StoreID != region.Leader.StoreID {
			return p.StoreID
		}
	}
	return 0
}

// TestSteering runs every ctl command that changes a cluster, in a cluster in this process.
func TestSteering(t *testing.T) {
	r := newRig(t)
	r.Run("Regions", func(t *testing.T) { rig{t, r.cluster}.regions() })
	r.Run("Operators", func(t *testing.T) { rig{t, r.cluster}.operators() })
	r.Run("Schedulers", func(t *testing.T) { rig{t, r.cluster}.schedulers() })
	r.Run("Configuration", func(t *testing.T) { rig{t, r.cluster}.configuration() })
	r.Run("Placement", func(t *testing.T) { rig{t, r.cluster}.placement() })
	r.Run("Hot", func(t *testing.T) { rig{t, r.cluster}.hot() })
	r.Run("Completion", func(t *testing.T) { rig{t, r.cluster}.completion() })
	r.Run("Stores", func(t *testing.T) { rig{t, r.cluster}.stores() }) // last, because it removes a store
}

func (r rig) regions() {
	r.does("balancer pause all 10m") // the balancers must not undo these changes
	r.becomes("operator show", "nothing is being done")
	id := r.region("m").ID
	r.does(fmt.Sprintf("region split %d g p --txn=false", id), "(first)", "g", "(last)")
	r.becomes("region scan g p", "│ p ")
	left, middle := r.region("a").ID, r.region("m")
	r.region("q") // the scheduler knows all new regions
	r.does("region", "(first)", "(last)")
	r.becomes(fmt.Sprintf("region %d", middle.ID), "│ leader") // the new region may be in an election
	middle = r.region("m")
	r.does(fmt.Sprintf("region %d", middle.ID), "'g'", "follower")
	r.does(fmt.Sprintf("region sibling %d", middle.ID), fmt.Sprint(left))
	r.does(fmt.Sprintf("region store %d", middle.Leader.StoreID), "(first)")
	r.does("region scan --prefix h", "g", "p")
	for _, by := range orderNames() {
		r.does("region top --limit 2 --by " + by)
	}
	r.does("region top --by write", "WRITTEN", "they do so once a minute")
	for state := range checks() {
		r.does("region check " + state)
	}
	r.does("region check empty", "(first)") // all regions are empty
	r.does("region check down-peer", "none")
	r.does("region check", "miss-peer", "hold next to nothing")
	r.does("region range g p", "g", "p")
	to := follower(r.region("m"))
	r.does(fmt.Sprintf("region transfer-leader %d %d --wait", middle.ID, to), "done in")
	r.fails(fmt.Sprintf("region scatter %d 99999", left), "regions are scattered", "region 99999 not found")
	r.becomes("operator show", "nothing is being done")
	// A new leader may not have reports from its peers yet; the scheduler then refuses to scatter the region.
	r.becomes(fmt.Sprintf("region scatter %d", left), "on its way")
	r.becomes("operator show", "nothing is being done")
	r.does(fmt.Sprintf("region merge %d %d --wait", left, middle.ID))
	r.becomes(fmt.Sprintf("region %d", middle.ID), "''")

	r.fails("region sibling 99999", "there is no region 99999")
	r.fails("region top --by colour", "size, keys, read, write, confver, version")
	r.fails("region check colour", "miss-peer")
	r.fails("region scan --limit 0", "--limit is 0")
	r.fails("region scan --prefix a b", "--prefix needs START")
	r.fails(fmt.Sprintf("region transfer-leader %d 99999", middle.ID), "99999")
}

func (r rig) operators() {
	r.does("balancer pause all 10m", "each balancer is paused for 10m")
	r.becomes("operator show", "nothing is being done")
	region := r.region("m")
	// One of the region's peers is still being moved.
	for deadline := time.Now().Add(commandTimeout); len(region.Peers) > 3; region = r.region("m") {
		require.Less(r, time.Now(), deadline, "%v", region.Peers)
	}
	id, spare := region.ID, r.free(region)
	r.does(fmt.Sprintf("operator add transfer-peer %d %d %d --wait", id, follower(region), spare), "done in")
	r.does(fmt.Sprintf("operator show %d", id), "success", "✓", fmt.Sprintf("store %d", spare))
	r.does("operator history", "success", fmt.Sprint(id))
	r.does(fmt.Sprintf("operator add split-region %d --key mm --wait", id))
	r.becomes("region --key mz", "'mm'")
	r.becomes(fmt.Sprintf("operator add scatter-region %d", id), "")
	r.becomes("operator show", "nothing is being done")

	region = r.region("mz")
	spare = r.free(region)
	stores := []string{fmt.Sprint(region.Leader.StoreID), fmt.Sprint(follower(region)), fmt.Sprint(spare)}
	r.does(fmt.Sprintf("operator add transfer-region %d %s --roles voter,leader,voter --wait", region.ID,
		strings.Join(stores, " ")))
	require.Eventually(r, func() bool { return fmt.Sprint(r.region("mz").Leader.StoreID) == stores[1] }, commandTimeout,
		50*time.Millisecond)
	r.does(fmt.Sprintf("operator add remove-peer %d %d --wait", region.ID, spare))
	r.does("balancer resume all", "each balancer works")
	r.becomes("region check miss-peer", "none")
	require.Eventually(r, func() bool { // a balancer may be moving one of its peers
		_, err := r.try(fmt.Sprintf("operator add add-learner %d %d --wait", region.ID, r.free(r.region("mz"))))
		return err == nil
	}, commandTimeout, 50*time.Millisecond)

	r.fails("operator cancel 99999", "region 99999 has no operator")
	r.fails("operator show 99999", "region 99999 has no operator")
	r.fails("operator show --kind colour", "leader")
	r.fails("operator history --since -1s", "is not a time")
	r.fails(fmt.Sprintf("operator add add-peer %d 99999", id), "store 99999 not found")
	r.fails(fmt.Sprintf("operator add transfer-region %d 1 2 --roles leader", id), "--roles names 1 roles for 2 stores")
	r.fails("operator add add-peer x 1", `"x" is not an id`)
	r.fails("operator add transfer-leaders 1 2", "did you mean transfer-leader?")
}

func (r rig) schedulers() {
	r.does("balancer show", api.BalanceLeader, api.BalanceRegion)
	store := r.region("m").Leader.StoreID
	r.does(fmt.Sprintf("balancer add evict-leader %d", store), "lets a store lead nothing")
	r.becomes("balancer show", "evict-leader-scheduler")
	require.Eventually(r, func() bool {
		var s api.Store
		r.ask(fmt.Sprintf("store %d", store), &s)
		return s.Status.LeaderCount == 0
	}, commandTimeout, 50*time.Millisecond)
	r.fails(fmt.Sprintf("balancer add evict-leader %d", store), "runs already")
	r.does("balancer config evict-leader", fmt.Sprintf("│ %d ", store), "batch")
	var stores []api.Store
	r.ask("store", &stores)
	other := stores[0].Store.Id
	if other == store {
		other = stores[1].Store.Id
	}
	r.does(fmt.Sprintf("balancer config evict-leader add-store %d", other))
	r.does("balancer show", list([]uint64{min(store, other), max(store, other)}))
	r.does(fmt.Sprintf("balancer config evict-leader delete-store %d", other))
	r.does("balancer config balance-leader batch 3")
	r.does("balancer config balance-leader", "3")
	r.does("balancer remove evict-leader", "is stopped")
	r.does("balancer pause balance-region 90", "paused for 1m30s")
	r.does("balancer show", "paused")
	r.does("balancer resume balance-region-scheduler")

	r.fails("balancer remove evict-leader", "no balancer evict-leader-scheduler runs", "balancer show")
	r.fails("balancer add evict-leader", "needs the id of a store")
	r.fails("balancer add balance-region 1", "works on all stores")
	r.fails("balancer add colour", "balance-leader-scheduler")
	r.fails("balancer pause balance-region soon", "at least 1s")
	r.fails("balancer config balance-leader colour 1", "add-store, delete-store or batch")
	r.fails("balancer pause colour 1m", "no balancer colour-scheduler runs")
}

func (r rig) configuration() {
	r.does("config show", "max-replicas", "30m0s", "replicas of each region")
	r.does("config show --changed -o json")
	require.NotContains(r, r.does("config show replication", "max-replicas", "location-labels"), "leader-schedule-limit")
	r.fails("config set leader-schedule-limit many", `leader-schedule-limit cannot be "many"; it must be a whole number`)
	r.does("store limit 1", "15/min")
	r.fails("store limit 99999", "there is no store 99999")
	r.does("config set leader-schedule-limit 8", "leader-schedule-limit: 4 -> 8")
	r.does("config show limit --changed", "8 *")
	r.does("config set leader-schedule-limit 4", "8 -> 4")
	r.does("config set location-labels zone,host", "location-labels: '' -> zone,host")
	r.does("config set location-labels ,", "zone,host -> ''")
	r.does("config set enable-one-way-merge true", "false -> true")
	r.fails("config set max-replica 3", "did you mean max-replicas?")
	r.fails("config set max-replcas 3", "did you mean max-replicas?")
	r.fails("config set enable-one-way-merge maybe", "true or false")
	r.fails("config set leader-schedule-policy colour", "count or size")
	r.fails("config set max-store-down-time soon", "such as 30m")
	r.fails("config set max-replicas 99", "between 1 and 15")
	r.does("config set max-replicas 5", "3 -> 5", "only 4 stores are up, so there are 4 replicas until more are")
	require.NotContains(r, r.does("config set max-replicas 3", "5 -> 3"), "only")
	r.fails("config show colour", "no key of the configuration has \"colour\"")
}

func (r rig) placement() {
	r.does("placement show", "pd/default", "3 voters")
	r.does("placement replicas --prefix x 5", "5 voters", "only 4 stores are up")
	r.does("placement replicas --prefix x 4", "pd/replicas-x-y", "4 voters", "placement remove pd replicas-x-y")
	require.Eventually(r, func() bool {
		region := r.region("xx")
		return string(region.StartKey) == "x" && string(region.EndKey) == "y" && len(region.Peers) == 4
	}, commandTimeout, 50*time.Millisecond, "the range is a region of its own, and has its replicas")
	r.does("placement get --key xx", "replicas-x-y")
	r.does(fmt.Sprintf("placement get --region %d", r.region("xx").ID), "replicas-x-y")
	r.does("placement get --key a", "pd/default")
	r.does("placement replicas --prefix x 2", "2 voters")
	var rules []*placement.Rule
	r.ask("placement show", &rules)
	require.Len(r, rules, 2, "a range's rule is changed, not doubled")
	r.does("placement replicas x1 x2 1", "1 voter")
	r.does("placement get --key x15", "1 voter")
	r.does("placement remove pd replicas-x1-x2", "is removed")
	r.does("placement remove pd replicas-x-y")

	file := filepath.Join(r.TempDir(), "rules.json")
	require.NoError(r, os.WriteFile(file,
		[]byte(`{"group_id":"g","id":"i","start_key":"61","end_key":"62","role":"learner","count":1,
		"label_constraints":[{"key":"disk","op":"in","values":["ssd","nvme"]}],"location_labels":["zone"]}`), 0o600))
	r.does("placement set "+file, "g/i", "1 learner", "disk=ssd|nvme", "zone")
	r.does("placement show g", "g/i")
	out, err := runWith(r.does("placement show g -o json"), "--pd", r.cluster.PD(), "placement", "set", "-")
	require.NoError(r, err, "what show writes, set reads")
	require.Contains(r, out, "g/i")
	r.does("placement remove g i")

	require.NoError(r, os.WriteFile(file, []byte(`[{"group_id":"g","id":"i","role":"voter","counts":1}]`), 0o600))
	r.fails("placement set "+file, `"counts"`, "count")
	require.NoError(r, os.WriteFile(file, []byte(`[{"group_id":"g","id":"i","role":"king","count":1}]`), 0o600))
	r.fails("placement set "+file, "voter, leader, follower or learner")
	r.fails("placement set /no/such/file", "no such file")
	r.fails("placement show colour", "no rule is of group colour")
	r.fails("placement remove pd colour", "there is no rule pd/colour")
	r.fails("placement get", "--region ID or --at KEY")
	r.fails("placement replicas x 3", "needs --prefix")
	r.fails("placement replicas x y many", "at least 1")
	r.fails("placement replicas y x 3", "not above")
}

func (r rig) hot() {
	r.does("hot read", "no region is hot by reads")
	r.does("hot write")
	r.does("hot store", "127.0.0.1", "/s")
	r.fails("hot read --limit 0", "--limit is 0")
}

func (r rig) completion() {
	for line, want := range map[string]string{
		"balancer remove ":     api.BalanceRegion,
		"balancer add ev":      api.EvictLeader,
		"balancer pause ":      "all",
		"config set ":          "max-replicas\t3",
		"config show ":         "max-replicas",
		"placement show ":      "pd",
		"placement remove pd ": "default",
		"store limit ":         "all\tevery store",
		"region check ":        "miss-peer\t",
		// Any key: during a split the scheduler may know only one of the two regions (P4).
		"region split ":           "\tfrom '",
		"region top --by ":        "confver",
		"operator show --kind ":   "merge",
		"store limit 1 2 --only ": "add-peer",
	} {
		out, err := run(r.T, append([]string{cobra.ShellCompRequestCmd, "--pd", r.cluster.PD()},
			strings.Split(line, " ")...)...)
		require.NoError(r, err)
		require.Contains(r, out, want, line)
	}
}

func (r rig) stores() {
	var stores []api.Store
	r.ask("store", &stores)
	id := stores[3].Store.Id
	r.does(fmt.Sprintf("store label %d zone=z1 host=h1", id), "host=h1, zone=z1")
	r.does(fmt.Sprintf("store label %d host=", id), "labels zone=z1")
	r.does(fmt.Sprintf("store label %d disk=ssd --replace", id), "labels disk=ssd")
	r.does(fmt.Sprintf("store weight %d 2 3", id), "weight 2 for leaders and 3 for data")
	r.does(fmt.Sprintf("store limit %d 30", id), "30/min")
	r.does(fmt.Sprintf("store limit %d 31 --only add-peer", id))
	r.does("store limit", "31/min", "30/min", "15/min")
	r.does("store limit all 6000", "each store")
	r.does(fmt.Sprintf("store %d", id), "leaders 2, data 3", "disk=ssd", "6000 peers a minute may come")
	r.does("store", "disk=ssd")

	r.fails("store weight 1 -- -1 0", "is not negative")
	r.fails("store limit all 0", "above 0")
	r.fails("store limit 1 5 --only colour", "add-peer or remove-peer")
	r.fails(fmt.Sprintf("store label %d zone", id), "KEY=VALUE")
	r.fails(fmt.Sprintf("store label %d zone=1 zone=2", id), "given twice")
	r.fails("store delete 99999", "there is no store 99999")
	r.fails(fmt.Sprintf("store cancel-delete %d", id), "is not being drained; it is Up")

	r.fails(fmt.Sprintf("store resume %d", id), "it is not drained")
	for range 2 {
		r.does(fmt.Sprintf("store drain %d", id), "leads nothing", "resume")
	}
	r.does("balancer show", "evict-leader")
	r.does("store", "(drained)")
	r.does(fmt.Sprintf("store resume %d", id), "may lead again")
	r.does(fmt.Sprintf("balancer add grant-leader %d", id))
	r.does("store", "(leads all it can)")
	r.does(fmt.Sprintf("store %d", id), "leads all regions that it can until")
	r.does("balancer remove grant-leader")

	r.does(fmt.Sprintf("store delete %d", id), "is being drained", "cancel-delete")
	r.does(fmt.Sprintf("store cancel-delete %d", id), "stays")
	r.does(fmt.Sprintf("store delete %d --wait", id), "is a tombstone after")
	require.NotContains(r, r.does("store"), "Tombstone")
	r.does("store list --all", "Tombstone")
	r.fails(fmt.Sprintf("store delete %d", stores[0].Store.Id), "2 while need 3", "start another store first")
	r.does("store remove-tombstone", "forgotten")
	require.NotContains(r, r.does("store list --all"), "Tombstone")
}
