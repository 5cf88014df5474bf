//go:build e2e

package txn

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	tikvconfig "github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/shoaltest"
)

// The client reads the safe point from the scheduler's key in etcd. If it cannot, it rejects all reads after
// 99 seconds.
func TestClientsReadTheSafePoint(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	saved := func() uint64 {
		text, err := client.GetSafePointKV().Get(tikv.GcSavedSafePoint)
		require.NoError(t, err)
		at, err := strconv.ParseUint("0"+text, 10, 64)
		require.NoError(t, err)
		return at
	}
	require.Zero(t, saved())
	write(t, client, map[string]string{"a": "1", "b": "1"})
	die(t, client, true, map[string]string{"a": "2", "b": "2"})
	die(t, client, false, map[string]string{"a": "3", "b": "3"})
	ts, err := client.GetTimestamp(ctx)
	require.NoError(t, err)
	at, err := client.GC(ctx, ts)
	require.NoError(t, err)
	require.Equal(t, ts, at)
	require.Equal(t, ts, saved())
	require.Equal(t, map[string]string{"a": "2", "b": "2"}, read(t, client, "a", "b"))
}

// stored returns everything that a store has of a key, or nil if its region has just changed.
func stored(t *testing.T, client *txnkv.Client, key string) *kvrpcpb.MvccInfo {
	bo := tikv.NewBackofferWithVars(context.Background(), int(patience.Milliseconds()), nil)
	at, err := client.GetRegionCache().LocateKey(bo, []byte(key))
	require.NoError(t, err)
	resp, err := client.SendReq(bo, tikvrpc.NewRequest(tikvrpc.CmdMvccGetByKey,
		&kvrpcpb.MvccGetByKeyRequest{Key: []byte(key)}), at.Region, time.Second)
	require.NoError(t, err)
	return resp.Resp.(*kvrpcpb.MvccGetByKeyResponse).Info
}

// awaitOneVersion waits until each key has only one version, and no lock.
func awaitOneVersion(t *testing.T, client *txnkv.Client, keys ...string) {
	for _, key := range keys {
		require.Eventually(t, func() bool {
			info := stored(t, client, key)
			return info.GetLock() == nil && len(info.GetWrites()) == 1
		}, patience, 100*time.Millisecond, key)
	}
}

// In a cluster without a client that runs gc, the scheduler does: the locks of dead clients are removed, and
// then old versions.
func TestTheSchedulerCollects(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t, func(o *local.Options) {
		o.Scheduler.Collecting = machine.GCConfig{Enable: true, LifeTime: time.Second}
	}))
	_, err := client.SplitRegions(ctx, [][]byte{[]byte("b"), []byte("d")}, false, nil)
	require.NoError(t, err)
	for _, value := range []string{"1", "2", "3", "4"} {
		write(t, client, map[string]string{"a": value, "b": value})
	}
	die(t, client, true, map[string]string{"a": "5", "b": "5"})
	die(t, client, false, map[string]string{"c": "6", "d": "6"})
	lockAndDie(t, client, "e")
	awaitOneVersion(t, client, "a", "b")
	for _, key := range []string{"d", "e"} { // their locks are younger, and may be removed by a later gc
		require.Eventually(t, func() bool { return stored(t, client, key).Lock == nil }, patience,
			100*time.Millisecond, key)
	}
	require.Equal(t, map[string]string{"a": "5", "b": "5"}, read(t, client, "a", "b", "c", "d", "e"))
}

// The scheduler reaches stores that use TLS: it ends a dead client's transaction, and old versions are
// removed.
func TestTheSchedulerCollectsOverTLS(t *testing.T) {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := a.Issue("one", "127.0.0.1")
	require.NoError(t, err)
	security := tikvconfig.NewSecurity(files.CA, files.Cert, files.Key, nil)
	t.Cleanup(tikvconfig.UpdateGlobal(func(c *tikvconfig.Config) { c.Security = security }))
	client, _ := connect(t, shoaltest.Start(t, func(o *local.Options) {
		o.Scheduler.Collecting = machine.GCConfig{Enable: true, LifeTime: time.Second}
		o.Scheduler.Security = files
		o.Config = config.NewTestConfig()
		o.Config.Security.CAPath, o.Config.Security.CertPath, o.Config.Security.KeyPath = files.CA, files.Cert, files.Key
	}))
	write(t, client, map[string]string{"a": "1", "b": "1"})
	write(t, client, map[string]string{"a": "2", "b": "2"})
	die(t, client, true, map[string]string{"a": "3", "b": "3"})
	awaitOneVersion(t, client, "a", "b")
	require.Equal(t, map[string]string{"a": "3", "b": "3"}, read(t, client, "a", "b"))
}

