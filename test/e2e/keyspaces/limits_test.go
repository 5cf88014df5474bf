//go:build e2e

package keyspaces

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/metrics"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
	"github.com/shoal-kv/shoal/watch"
)

// TestLimitsAndDeletion runs on real processes, whose regions report their sizes soon.
func TestLimitsAndDeletion(t *testing.T) {
	file := filepath.Join(t.TempDir(), "store.toml")
	require.NoError(t, os.WriteFile(file, []byte(`[raftstore]
pd-store-heartbeat-tick-interval = "200ms"
pd-heartbeat-tick-interval = "1s"
split-region-check-tick-interval = "200ms"
`), 0o600))
	c := process.StartCluster(t, process.Binary(t), 3, "--config", file)
	c.WaitWhole()
	c.Run("ctl", "keyspace", "create", "bank")
	t.Run("TwoTeams", func(t *testing.T) { twoTeams(t, c) })
	t.Run("Deletion", func(t *testing.T) { deletion(t, c) })
}

func keyspaceOf(t *testing.T, c *process.Cluster, args ...string) (k api.Keyspace) {
	out, err := c.Command(append([]string{"ctl", "-o", "json", "keyspace"}, args...)...).Output()
	require.NoError(t, err, "%v", args)
	require.NoError(t, json.Unmarshal(out, &k))
	return k
}

// fails runs a command that must fail, and returns its output.
func fails(t *testing.T, c *process.Cluster, args ...string) string {
	out, err := c.Command(args...).CombinedOutput()
	require.Error(t, err, "%s", out)
	return string(out)
}

