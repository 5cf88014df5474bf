//go:build e2e

// Package keyspaces tests clusters with keyspaces: raw keys and transactions of unmodified TiKV clients with
// API version 2, beside transactions of version 1.
package keyspaces

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/watch"
)

// testTimeout limits each test.
const testTimeout = time.Minute

func within(t *testing.T) context.Context {
	// The clients use a global logger.
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

func rawClient(t *testing.T, c cluster, opts ...rawkv.ClientOpt) *rawkv.Client {
	opts = append(opts, rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2))
	client, err := rawkv.NewClientWithOpts(within(t), []string{c.PD()}, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	return client
}

// cluster is a cluster in this process, or in others.
type cluster interface{ PD() string }

func txnClient(t *testing.T, c cluster, opts ...txnkv.ClientOpt) *txnkv.Client {
	within(t)
	client, err := txnkv.NewClient(strings.Split(c.PD(), ","), opts...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	return client
}

func set(t *testing.T, client *txnkv.Client, key, value string) {
	txn, err := client.Begin()
	require.NoError(t, err)
	require.NoError(t, txn.Set([]byte(key), []byte(value)))
	require.NoError(t, txn.Commit(within(t)))
}

func get(t *testing.T, client *txnkv.Client, key string) string {
	txn, err := client.Begin()
	require.NoError(t, err)
	value, err := txn.Get(within(t), []byte(key))
	require.NoError(t, err)
	return string(value.Value)
}

// list returns the keys that a transaction sees.
func list(t *testing.T, client *txnkv.Client) (keys []string) {
	txn, err := client.Begin()
	require.NoError(t, err)
	it, err := txn.Iter(nil, nil)
	require.NoError(t, err)
	defer it.Close()
	for it.Valid() {
		keys = append(keys, string(it.Key()))
		require.NoError(t, it.Next())
	}
	return keys
}

// Three clients write the key "a", and each reads its own value. No command leaves the keys of its client.
func threeClientsShareACluster(t *testing.T, c *process.Cluster) {
	ctx := within(t)
	raw, txn := rawClient(t, c), txnClient(t, c, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2))
	require.NoError(t, raw.Put(ctx, []byte("a"), []byte("raw")))
	old := txnClient(t, c)
	set(t, txn, "a", "transaction")
	set(t, old, "a", "version 1")
	set(t, old, "z", "version 1")
	value, err := raw.Get(ctx, []byte("a"))
	require.NoError(t, err)
	require.Equal(t, "raw", string(value))
	require.Equal(t, "transaction", get(t, txn, "a"))
	require.Equal(t, "version 1", get(t, old, "a"))
	require.Equal(t, []string{"a"}, list(t, txn))
	require.Equal(t, []string{"a", "z"}, list(t, old))

	var keys, values [][]byte
	for _, key := range []string{"b", "c", "d"} {
		keys, values = append(keys, []byte(key)), append(values, []byte("raw"))
	}
	require.NoError(t, raw.BatchPut(ctx, keys, values))
	_, err = txn.SplitRegions(ctx, [][]byte{[]byte("a")}, false, nil)
	require.NoError(t, err)
	found, _, err := raw.Scan(ctx, nil, nil, 100)
	require.NoError(t, err)
	require.Equal(t, [][]byte{[]byte("a"), keys[0], keys[1], keys[2]}, found)
	found, _, err = raw.ReverseScan(ctx, []byte("e"), nil, 100)
	require.NoError(t, err)
	require.Equal(t, [][]byte{keys[2], keys[1], keys[0], []byte("a")}, found)
	sum, err := raw.Checksum(ctx, nil, nil)
	require.NoError(t, err)
	require.Equal(t, uint64(4), sum.TotalKvs)
	require.Equal(t, uint64(4*(4+1+3)), sum.TotalBytes, "with the prefixes of the keys")
	got, err := raw.BatchGet(ctx, keys)
	require.NoError(t, err)
	require.Equal(t, values, got)
	require.NoError(t, raw.DeleteRange(ctx, []byte("b"), []byte("d")))
	found, _, err = raw.Scan(ctx, nil, nil, 100)
	require.NoError(t, err)
	require.Equal(t, [][]byte{[]byte("a"), []byte("d")}, found)

	swaps := raw.SetAtomicForCAS(true)
	for i, previous := range []string{"raw", "raw"} {
		was, ok, err := swaps.CompareAndSwap(ctx, []byte("a"), []byte(previous), []byte("swapped"))
		require.NoError(t, err)
		require.Equal(t, i == 0, ok)
		require.Equal(t, []string{"raw", "swapped"}[i], string(was))
	}

	require.NoError(t, raw.DeleteRange(ctx, nil, nil))
	found, _, err = raw.Scan(ctx, nil, nil, 100)
	require.NoError(t, err)
	require.Empty(t, found)
	require.Equal(t, []string{"a"}, list(t, txn))
	require.Equal(t, []string{"a", "z"}, list(t, old))
}

// Values expire if they were written with a TTL, without a setting of the stores.
func ttlOfSingleValues(t *testing.T, c *process.Cluster) {
	ctx := within(t)
	raw := rawClient(t, c)
	require.NoError(t, raw.PutWithTTL(ctx, []byte("brief"), []byte("v"), 1))
	require.NoError(t, raw.PutWithTTL(ctx, []byte("longer"), []byte("v"), 1000))
	require.NoError(t, raw.Put(ctx, []byte("lasting"), []byte("v")))
	require.Eventually(t, func() bool {
		value, err := raw.Get(ctx, []byte("brief"))
		return err == nil && value == nil
	}, testTimeout, 50*time.Millisecond)
	ttl, err := raw.GetKeyTTL(ctx, []byte("longer"))
	require.NoError(t, err)
	require.InDelta(t, 1000, *ttl, 100)
	ttl, err = raw.GetKeyTTL(ctx, []byte("lasting"))
	require.NoError(t, err)
	require.Zero(t, *ttl)
}

// A new client of version 2 learns that the cluster has no keyspaces.
func TestAClusterWithoutKeyspaces(t *testing.T) {
	c, ctx := shoaltest.Start(t, shoaltest.Stores(1)), within(t)
	old, err := rawkv.NewClientWithOpts(ctx, []string{c.PD()})
	require.NoError(t, err)
	defer old.Close()
	require.NoError(t, old.Put(ctx, []byte("a"), []byte("1")))
	_, err = rawkv.NewClientWithOpts(ctx, []string{c.PD()}, rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2))
	require.ErrorContains(t, err, "keyspace does not exist: this cluster has none, and holds raw data of API version 1")
}

