//go:build e2e

package clients

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/shoaltest"
)

// start starts a cluster whose answers have at most 1 MiB, and connects both clients to it. Its second region
// begins at m.
func start(t *testing.T) []*client {
	t.Helper()
	c := shoaltest.Start(t, shoaltest.Stores(1), func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Server.MaxResponseSize = config.MiB
	})
	w := connect(t, c.PD(), false)
	clients := []*client{rust(w), java(w)}
	_, err := clients[0].write("0", "a")
	require.NoError(t, err)
	at, err := w.locate("m")
	require.NoError(t, err)
	_, err = at.store.SplitRegion(w.ctx, &kvrpcpb.SplitRegionRequest{Context: at.context, SplitKeys: [][]byte{[]byte("m")}})
	require.NoError(t, err)
	// Until both parts have reported, the scheduler returns the undivided region for the keys of the other one.
	require.Eventually(t, func() bool {
		left, errLeft := w.locate("a")
		right, errRight := w.locate("m")
		return errLeft == nil && errRight == nil && left.end == "m" && string(right.StartKey) == string(w.stored("m"))
	}, patience, time.Millisecond)
	return clients
}

// rows returns pairs as key=value.
func rows(pairs []*kvrpcpb.KvPair) (all []string) {
	for _, p := range pairs {
		all = append(all, fmt.Sprintf("%s=%s", p.Key, p.Value))
	}
	return all
}

// now returns the result of a scan at the present timestamp.
func (c *client) now(t *testing.T) []string {
	t.Helper()
	version, err := c.timestamp()
	require.NoError(t, err)
	found, err := c.scan(version)
	require.NoError(t, err, c.name)
	return rows(found)
}

func TestTransactions(t *testing.T) {
	for _, c := range start(t) {
		before, err := c.write("1", "a", "b", "m", "z")
		require.NoError(t, err, c.name)
		_, err = c.write("2", "b", "z")
		require.NoError(t, err, c.name)
		require.Equal(t, []string{"a=1", "b=2", "m=1", "z=2"}, c.now(t))
		old, err := c.scan(before)
		require.NoError(t, err, c.name)
		require.Equal(t, []string{"a=1", "b=1", "m=1", "z=1"}, rows(old))
		some, err := c.batchGet(before, "m", "x", "z")
		require.NoError(t, err, c.name)
		require.Equal(t, []string{"m=1", "z=1"}, rows(some))
		value, err := c.get("b", before)
		require.NoError(t, err, c.name)
		require.Equal(t, "1", string(value))
	}
}

// A dead client's transaction is either committed or not, on all keys, in whichever region they are.
func TestLocksOfADeadClient(t *testing.T) {
	for _, c := range start(t) {
		_, err := c.write("1", "a", "z")
		require.NoError(t, err)
		dead := &transaction{ttl: 1, value: "2", keys: []string{"a", "z"}}
		for _, committed := range []bool{false, true} {
			_, err = c.lock(dead)
			require.NoError(t, err)
			time.Sleep(2 * time.Millisecond) // the lock's TTL
			if committed {
				ts, err := c.timestamp()
				require.NoError(t, err)
				require.NoError(t, c.commit(dead, ts, "a"))
				require.Equal(t, []string{"a=2", "z=2"}, c.now(t))
			} else {
				require.Equal(t, []string{"a=1", "z=1"}, c.now(t))
			}
		}
	}
}

// A rejected read is an error for both clients, never an empty result.
func TestRefusedReads(t *testing.T) {
	clients := start(t)
	value := strings.Repeat("v", 600<<10)
	_, err := clients[0].write(value, "a", "b")
	require.NoError(t, err)
	for _, c := range clients {
		version, err := c.timestamp()
		require.NoError(t, err)
		_, err = c.scan(version)
		require.ErrorContains(t, err, "max response size exceeded", c.name)
		_, err = c.batchGet(version, "a", "b")
		require.ErrorContains(t, err, "max response size exceeded", c.name)
		_, err = c.scan(version * 2)
		require.ErrorContains(t, err, "from the future", c.name)
	}
}

// A scan returns all rows, even if there are more than fit into one page of a client, and many of them are
// locked: then the response also has an error, which neither client reads.
func TestLongScans(t *testing.T) {
	clients, keys := start(t), make([]string, 10240+100)
	for i := range keys {
		keys[i] = fmt.Sprintf("b%05d", i)
	}
	for _, c := range clients {
		_, err := c.write("1", keys...)
		require.NoError(t, err, c.name)
		_, err = c.lock(&transaction{ttl: 1, value: "2", keys: keys[:100]})
		require.NoError(t, err, c.name)
		time.Sleep(2 * time.Millisecond) // the locks' TTL
		require.Len(t, c.now(t), 1+len(keys), c.name)
	}
}

// client-rust uses the timestamp in an answer as the commit timestamp, even if it is 0, and does not fall
// back from one phase to two. So the first commits of a region must succeed like the later ones.
func TestTheFirstCommitsOfARegion(t *testing.T) {
	c := start(t)[0]
	began, err := c.timestamp()
	require.NoError(t, err)
	async, commitTS, err := c.writeAsync("1", "a", "z")
	require.NoError(t, err)
	require.Greater(t, commitTS, began)
	require.NoError(t, c.commit(async, commitTS, "a", "z"))
	at, err := c.writeAtOnce("2", "m")
	require.NoError(t, err)
	require.Greater(t, at, commitTS)
	require.Equal(t, []string{"a=1", "m=2", "z=1"}, c.now(t))
}

// An asynchronous commit is complete when its keys are locked. After the death of another client, neither
// client can detect this, but they do not undo the commit.
func TestLocksOfADeadAsynchronousCommit(t *testing.T) {
	for _, c := range start(t) {
		dead, commitTS, err := c.writeAsync("1", "a", "z")
		require.NoError(t, err)
		time.Sleep(2 * time.Millisecond) // the locks' TTL
		version, err := c.timestamp()
		require.NoError(t, err)
		_, err = c.get("a", version)
		require.Error(t, err, c.name)
		require.NoError(t, c.commit(dead, commitTS, "a", "z"))
		require.Equal(t, []string{"a=1", "z=1"}, c.now(t))
	}
}

// Raw reads are rejected with a region error that ends the request in both clients.
func TestRefusedRawReads(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1), func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Server.MaxResponseSize = config.MiB
	})
	w := connect(t, c.PD(), true)
	for _, c := range []*client{rust(w), java(w)} {
		for _, key := range []string{"a", "b"} {
			put, _, err := send(c, key, tikvpb.TikvClient.RawPut, func(at *place) *kvrpcpb.RawPutRequest {
				return &kvrpcpb.RawPutRequest{Context: at.context, Key: []byte(key), Value: make([]byte, 600<<10)}
			})
			require.NoError(t, err)
			require.Empty(t, put.Error)
		}
		_, _, err := send(c, "", tikvpb.TikvClient.RawScan, func(at *place) *kvrpcpb.RawScanRequest {
			return &kvrpcpb.RawScanRequest{Context: at.context, Limit: c.page}
		})
		require.ErrorContains(t, err, "max response size exceeded", c.name)
		_, _, err = send(c, "", tikvpb.TikvClient.RawBatchGet, func(at *place) *kvrpcpb.RawBatchGetRequest {
			return &kvrpcpb.RawBatchGetRequest{Context: at.context, Keys: asBytes([]string{"a", "b"})}
		})
		require.ErrorContains(t, err, "max response size exceeded", c.name)
	}
}
