//go:build e2e

package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"hash/crc64"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/rawkv"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/rawmodel"
)

var writeRelease = flag.String("write-release", "", "write the test data of the `release` with this name")

// fixture is a kind of data that a release leaves on disk. testdata/RELEASE-KIND.tar.gz has the files, and
// testdata/RELEASE-KIND.txt describes what they contain.
type fixture struct {
	// write makes a release write its data below dir, and returns the description.
	write func(t *testing.T, r feature.Release, dir string) string
	// open checks that bin finds in dir all that want describes.
	open func(t *testing.T, r feature.Release, bin, dir, want string)
}

var fixtures = map[string]fixture{
	"plain": mode{
		fill: (*cluster).fill, describe: (*cluster).describeRaw, use: func(c *cluster) { c.useRaw(nil) },
	}.fixture(),
	"ttl": mode{
		setup: setup{storeFlags: []string{"--config", "testdata/ttl.toml"}}, describe: (*cluster).describeRaw,
		fill: func(c *cluster, bin string) { c.fillExpiring(); c.fill(bin) },
		use:  func(c *cluster) { c.useRaw(&rawmodel.Clock{Now: func() int64 { return time.Now().Unix() }}) },
	}.fixture(),
	"txn": mode{fill: (*cluster).fillTxn, describe: (*cluster).describeTxn, use: (*cluster).useTxn}.fixture(),
	"keyspaces": mode{
		setup: withKeyspaces,
		fill:  (*cluster).fillKeyspaces, describe: (*cluster).describeKeyspaces, use: (*cluster).useKeyspaces,
	}.fixture(),
	"encrypted": mode{
		setup: withEncryption,
		fill:  (*cluster).fillEncrypted, describe: (*cluster).describeEncrypted, use: (*cluster).useEncrypted,
	}.fixture(),
	"leases": mode{
		setup: withLeases,
		fill:  (*cluster).fillLeases, describe: (*cluster).describeLeases, use: (*cluster).useLeases,
	}.fixture(),
	"client": mode{
		fill: (*cluster).fillClient, describe: (*cluster).describeClient, use: (*cluster).useClient, expires: true,
	}.fixture(),
	"backup":         {writeBackup, openBackup},
	"spool":          {writeSpool, openSpool},
	"replica":        {library.writeGroup, library.openGroup},
	"replica-stores": {libraryOnStores.writeGroup, libraryOnStores.openGroup},
}

// TestReleasesOpen starts the present build on the data of each release, and checks that it finds all of it.
// With -write-release it first writes that release's data.
func TestReleasesOpen(t *testing.T) {
	t.Parallel()
	if *writeRelease != "" {
		requireRelease(t, *writeRelease)
	}
	bin := process.Binary(t)
	for _, r := range earlierReleases() {
		for _, kind := range sortedKeys(fixtures) {
			f, name := fixtures[kind], r.Name+"-"+kind
			archive, description := "testdata/"+name+".tar.gz", "testdata/"+name+".txt"
			if _, err := os.Stat(archive); err != nil && r.Name != *writeRelease {
				continue // TestEveryReleaseHasData knows what must exist
			}
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				if r.Name == *writeRelease {
					dir := t.TempDir()
					require.NoError(t, os.WriteFile(description, []byte(f.write(t, r, dir)), 0o644))
					pack(t, dir, archive)
				}
				want, err := os.ReadFile(description)
				require.NoError(t, err)
				dir := t.TempDir()
				unpack(t, archive, dir)
				f.open(t, r, bin, dir, string(want))
			})
		}
	}
}