// With storage.api-version = 2, raw clients of version 1 cannot determine the kind of data.
func TestKeyspacesFromTheStart(t *testing.T) {
	c := shoaltest.Start(t, func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Storage.APIVersion = 2
	})
	old, err := rawkv.NewClientWithOpts(within(t), []string{c.PD()})
	require.NoError(t, err)
	defer old.Close()
	err = old.Put(within(t), []byte("a"), []byte("1"))
	require.ErrorContains(t, err, "Api version in request does not match with TiKV storage, cmd: raw_put, storage: V2, request: V1")
	require.NoError(t, rawClient(t, c).Put(within(t), []byte("a"), []byte("1")))
}

// ask sends a request to the scheduler's HTTP API.
func ask(t *testing.T, c cluster, method, path, body string, into any) int {
	req, err := http.NewRequestWithContext(within(t), method, "http://"+c.PD()+api.KeyspacePrefix+path, strings.NewReader(body))
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	require.NoError(t, json.NewDecoder(resp.Body).Decode(into))
	return resp.StatusCode
}

func create(t *testing.T, c cluster, name string) (k api.Keyspace) {
	require.Equal(t, http.StatusOK, ask(t, c, http.MethodPost, "", `{"name":"`+name+`"}`, &k))
	return k
}

// regions returns the cluster's regions, in the order of their keys.
func regions(t *testing.T, c cluster) (all []api.Region) {
	resp, err := http.Get("http://" + c.PD() + api.Prefix + "/regions")
	require.NoError(t, err)
	defer resp.Body.Close()
	var list api.Regions
	require.NoError(t, json.NewDecoder(resp.Body).Decode(&list))
	slices.SortFunc(list.Regions, func(a, b api.Region) int { return bytes.Compare(a.StartKey, b.StartKey) })
	return list.Regions
}

// merge requests that a region is merged into another one, and returns the scheduler's answer.
func merge(t *testing.T, c cluster, from, to api.Region) string {
	body, err := json.Marshal(api.OperatorRequest{Name: "merge-region", Source: from.ID, Target: to.ID})
	require.NoError(t, err)
	resp, err := http.Post("http://"+c.PD()+api.Prefix+"/operators", "application/json", bytes.NewReader(body))
	require.NoError(t, err)
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(answer)
}