// lockAndDie leaves a pessimistic lock.
func lockAndDie(t *testing.T, client *txnkv.Client, key string) {
	txn := begin(t, client)
	txn.SetPessimistic(true)
	ctx := context.Background()
	now, err := client.GetTimestamp(ctx)
	require.NoError(t, err)
	require.NoError(t, txn.LockKeys(ctx, kv.NewLockCtx(now, kv.LockAlwaysWait, time.Now()), []byte(key)))
	transaction.TxnProbe{KVTxn: txn}.GetCommitter().CloseTTLManager()
}

// Stores remove the versions that no transaction from the safe point onwards can see, and reject older
// transactions with the error that clients know.
func TestOldVersionsAreRemoved(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	for _, value := range []string{"1", "2", "3", "4"} {
		write(t, client, map[string]string{"a": value, "b": value})
	}
	old := begin(t, client)
	ts, err := client.GetTimestamp(ctx)
	require.NoError(t, err)
	require.Len(t, stored(t, client, "a").Writes, 4)
	_, err = client.GC(ctx, ts)
	require.NoError(t, err)
	awaitOneVersion(t, client, "a", "b")
	require.Equal(t, map[string]string{"a": "4", "b": "4"}, read(t, client, "a", "b"))
	_, err = old.Get(ctx, []byte("a"))
	require.ErrorContains(t, err, "GC life time is shorter than transaction duration, transaction starts at ")
}

// T14: a timestamp that the scheduler has not issued is rejected. Otherwise the transaction's record would be
// newer than all later ones, and the key could never change again.
func TestATimestampFromTheFutureIsRefused(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	write(t, client, map[string]string{"a": "1"})
	now, err := client.GetTimestamp(ctx)
	require.NoError(t, err)
	txn, err := client.Begin(tikv.WithStartTS(now * 2))
	require.NoError(t, err)
	_, err = txn.Get(ctx, []byte("a"))
	require.ErrorContains(t, err, "from the future")
	require.NoError(t, txn.Set([]byte("a"), []byte("2")))
	require.ErrorContains(t, txn.Commit(ctx), "from the future")
	write(t, client, map[string]string{"a": "3"})
	require.Equal(t, map[string]string{"a": "3"}, read(t, client, "a"))
}

// The client asks every store to destroy a range. Afterwards every replica has no data in this range, and all
// other data.
func TestARangeIsDestroyed(t *testing.T) {
	c := shoaltest.Start(t)
	client, ctx := connect(t, c)
	all := map[string]string{}
	for key := 'a'; key <= 'z'; key++ {
		all[string(key)] = strings.Repeat("1", 300) // long values are stored separately
	}
	write(t, client, all)
	_, err := client.SplitRegions(ctx, [][]byte{[]byte("g"), []byte("k"), []byte("t")}, false, nil)
	require.NoError(t, err)
	die(t, client, false, map[string]string{"h": "2", "x": "2"})
	require.ErrorContains(t, client.UnsafeDestroyRange(ctx, []byte("w"), []byte("f")), "must not be above its end key")
	require.NoError(t, client.UnsafeDestroyRange(ctx, []byte("f"), []byte("w")))
	for key := range all {
		info := stored(t, client, key)
		if key >= "f" && key < "w" {
			require.Empty(t, info.String(), key)
		} else {
			require.Len(t, info.Writes, 1, key)
		}
	}
	require.NoError(t, client.UnsafeDestroyRange(ctx, nil, nil))
	require.Empty(t, stored(t, client, "x").String())
}