// TestEveryReleaseHasData fails if a release was named without `make release-data`, or if TestReleasesOpen
// would overlook an archive.
func TestEveryReleaseHasData(t *testing.T) {
	// These releases had fewer kinds of data.
	kinds := map[string][]string{
		"0.1.0": {"plain", "ttl"}, "0.2.0": {"plain", "ttl", "txn"},
		"0.3.0": {"plain", "ttl", "txn", "keyspaces", "backup", "spool", "replica"},
		"0.4.0": {"plain", "ttl", "txn", "keyspaces", "backup", "spool", "replica", "encrypted"},
		"0.5.0": {"plain", "ttl", "txn", "keyspaces", "backup", "spool", "replica", "encrypted", "leases"},
	}
	var want []string
	for _, r := range earlierReleases() {
		if kinds[r.Name] == nil {
			kinds[r.Name] = sortedKeys(fixtures)
		}
		for _, kind := range kinds[r.Name] {
			want = append(want, "testdata/"+r.Name+"-"+kind+".tar.gz")
		}
	}
	have, err := filepath.Glob("testdata/*.tar.gz")
	require.NoError(t, err)
	require.ElementsMatch(t, want, have)
}

// mode is a kind of cluster that a release can have.
type mode struct {
	setup setup
	fill  func(c *cluster, bin string)
	// describe lists the data that fill has written. It changes nothing.
	describe func(c *cluster) string
	// use uses the data in ways that describe omits because they change the data.
	use func(c *cluster)
	// expires is set if the data has expired locks. Stores remove these after ten seconds, so describe checks
	// them only at the first start, and use checks the outcomes of their transactions.
	expires bool
}

func (m mode) fixture() fixture { return fixture{m.write, m.open} }

func (m mode) write(t *testing.T, r feature.Release, dir string) string {
	bin := process.ReleaseBinary(t, r.Commit)
	c := m.setup.start(t, bin, dir)
	defer c.kill() // a restart must replay the logs
	c.release = r
	m.fill(c, bin)
	return c.describe() + m.describe(c)
}

// open compares the data before and after the upgrade is finished. Then clients use the cluster as before.
func (m mode) open(t *testing.T, r feature.Release, bin, dir, want string) {
	c := m.setup.start(t, bin, dir)
	c.release = r
	require.Equal(t, want, c.describe()+m.describe(c))
	c.wait("the upgrade is finished", func() bool { _, err := c.ctl(bin, "upgrade", "finish"); return err == nil })
	for _, s := range c.Stores {
		s.Stop()
		s.Start()
	}
	c.waitCaughtUp()
	c.requireSegments()
	if m.expires {
		require.Contains(t, want, c.describe())
	} else {
		require.Equal(t, want, c.describe()+m.describe(c))
	}
	m.use(c)
}

// requireSegments checks that the stores have moved their raft logs from an engine to segments.
func (c *cluster) requireSegments() {
	for i := range c.Stores {
		require.DirExists(c.t, filepath.Join(c.StoreDir(i), "raft-log"))
		require.NoDirExists(c.t, filepath.Join(c.StoreDir(i), "raft"))
	}
}

// settings are the scheduler settings that fill changes. The limits prevent the scheduler from moving
// regions.
var settings = map[string]string{
	"location-labels": "zone", "max-store-down-time": "45m", "max-snapshot-count": "7", "split-merge-interval": "2h",
	"region-schedule-limit": "0", "leader-schedule-limit": "0", "hot-region-schedule-limit": "0",
	"merge-schedule-limit": "0",
}

// runner returns a function that runs commands of `shoal ctl`, which must succeed.
func (c *cluster) runner(bin string) func(args ...string) {
	return func(args ...string) {
		_, err := c.ctl(bin, args...)
		require.NoError(c.t, err)
	}
}

func (c *cluster) waitRegions(n int) {
	c.wait(fmt.Sprintf("%d regions", n), func() bool { return len(c.Regions()) == n })
	c.WaitWhole()
}

// configure changes settings of the scheduler.
func (c *cluster) configure(run func(args ...string)) {
	for _, key := range sortedKeys(settings) {
		run("config", "set", key, settings[key])
	}
}

// holdVersions sets the safe point, and makes a service keep the versions above it.
func (c *cluster) holdVersions(safe uint64) {
	pd, header := c.grpc()
	_, err := pd.UpdateGCSafePoint(context.Background(), &pdpb.UpdateGCSafePointRequest{Header: header, SafePoint: safe})
	require.NoError(c.t, err)
	_, err = pd.UpdateServiceGCSafePoint(context.Background(), &pdpb.UpdateServiceGCSafePointRequest{
		Header:    header,
		ServiceId: []byte("backup"), TTL: 1 << 40, SafePoint: safe + 1,
	})
	require.NoError(c.t, err)
}

