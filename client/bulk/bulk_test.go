//go:build e2e || racetest

package bulk

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/connect"
)

func open(t *testing.T, c *shoaltest.Cluster, opts Options) *Loader {
	l, err := Open(context.Background(), connect.To(t, c.PD()), opts)
	require.NoError(t, err)
	l.partSize = 64 << 10
	return l
}

// numbered returns n rows, from key 0 on.
func numbered(n int, row func(i int) Row) Source {
	i := 0
	return func() (Row, error) {
		if i == n {
			return Row{}, io.EOF
		}
		i++
		return row(i - 1), nil
	}
}

func key(i int) []byte { return fmt.Appendf(nil, "k%06d", i) }

// value is long for some rows, so that transactions keep it in another column family.
func value(i int) []byte { return bytes.Repeat([]byte{byte('a' + i%26)}, 1+i%500) }

// A load adds rows to several regions, and deletes keys. All other keys stay. Afterwards reads see the whole
// load, and a later put replaces a loaded row.
func TestRawLoad(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(3), shoaltest.OnDisk())
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	client, err := rawkv.NewClient(ctx, []string{c.PD()}, config.DefaultConfig().Security)
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	for _, k := range []string{"a", "k000003", "k000003x", "k000005", "z"} {
		require.NoError(t, client.Put(ctx, []byte(k), []byte("old")))
	}
	const n = 3000
	l := open(t, c, Options{})
	for range 2 { // a repetition does no harm
		got, err := l.Load(ctx, numbered(n, func(i int) Row { return Row{Key: key(i), Value: value(i), Delete: i == 5} }))
		require.NoError(t, err)
		require.EqualValues(t, n, got.Rows)
	}
	require.NoError(t, client.Put(ctx, key(7), []byte("later")))
	for k, want := range map[string][]byte{
		"a": []byte("old"), "k000003": value(3), "k000003x": []byte("old"), "k000005": nil, "k000007": []byte("later"),
		"k002999": value(2999), "z": []byte("old"),
	} {
		got, err := client.Get(ctx, []byte(k))
		require.NoError(t, err)
		require.Equal(t, want, got, k)
	}
	sum, err := client.Checksum(ctx, nil, nil)
	require.NoError(t, err)
	require.EqualValues(t, n-1+3, sum.TotalKvs)
}

// Transactions read the loaded versions, each at its time. One that began before the load meets a conflict
// when it writes a loaded key, although the store had noted that its keys have no records.
func TestTransactionalLoad(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(3))
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	client, err := txnkv.NewClient([]string{c.PD()})
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	first, err := client.GetTimestamp(ctx)
	require.NoError(t, err)
	early, err := client.Begin()
	require.NoError(t, err)
	for range 3 { // the store knows the region's locks and records from now on
		txn, err := client.Begin()
		require.NoError(t, err)
		require.NoError(t, txn.Set([]byte("other"), []byte("v")))
		require.NoError(t, txn.Commit(ctx))
	}
	const n = 1000
	l := open(t, c, Options{Txn: true})
	_, err = l.Load(ctx, numbered(2*n, func(i int) Row { // the newer version, and the older one
		if i%2 == 0 {
			return Row{Key: key(i / 2), Value: value(i / 2), Delete: i/2 == 5}
		}
		return Row{Key: key(i / 2), Value: []byte("first"), CommitTS: first}
	}))
	require.NoError(t, err)
	require.NoError(t, early.Set(key(3), []byte("too late")))
	require.True(t, tikverr.IsErrWriteConflict(early.Commit(ctx)))
	for i, want := range map[int][]byte{3: value(3), 5: nil, 499: value(499), 999: value(999)} {
		txn, err := client.Begin()
		require.NoError(t, err)
		got, err := txn.Get(ctx, key(i))
		if want == nil {
			require.Error(t, err)
		} else {
			require.NoError(t, err)
			require.Equal(t, want, got.Value)
			require.NoError(t, txn.Set(key(i), []byte("later")))
			require.NoError(t, txn.Commit(ctx))
		}
		got, err = client.GetSnapshot(first).Get(ctx, key(i))
		require.NoError(t, err)
		require.Equal(t, "first", string(got.Value))
	}
}