func incompressible(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

// flooded counts the answers to a flood.
type flooded struct {
	sent, served, throttled, full int
	// stores are those that have served it.
	stores map[uint64]bool
}

// flood sends puts and gets to a keyspace at a fixed rate, without the backoff of a client, while more
// returns true. It makes up for the time that it has waited for answers.
func flood(ctx context.Context, t *testing.T, c *process.Cluster, client *rawkv.Client, id uint32, rate int,
	more func(*flooded) bool,
) *flooded {
	const messages = 50 // in a second
	f, value := &flooded{stores: make(map[uint64]bool)}, incompressible(1024)
	began := time.Now()
	due := func() time.Time { return began.Add(time.Duration(f.sent) * time.Second / time.Duration(rate)) }
	for more(f) {
		r, err := client.GetPDClient().GetRegion(ctx, []byte("k"))
		require.NoError(t, err)
		store, err := client.GetPDClient().GetStore(ctx, r.Leader.GetStoreId())
		require.NoError(t, err)
		conn, err := rpc.Dial(store.Address, rpc.Security{})
		require.NoError(t, err)
		stream, err := tikvpb.NewTikvClient(conn).BatchCommands(ctx)
		require.NoError(t, err)
		to := &kvrpcpb.Context{
			RegionId: r.Meta.Id, RegionEpoch: r.Meta.RegionEpoch, Peer: r.Leader, ApiVersion: keyspace.V2, KeyspaceId: id,
		}
		for moved := false; !moved && more(f); <-time.After(time.Until(due())) {
			msg := &tikvpb.BatchCommandsRequest{}
			for range rate / messages {
				key, q := fmt.Appendf(keyspace.Prefix(keyspace.Raw, id), "k%d", f.sent), &tikvpb.BatchCommandsRequest_Request{}
				q.Cmd = &tikvpb.BatchCommandsRequest_Request_RawGet{RawGet: &kvrpcpb.RawGetRequest{Context: to, Key: key}}
				if f.sent++; f.sent%2 == 0 {
					put := &kvrpcpb.RawPutRequest{Context: to, Key: key, Value: value}
					q.Cmd = &tikvpb.BatchCommandsRequest_Request_RawPut{RawPut: put}
				}
				msg.Requests, msg.RequestIds = append(msg.Requests, q), append(msg.RequestIds, uint64(f.sent))
			}
			require.NoError(t, stream.Send(msg))
			moved = f.receive(t, stream, len(msg.Requests), store.Id)
		}
		require.NoError(t, conn.Close())
	}
	return f
}

// receive counts n answers of a store, and reports whether the region has changed.
func (f *flooded) receive(t *testing.T, stream tikvpb.Tikv_BatchCommandsClient, n int, store uint64) (moved bool) {
	for n > 0 {
		msg, err := stream.Recv()
		require.NoError(t, err)
		n -= len(msg.Responses)
		for _, resp := range msg.Responses {
			get, put := resp.GetRawGet(), resp.GetRawPut()
			switch e, text := cmp.Or(get.GetRegionError(), put.GetRegionError()), get.GetError()+put.GetError(); {
			case strings.Contains(e.GetMessage(), "is above its limit of 500 requests a second"):
				f.throttled++
			case strings.Contains(text, "is full"):
				f.full++
			case e != nil:
				moved = true
			default:
				require.Empty(t, text)
				f.served, f.stores[store] = f.served+1, true
			}
		}
	}
	return moved
}

// work puts and gets keys until ctx ends, and returns the 99th percentile of the time for a pair.
func work(ctx context.Context, client *rawkv.Client) (p99 time.Duration, err error) {
	var took []time.Duration
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for ; len(took) == 0 || ctx.Err() == nil; <-tick.C {
		key, began := fmt.Appendf(nil, "k%d", len(took)%100), time.Now()
		if err := client.Put(context.Background(), key, key); err != nil {
			return 0, err
		}
		if _, err := client.Get(context.Background(), key); err != nil {
			return 0, err
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return took[len(took)*99/100], nil
}

// refusals returns how often the clients of this process were told to back off. They retry without an error.
func refusals(t *testing.T) (sum float64) {
	registry := prometheus.NewRegistry()
	require.NoError(t, registry.Register(metrics.TiKVRegionErrorCounter))
	families, err := registry.Gather()
	require.NoError(t, err)
	for _, family := range families {
		for _, m := range family.Metric {
			for _, label := range m.Label {
				switch label.GetValue() {
				case "proposal_in_merging_mode", "read_index_not_ready", "server_is_busy", "disk_full":
					sum += m.Counter.GetValue()
				}
			}
		}
	}
	return sum
}

// One team sends ten times its limit and fills its keyspace. The other one is never refused, and at the full
// size its 99th percentile at most doubles.
func twoTeams(t *testing.T, c *process.Cluster) {
	const limit = 500
	length, quota := size.Pick(2*time.Second, 5*time.Minute), size.Pick("300KiB", "30MiB")
	ctx, cancel := context.WithTimeout(t.Context(), 2*length+2*testTimeout)
	defer cancel()
	c.Run("ctl", "keyspace", "create", "shop")
	k := keyspaceOf(t, c, "limit", "shop", "--requests", fmt.Sprint(limit), "--space", quota)
	shop, bank := rawClient(t, c, rawkv.WithKeyspace("shop")), rawClient(t, c, rawkv.WithKeyspace("bank"))
	quiet, end := context.WithTimeout(ctx, length/10)
	defer end()
	alone, err := work(quiet, bank)
	require.NoError(t, err)
	flood(ctx, t, c, shop, k.ID, 10*limit, func(f *flooded) bool { return f.throttled == 0 }) // until the store knows

	during, stop := context.WithCancel(ctx)
	defer stop()
	var beside time.Duration
	worked, refusedBefore, began := make(chan error, 1), refusals(t), time.Now()
	go func() {
		var err error
		beside, err = work(during, bank)
		worked <- err
	}()
	f := flood(ctx, t, c, shop, k.ID, 10*limit, func(f *flooded) bool { return f.full == 0 || time.Since(began) < length })
	took := time.Since(began)
	stop()
	require.NoError(t, <-worked)
	t.Logf("shop in %v: %+v; p99 of bank: %v alone, %v beside shop", took, *f, alone, beside)
	require.Positive(t, f.served)
	require.Positive(t, f.throttled)
	require.LessOrEqual(t, float64(f.served), limit*(took.Seconds()+1)*float64(len(f.stores)))
	if size.Full() {
		require.GreaterOrEqual(t, float64(f.sent), 10*limit*(took.Seconds()-1), "the machine is too slow for this test")
		require.LessOrEqual(t, beside, 2*alone)
		require.Equal(t, refusedBefore, refusals(t), "a store was too busy for bank")
	}
	refused := ""
	for _, status := range c.Status {
		page, code := c.Request(http.MethodGet, "http://"+status+"/metrics", "")
		require.Equal(t, http.StatusOK, code)
		refused += string(page)
	}
	require.Contains(t, refused, `shoal_keyspace_refused_total{keyspace="shop",limit="requests"}`)
	require.NotContains(t, refused, `shoal_keyspace_refused_total{keyspace="bank"`)
	aFullKeyspace(t, c, shop)
}

// A full keyspace stays full when all processes restart, and opens when its team deletes keys.
func aFullKeyspace(t *testing.T, c *process.Cluster, shop *rawkv.Client) {
	const full = `keyspace "shop" is full`
	ctx := within(t)
	require.Contains(t, c.Page("/metrics"), `shoal_keyspace_full{keyspace="shop"} 1`)
	health, _ := c.Command("ctl", "health").CombinedOutput()
	require.Contains(t, string(health), "keyspace shop is full and refuses writes")
	require.Contains(t, c.Run("ctl", "keyspace", "list"), "full")
	rows := filepath.Join(t.TempDir(), "rows.csv")
	require.NoError(t, os.WriteFile(rows, []byte("key,value\na,1\n"), 0o600))
	require.Contains(t, fails(t, c, "ctl", "kv", "import", rows, "--ingest", "--keyspace", "shop", "--txn=false"), full)
	require.Contains(t, fails(t, c, "ctl", "kv", "put", "a", "1", "--txn", "--keyspace", "shop"), full)
	backup := filepath.Join(t.TempDir(), "backup")
	c.Run("ctl", "backup", backup, "--keyspace", "shop")
	c.Run("ctl", "restore", backup, "--keyspace", "copy")
	require.Equal(t, keyspaceOf(t, c, "show", "shop").Limits, keyspaceOf(t, c, "show", "copy").Limits)
	// The test of deletion expects nearly empty stores.
	require.NoError(t, rawClient(t, c, rawkv.WithKeyspace("copy")).DeleteRange(ctx, nil, nil))

	for _, p := range c.Processes() {
		p.Kill()
	}
	for _, p := range c.Processes() {
		p.Start()
	}
	c.WaitWhole()
	require.ErrorContains(t, shop.Put(ctx, []byte("a"), []byte("1")), full)
	require.NoError(t, shop.DeleteRange(ctx, nil, nil))
	require.Eventually(t, func() bool { return shop.Put(ctx, []byte("a"), []byte("1")) == nil }, testTimeout,
		100*time.Millisecond)
}

// tableBytes returns the size of the tables and blob files of a store's data.
func tableBytes(c *process.Cluster, store int) (sum int64) {
	_ = filepath.WalkDir(filepath.Join(c.StoreDir(store), "kv"), func(path string, d fs.DirEntry, err error) error {
		if ext := filepath.Ext(path); err == nil && (ext == ".sst" || ext == ".blob") {
			if info, err := d.Info(); err == nil { // else the store has just deleted it
				sum += info.Size()
			}
		}
		return nil
	})
	return sum
}

// truncated reports whether all stores have removed a region's raft log up to an index.
func truncated(c *process.Cluster, region, index uint64) bool {
	for i := range c.Stores {
		if status, ok := c.RegionOn(i, region); !ok || status.Log.Truncated < index {
			return false
		}
	}
	return true
}

// The marks in the data of a keyspace. That of keys follows four bytes, so that their encoding does not
// divide it.
const keyMark, smallMark, largeMark = "Zq7xKEYS", "Wp3vSMALL", "Jy5kLARGE"

// marked returns the files of a store that contain a mark. Manifests may have keys, as the manual says.
func marked(t *testing.T, c *process.Cluster, store int, mark string) []string {
	return slices.DeleteFunc(process.Marked(t, c.StoreDir(store), mark), func(name string) bool {
		return mark == keyMark && strings.HasPrefix(name, "kv/MANIFEST-")
	})
}

// awaitErasure waits until no file of a store has a mark.
func awaitErasure(t *testing.T, c *process.Cluster) {
	deadline := time.Now().Add(2 * testTimeout)
	for store := range c.Stores {
		for _, mark := range []string{keyMark, smallMark, largeMark} {
			for found := marked(t, c, store, mark); len(found) > 0; found = marked(t, c, store, mark) {
				require.True(t, time.Now().Before(deadline), "store %d has %s in %v", store, mark, found)
				<-time.After(time.Second)
			}
		}
	}
}

// A keyspace is deleted while a store is away and the scheduler is killed. Its keys and values leave the
// files of all stores, its neighbour's stay, and a new keyspace with its name is empty and rejects the old
// clients.
func deletion(t *testing.T, c *process.Cluster) {
	const deleted, values, valueSize = "keyspace does not exist: an administrator has deleted", 100, 128 << 10
	ctx, old := within(t), keyspaceOf(t, c, "create", "lab")
	v2 := txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2)
	raw, txn := rawClient(t, c, rawkv.WithKeyspace("lab")), txnClient(t, c, v2, txnkv.WithKeyspace("lab"))
	bank := txnClient(t, c, v2, txnkv.WithKeyspace("bank"))
	set(t, bank, "a", "bank")
	set(t, txn, "a", "lab")
	set(t, txn, "keys"+keyMark, smallMark)
	neighbour, kept := rawClient(t, c, rawkv.WithKeyspace("bank")), make(map[string][]byte)
	for i := range values {
		key := fmt.Appendf(nil, "keys%s%d", keyMark, i)
		require.NoError(t, raw.Put(ctx, key, append([]byte(largeMark), incompressible(valueSize)...)))
		if name := fmt.Sprint("kept", i); i%10 == 0 { // in the same blob files and segments
			kept[name] = incompressible(8 << 10)
			require.NoError(t, neighbour.Put(ctx, []byte(name), kept[name]))
		}
	}
	require.Contains(t, fails(t, c, "ctl", "keyspace", "delete", "lab"), "repeat its name with --confirm")
	require.Contains(t, fails(t, c, "ctl", "keyspace", "delete", "lab", "--confirm", "lab"), "is enabled")
	for _, peer := range c.Regions()[0].Peers {
		c.Run("ctl", "store", "compact", fmt.Sprint(peer.Store)) // so that the keys are in tables
	}
	require.Greater(t, tableBytes(c, 1), int64(values*valueSize/2))
	region, err := raw.GetPDClient().GetRegion(ctx, []byte("k"))
	require.NoError(t, err)
	var written process.RegionStatus
	require.Eventually(t, func() bool {
		written, _ = c.RegionOn(1, region.Meta.Id)
		return written.Log.Applied >= written.Log.Truncated+values
	}, testTimeout, 100*time.Millisecond, "the raft log has the values")
	require.NoError(t, raw.Put(ctx, []byte("last"+keyMark), []byte(smallMark+largeMark))) // in no table yet
	for store := range c.Stores {
		for _, mark := range []string{keyMark, smallMark, largeMark} {
			require.Eventually(t, func() bool { return len(marked(t, c, store, mark)) > 0 }, testTimeout, 50*time.Millisecond)
		}
	}
	watcher, err := watch.Open(ctx, c.Endpoints(), watch.Options{Keyspace: "lab", Txn: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, watcher.Close()) }()

	c.Stores[0].Kill()
	c.Run("ctl", "keyspace", "disable", "lab")
	require.Equal(t, api.KeyspaceArchived, keyspaceOf(t, c, "delete", "lab", "--confirm", "lab", "--no-wait").State)
	for err == nil {
		_, err = watcher.Next(ctx)
	}
	var final *watch.RefusedError
	require.ErrorAs(t, err, &final)
	c.Scheduler.Kill()
	c.Scheduler.Start()
	require.Eventually(t, func() bool {
		var k api.Keyspace
		return c.Ask(api.KeyspacePrefix+"/lab", &k) && strings.Contains(k.WaitsFor, c.Addrs[0])
	}, testTimeout, 100*time.Millisecond, "the store that is away may still serve the keyspace")
	c.Stores[0].Start()
	require.Contains(t, c.Run("ctl", "keyspace", "delete", "lab", "--confirm", "lab"), "keyspace lab is deleted")

	require.Equal(t, old.ID+1, keyspaceOf(t, c, "create", "lab").ID)
	require.ErrorContains(t, raw.Put(ctx, []byte("a"), []byte("1")), deleted)
	_, err = txn.GetSnapshot(1<<64-1).Get(ctx, []byte("a"))
	require.ErrorContains(t, err, deleted)
	keys, _, err := rawClient(t, c, rawkv.WithKeyspace("lab")).Scan(ctx, nil, nil, 10)
	require.NoError(t, err)
	require.Empty(t, keys)
	require.Empty(t, list(t, txnClient(t, c, v2, txnkv.WithKeyspace("lab"))))
	freed := func() bool { return max(tableBytes(c, 0), tableBytes(c, 1), tableBytes(c, 2)) < values*valueSize/4 }
	require.Eventually(t, freed, testTimeout, 100*time.Millisecond, "the stores free the space")
	require.Eventually(t, func() bool { return truncated(c, region.Meta.Id, written.Log.Applied) }, testTimeout,
		100*time.Millisecond, "the raft logs are truncated")
	awaitErasure(t, c)
	c.Stores[1].Kill()
	c.Stores[1].Start()
	require.Eventually(t, func() bool { return len(process.Marked(t, c.StoreDir(1), keyMark)) == 0 }, testTimeout,
		time.Second, "one restart replaces the manifests")
	for name, want := range kept {
		value, err := neighbour.Get(within(t), []byte(name))
		require.NoError(t, err)
		require.Equal(t, want, value)
	}
	require.Equal(t, "bank", get(t, bank, "a"))
	c.Run("ctl", "backup", filepath.Join(t.TempDir(), "backup"))
}