// fill writes some data of every kind that a cluster of raw values can store.
func (c *cluster) fill(bin string) {
	t, ctx, run := c.t, context.Background(), c.runner(bin)
	run("region", "split", fmt.Sprint(c.Regions()[0].ID), "b", "c", "merged", "orders/5", "z", "--txn=false")
	c.waitRegions(6)

	// A rule makes the scheduler split regions at the boundaries of its range. A merge leaves a tombstone on
	// every store.
	c.post("/config/rule_group", `{"id": "shop", "index": 5}`)
	c.post("/config/rule", fmt.Sprintf(`{"group_id": "shop", "id": "orders", "index": 1, "override": true, "start_key": "%x", "end_key": "%x",
		"role": "voter", "count": 3, "location_labels": ["zone"]}`, "orders/", "orders0"))
	c.waitRegions(8)
	id := func(start string) string {
		i := slices.IndexFunc(c.Regions(), func(r process.Region) bool { return r.Start == fmt.Sprintf("%X", start) })
		return fmt.Sprint(c.Regions()[i].ID)
	}
	run("operator", "add", "merge-region", id("merged"), id("c"))
	c.waitRegions(7)

	run("store", "label", fmt.Sprint(c.storeAt(0)), "disk=ssd", "host=h1")
	run("store", "weight", fmt.Sprint(c.storeAt(1)), "2", "0.5")
	c.configure(run)
	c.holdVersions(4242)

	client := c.client()
	put := func(from int) {
		for cf, option := range families() {
			for i := from; i < 60; i += 2 {
				for _, prefix := range []string{"", "b/", "merged/", "orders/", "zz\x00\xff/"} {
					key, value := fmt.Appendf(nil, "%s%d", prefix, i), bytes.Repeat(fmt.Appendf(nil, "%s %d of %s;", cf, i, prefix),
						i*i%50)
					require.NoError(t, client.Put(ctx, key, append(value, byte(i)), option...))
				}
			}
		}
	}
	put(0)
	require.NoError(t, client.Put(ctx, []byte("large"), bytes.Repeat([]byte("0123456789abcdef"), 8192)))
	require.NoError(t, client.Delete(ctx, []byte("b/2")))
	require.NoError(t, client.DeleteRange(ctx, []byte("orders/3"), []byte("orders/4")))
	c.Stores[2].Kill() // it must catch up after its next start
	put(1)
}

// fillExpiring writes a value that can expire.
func (c *cluster) fillExpiring() {
	require.NoError(c.t, c.client().PutWithTTL(context.Background(), []byte("expires"), []byte("in a thousand years"),
		1000*365*86400))
}

// useRaw deletes all data, and then uses each call of the client library. clock is nil without TTL mode.
func (c *cluster) useRaw(clock *rawmodel.Clock) {
	client, ctx := c.client().SetAtomicForCAS(true), context.Background()
	for _, in := range families() { // order-free: each family is emptied
		require.NoError(c.t, client.DeleteRange(ctx, nil, []byte{0xff}, in...))
	}
	m := rawmodel.New(ctx, c.t, client, 1, clock)
	for i := range 300 {
		m.Step(i)
	}
	m.CheckAll()
}

// families returns the column families that clients can use.
func families() map[string][]rawkv.RawOption {
	return map[string][]rawkv.RawOption{
		"default": nil, "lock": {rawkv.SetColumnFamily("lock")},
		"write": {rawkv.SetColumnFamily("write")},
	}
}

// storeAt returns the ID of the store in the i-th directory.
func (c *cluster) storeAt(i int) uint64 {
	for _, s := range c.storeList() {
		if s.Status == c.Status[i] {
			return s.ID
		}
	}
	require.FailNow(c.t, "the scheduler does not know a store", "%s among %v", c.Status[i], c.storeList())
	return 0
}