// Transactions lock a key and change nothing, after the load has taken its timestamp. The key's row is still
// visible. While the load runs, old versions are kept from its timestamp on.
func TestALoadBelowLocks(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1))
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	client, err := txnkv.NewClient([]string{c.PD()})
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	l := open(t, c, Options{Txn: true})
	for range 3 {
		txn, err := client.Begin()
		require.NoError(t, err)
		txn.SetPessimistic(true)
		require.NoError(t, txn.LockKeys(ctx, kv.NewLockCtx(txn.StartTS(), kv.LockNoWait, time.Now()), key(0)))
		require.NoError(t, txn.Commit(ctx))
	}
	scheduler, err := pdapi.New(c.PD())
	require.NoError(t, err)
	kept := func(at uint64) bool {
		points, err := scheduler.SafePoints(ctx)
		require.NoError(t, err)
		return slices.ContainsFunc(points.Barriers, func(b api.Barrier) bool { return b.SafePoint == at })
	}
	_, err = l.Load(ctx, numbered(1, func(int) Row {
		require.True(t, kept(l.opts.CommitTS))
		return Row{Key: key(0), Value: []byte("loaded")}
	}))
	require.NoError(t, err)
	require.False(t, kept(l.opts.CommitTS))
	txn, err := client.Begin()
	require.NoError(t, err)
	got, err := txn.Get(ctx, key(0))
	require.NoError(t, err)
	require.Equal(t, "loaded", string(got.Value))
}

// Wrong rows end the load at once, with an error that names the reason and the place.
func TestWrongRows(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1))
	l := open(t, c, Options{})
	for name, tc := range map[string]struct {
		row  Row
		want string
	}{
		"unsorted": {Row{Key: []byte("a")}, "sorted rows"},
		"too long": {Row{Key: bytes.Repeat([]byte("x"), 9000)}, "storage.max-key-size"},
		"ttl":      {Row{Key: []byte("x"), TTL: 1 << 30}, "enable-ttl"},
	} {
		got, err := l.Load(context.Background(), numbered(2, func(i int) Row {
			if i == 0 {
				return Row{Key: []byte("b")}
			}
			return tc.row
		}))
		require.ErrorContains(t, err, tc.want, name)
		require.Equal(t, "b", string(got.Next))
	}
}

// While a store is down, the rows of its regions cannot be written, and the error says so. A new load that
// begins at the row in the error succeeds as soon as the store is back.
func TestAStoreIsDown(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(3))
	row := func(i int) Row { return Row{Key: key(i), Value: value(i)} }
	c.StopStore(2)
	l := open(t, c, Options{RetryTimeout: 300 * time.Millisecond})
	got, err := l.Load(context.Background(), numbered(10, row))
	require.ErrorContains(t, err, "could not be written")
	require.Zero(t, got.Before)
	require.Equal(t, key(0), got.Next)

	waiting := open(t, c, Options{})
	ended := make(chan error, 1)
	go func() {
		_, err := waiting.Load(context.Background(), numbered(10, row))
		ended <- err
	}()
	c.StartStore(2)
	require.NoError(t, <-ended)
}

// A load into a keyspace writes raw keys or transactions, which its clients read. TTLs need no setting of the
// stores.
func TestLoadIntoAKeyspace(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(3))
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	const n = 1000
	for _, txn := range []bool{false, true} {
		got, err := open(t, c, Options{Txn: txn, Keyspace: "DEFAULT"}).Load(ctx, numbered(n, func(i int) Row {
			row := Row{Key: key(i), Value: value(i)}
			if !txn {
				row.TTL = uint64(i%2) * 1000
			}
			return row
		}))
		require.NoError(t, err)
		require.EqualValues(t, n, got.Rows)
	}
	raw, err := rawkv.NewClientWithOpts(ctx, []string{c.PD()}, rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2))
	require.NoError(t, err)
	defer func() { require.NoError(t, raw.Close()) }()
	keys, values, err := raw.Scan(ctx, nil, nil, 2*n)
	require.NoError(t, err)
	require.Len(t, keys, n)
	require.Equal(t, [][]byte{key(n - 1), value(n - 1)}, [][]byte{keys[n-1], values[n-1]})
	ttl, err := raw.GetKeyTTL(ctx, key(1))
	require.NoError(t, err)
	require.InDelta(t, 1000, *ttl, 100)
	client, err := txnkv.NewClient([]string{c.PD()}, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2))
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	at, err := client.Begin()
	require.NoError(t, err)
	entry, err := at.Get(ctx, key(n-1))
	require.NoError(t, err)
	require.Equal(t, value(n-1), entry.Value)

	_, err = Open(ctx, connect.To(t, c.PD()), Options{Keyspace: "none"})
	require.ErrorContains(t, err, "keyspace does not exist")
}