// Two neighbours write the same keys. No scan, split or merge shows one of them the keys of the other.
func neighbours(t *testing.T, c *process.Cluster) {
	ctx := within(t)
	require.Equal(t, uint32(1), create(t, c, "shop").ID)
	require.Equal(t, uint32(2), create(t, c, "bank").ID)
	shop, bank := rawClient(t, c, rawkv.WithKeyspace("shop")), rawClient(t, c, rawkv.WithKeyspace("bank"))
	for name, client := range map[string]*rawkv.Client{"shop": shop, "bank": bank} {
		for _, key := range []string{"a", "m", "\xff\xff"} {
			require.NoError(t, client.Put(ctx, []byte(key), []byte(name)))
		}
	}
	check := func() {
		keys, values, err := shop.Scan(ctx, nil, nil, 100)
		require.NoError(t, err)
		require.Len(t, keys, 3)
		require.Equal(t, "shop", string(values[2]))
		keys, values, err = bank.ReverseScan(ctx, []byte("\xff\xff\xff"), nil, 100)
		require.NoError(t, err)
		require.Len(t, keys, 3)
		require.Equal(t, "bank", string(values[2]))
	}
	check()
	last := api.Key(keys.EncodeBytes(nil, append(keyspace.Prefix(keyspace.Raw, 1), "\xff\xff"...)))
	stored, err := json.Marshal(map[string][]api.Key{"split_keys": {last}})
	require.NoError(t, err)
	resp, err := http.Post("http://"+c.PD()+api.Prefix+"/regions/split", "application/json", bytes.NewReader(stored))
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.Equal(t, http.StatusOK, resp.StatusCode)
	check()
	all := regions(t, c)
	i := slices.IndexFunc(all, func(r api.Region) bool { return bytes.Equal(r.StartKey, last) })
	require.Positive(t, i)
	require.Contains(t, merge(t, c, all[i], all[i+1]), "another keyspace begins")
	require.Contains(t, merge(t, c, all[i], all[i-1]), "The operator is created")
	require.Eventually(t, func() bool { return len(regions(t, c)) < len(all) }, testTimeout, 50*time.Millisecond)
	check()
	for _, store := range c.Stores { // each leader moves
		store.Stop()
		check()
		store.Start()
		c.WaitWhole()
	}
	require.NoError(t, shop.DeleteRange(ctx, nil, nil))
	_, err = shop.Get(ctx, []byte("a"))
	require.NoError(t, err)
	left, _, err := bank.Scan(ctx, nil, nil, 100)
	require.NoError(t, err)
	require.Len(t, left, 3)

	shopTxn := txnClient(t, c, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace("shop"))
	bankTxn := txnClient(t, c, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace("bank"))
	set(t, shopTxn, "a", "shop")
	set(t, bankTxn, "b", "bank")
	require.Equal(t, []string{"a"}, list(t, shopTxn))
	require.Equal(t, []string{"b"}, list(t, bankTxn))
}

// Stores reject the reads and writes of a disabled keyspace, and name it.
func TestADisabledKeyspace(t *testing.T) {
	c, ctx := shoaltest.Start(t), within(t)
	create(t, c, "shop")
	shop, others := rawClient(t, c, rawkv.WithKeyspace("shop")), rawClient(t, c)
	require.NoError(t, shop.Put(ctx, []byte("a"), []byte("1")))
	watcher, err := watch.Open(ctx, []string{c.PD()}, watch.Options{Keyspace: "shop"})
	require.NoError(t, err)
	defer func() { require.NoError(t, watcher.Close()) }()
	neighbour, err := watch.Open(ctx, []string{c.PD()}, watch.Options{Keyspace: "DEFAULT"})
	require.NoError(t, err)
	defer func() { require.NoError(t, neighbour.Close()) }()
	var k api.Keyspace
	require.Equal(t, http.StatusOK, ask(t, c, http.MethodPut, "/shop/state", `{"state":"disabled"}`, &k))
	require.Equal(t, api.KeyspaceDisabled, k.State)
	refused := func(_ []byte, err error) bool {
		return err != nil && strings.Contains(err.Error(), `keyspace "shop" is disabled`)
	}
	require.Eventually(t, func() bool { return refused(shop.Get(ctx, []byte("a"))) }, testTimeout, 50*time.Millisecond)
	for err == nil {
		_, err = watcher.Next(ctx)
	}
	var final *watch.RefusedError
	require.ErrorAs(t, err, &final)
	require.True(t, refused(nil, err))
	require.NoError(t, others.Put(ctx, []byte("a"), []byte("1")))
	resets, changed := 0, false
	for !changed {
		b, err := neighbour.Next(ctx)
		require.NoError(t, err)
		resets, changed = resets+len(b.Reset), len(b.Changes) > 0
	}
	require.Equal(t, 1, resets, "the watchers of other keyspaces are not interrupted")
	require.Equal(t, http.StatusOK, ask(t, c, http.MethodPut, "/shop/state", `{"state":"enabled"}`, &k))
	require.Eventually(t, func() bool {
		value, err := shop.Get(ctx, []byte("a"))
		return err == nil && string(value) == "1"
	}, testTimeout, 50*time.Millisecond)
}