type store struct {
	ID     uint64  `json:"id"`
	Status string  `json:"status_address"`
	Labels []label `json:"labels"`
}

type label struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

func (c *cluster) storeList() (stores []store) {
	var list struct {
		Stores []struct {
			Store store `json:"store"`
		} `json:"stores"`
	}
	require.True(c.t, c.get("/stores", &list))
	for _, s := range list.Stores {
		stores = append(stores, s.Store)
	}
	return stores
}

func (c *cluster) grpc() (pdpb.PDClient, *pdpb.RequestHeader) {
	conn, err := grpc.NewClient(c.PD(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(c.t, err)
	c.t.Cleanup(func() { _ = conn.Close() })
	pd := pdpb.NewPDClient(conn)
	members, err := pd.GetMembers(context.Background(), &pdpb.GetMembersRequest{})
	require.NoError(c.t, err)
	return pd, &pdpb.RequestHeader{ClusterId: members.GetHeader().GetClusterId()}
}

// describe lists every region, store, rule, and changed setting of the scheduler.
func (c *cluster) describe() string {
	t := c.t
	var w strings.Builder
	for _, r := range c.Regions() {
		fmt.Fprintf(&w, "region %d [%s, %s)", r.ID, r.Start, r.End)
		slices.SortFunc(r.Peers, func(a, b process.Peer) int { return int(a.Store) - int(b.Store) })
		for _, p := range r.Peers {
			fmt.Fprintf(&w, " %d@%d", p.ID, p.Store)
		}
		fmt.Fprintln(&w)
	}
	for i := range c.Stores {
		id := c.storeAt(i)
		for _, s := range c.storeList() {
			slices.SortFunc(s.Labels, func(a, b label) int { return strings.Compare(a.Key, b.Key) })
			for _, l := range s.Labels {
				if s.ID == id && l.Key != "raw-values" { // stores use this label to report their TTL mode
					fmt.Fprintf(&w, "store %d in directory %d: %s=%s\n", id, i+1, l.Key, l.Value)
				}
			}
		}
	}
	for _, path := range []string{"/config/rules", "/config/rule_groups"} {
		var list []map[string]any
		require.True(t, c.get(path, &list))
		for _, one := range list {
			text, err := json.Marshal(one)
			require.NoError(t, err)
			fmt.Fprintf(&w, "%s: %s\n", strings.TrimPrefix(path, "/config/"), text)
		}
	}
	for _, path := range []string{"/config/schedule", "/config/replicate"} {
		var all map[string]any
		require.True(t, c.get(path, &all))
		for _, key := range sortedKeys(settings) {
			if value, there := all[key]; there {
				fmt.Fprintf(&w, "setting %s = %v\n", key, value)
			}
		}
	}
	return w.String()
}

// describeSafePoint lists the safe point that holdVersions has set.
func (c *cluster) describeSafePoint() string {
	pd, header := c.grpc()
	safe, err := pd.GetGCSafePoint(context.Background(), &pdpb.GetGCSafePointRequest{Header: header})
	require.NoError(c.t, err)
	return fmt.Sprintf("safe point %d\n", safe.SafePoint)
}

// describeRaw lists the safe point and every key.
func (c *cluster) describeRaw() string {
	t, ctx := c.t, context.Background()
	var w strings.Builder
	w.WriteString(c.describeSafePoint())
	client := c.client()
	for _, cf := range sortedKeys(families()) {
		keys, values, err := client.Scan(ctx, nil, nil, rawkv.MaxRawKVScanLimit, families()[cf]...)
		require.NoError(t, err)
		for i, key := range keys {
			fmt.Fprintf(&w, "%s %q = %s\n", cf, key, brief(values[i]))
		}
	}
	return w.String()
}

// brief returns a value, or the length and checksum of a long one.
func brief(value []byte) string {
	if text := fmt.Sprintf("%q", value); len(text) <= 40 {
		return text
	}
	return fmt.Sprintf("%d bytes, %016x", len(value), crc64.Checksum(value, crc64.MakeTable(crc64.ECMA)))
}

func sortedKeys[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}