func TestKeyspacesOverHTTP(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1))
	create(t, c, "shop")
	create(t, c, "bank")
	var page api.Keyspaces
	require.Equal(t, http.StatusOK, ask(t, c, http.MethodGet, "?limit=2", "", &page))
	require.Equal(t, []string{"DEFAULT", "shop"}, []string{page.Keyspaces[0].Name, page.Keyspaces[1].Name})
	require.Equal(t, http.StatusOK, ask(t, c, http.MethodGet, "?page_token="+page.NextPageToken, "", &page))
	require.Equal(t, "bank", page.Keyspaces[0].Name)
	require.Empty(t, page.NextPageToken)
	var k api.Keyspace
	require.Equal(t, http.StatusOK, ask(t, c, http.MethodGet, "/id/2", "", &k))
	require.Equal(t, "bank", k.Name)
	require.Equal(t, http.StatusOK, ask(t, c, http.MethodPatch, "/bank/config", `{"config":{"owner":"ann"}}`, &k))
	require.Equal(t, map[string]string{"owner": "ann"}, k.Config)
	var text string
	require.Equal(t, http.StatusBadRequest, ask(t, c, http.MethodPost, "", `{"name":"a b"}`, &text))
	require.Contains(t, text, "1 to 20 letters")
	require.Equal(t, http.StatusInternalServerError, ask(t, c, http.MethodGet, "/none", "", &text))
	require.Contains(t, text, "keyspace does not exist")
	keyspacesOverGRPC(t, c)
}

// keyspacesOverGRPC lists, watches and disables the keyspaces of a cluster that has shop and bank.
func keyspacesOverGRPC(t *testing.T, c cluster) {
	ctx := within(t)
	conn, err := rpc.Dial(c.PD(), rpc.Security{})
	require.NoError(t, err)
	defer conn.Close()
	members, err := pdpb.NewPDClient(conn).GetMembers(ctx, &pdpb.GetMembersRequest{})
	require.NoError(t, err)
	client, h := keyspacepb.NewKeyspaceClient(conn), &pdpb.RequestHeader{ClusterId: members.Header.ClusterId}
	show := func(list []*keyspacepb.KeyspaceMeta) (shown []string) {
		for _, k := range list {
			shown = append(shown, fmt.Sprintf("%d %s %s", k.Id, k.Name, k.State))
		}
		return shown
	}
	all := []string{"0 DEFAULT ENABLED", "1 shop ENABLED", "2 bank ENABLED"}
	listed, err := client.GetAllKeyspaces(ctx, &keyspacepb.GetAllKeyspacesRequest{Header: h})
	require.NoError(t, err)
	require.Equal(t, all, show(listed.Keyspaces))
	listed, err = client.GetAllKeyspaces(ctx, &keyspacepb.GetAllKeyspacesRequest{Header: h, StartId: 1, Limit: 1})
	require.NoError(t, err)
	require.Equal(t, all[1:2], show(listed.Keyspaces))

	changes, err := client.WatchKeyspaces(ctx, &keyspacepb.WatchKeyspacesRequest{Header: h})
	require.NoError(t, err)
	changed, err := changes.Recv()
	require.NoError(t, err)
	require.Equal(t, all, show(changed.Keyspaces))
	disable := func(id uint32) *keyspacepb.UpdateKeyspaceStateResponse {
		resp, err := client.UpdateKeyspaceState(ctx, &keyspacepb.UpdateKeyspaceStateRequest{
			Header: h, Id: id, State: keyspacepb.KeyspaceState_DISABLED,
		})
		require.NoError(t, err)
		return resp
	}
	require.Contains(t, disable(0).Header.GetError().GetMessage(), "cannot modify default keyspace's state")
	require.Equal(t, pdpb.ErrorType_ENTRY_NOT_FOUND, disable(3).Header.GetError().GetType())
	for range 2 { // the same state again succeeds
		require.Equal(t, keyspacepb.KeyspaceState_DISABLED, disable(2).GetKeyspace().GetState())
	}
	changed, err = changes.Recv()
	require.NoError(t, err)
	require.Equal(t, []string{"2 bank DISABLED"}, show(changed.Keyspaces))
}

// Stores delete expired values of keyspaces from their disks: the values do not return when the clock is set
// back.
func TestExpiredValuesOfKeyspacesAreReclaimed(t *testing.T) {
	const begin, ttl = 1_700_000_000, 10 // in the past, because the scheduler's clock must agree
	second := &atomic.Int64{}
	second.Store(begin)
	c, ctx := shoaltest.Start(t, func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Storage.APIVersion = 2
		o.Config.Storage.TTLCheckPollInterval.Duration = 20 * time.Millisecond
		o.NodeOptions = []node.Option{node.WithWall(func() time.Time { return time.Unix(second.Load(), 0) })}
	}), within(t)
	raw, txn := rawClient(t, c), txnClient(t, c)
	set(t, txn, "a", strings.Repeat("long", 100)) // its value is in the same column family
	for i := range 20 {
		require.NoError(t, raw.PutWithTTL(ctx, fmt.Appendf(nil, "%02d", i), []byte("v"), uint64(i%2*ttl)))
	}
	count := func() int {
		found, _, err := raw.Scan(ctx, nil, nil, 100)
		require.NoError(t, err)
		return len(found)
	}
	require.Equal(t, 20, count())
	second.Store(begin + ttl)
	require.Equal(t, 10, count())
	require.Eventually(t, func() bool {
		second.Store(begin)
		defer second.Store(begin + ttl)
		return count() == 10
	}, testTimeout, 20*time.Millisecond)
	require.Equal(t, strings.Repeat("long", 100), get(t, txn, "a"))
}

// A client of shop leaves locks, and one of bank requests gc up to the present time. Each transaction in shop
// still ends completely or not at all, and the old versions remain readable.
func gcOfOneKeyspace(t *testing.T, c *process.Cluster) {
	ctx := within(t)
	create(t, c, "gc-shop")
	create(t, c, "gc-bank")
	shop := txnClient(t, c, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace("gc-shop"))
	bank := txnClient(t, c, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace("gc-bank"))
	set(t, shop, "a", "old")
	set(t, shop, "b", "old")
	before, err := shop.GetTimestamp(ctx)
	require.NoError(t, err)
	for _, pair := range []string{"ab", "cd"} { // the client dies before it commits ab, and while it commits cd
		dying, err := shop.Begin()
		require.NoError(t, err)
		for _, key := range pair {
			require.NoError(t, dying.Set([]byte(string(key)), []byte("new")))
		}
		committer, err := transaction.TxnProbe{KVTxn: dying}.NewCommitter(1)
		require.NoError(t, err)
		require.NoError(t, committer.PrewriteAllMutations(ctx))
		committer.CloseTTLManager()
		if pair == "cd" {
			ts, err := shop.GetTimestamp(ctx)
			require.NoError(t, err)
			committer.SetCommitTS(ts)
			require.NoError(t, committer.CommitMutations(ctx)) // only the primary key
		}
	}

	now, err := bank.GetTimestamp(ctx)
	require.NoError(t, err)
	_, err = bank.GC(ctx, now)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return get(t, shop, "a") == "old" }, testTimeout, 50*time.Millisecond)
	require.Equal(t, "old", get(t, shop, "b"))
	require.Equal(t, "new", get(t, shop, "c"))
	require.Equal(t, "new", get(t, shop, "d"))
	value, err := shop.GetSnapshot(before).Get(ctx, []byte("a"))
	require.NoError(t, err)
	require.Equal(t, "old", string(value.Value))
}
