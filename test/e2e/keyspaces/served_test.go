//go:build e2e

package keyspaces

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/metrics"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// user reads or writes a key, and returns the error that a client gets.
type user struct {
	name string
	// prefix is what the client adds to its keys, and raw its kind.
	prefix string
	raw    bool
	key    string
	use    func(ctx context.Context, key []byte, write bool) error
}

// command returns the name of the request in the errors of a store.
func (u *user) command(write bool) string {
	switch {
	case u.raw && write:
		return "raw_put"
	case u.raw:
		return "raw_get"
	case write:
		return "prewrite"
	}
	return "get"
}

func useRaw(client *rawkv.Client) func(context.Context, []byte, bool) error {
	return func(ctx context.Context, key []byte, write bool) (err error) {
		if write {
			return client.Put(ctx, key, []byte("v"))
		}
		_, err = client.Get(ctx, key)
		return err
	}
}

func useTxn(client *txnkv.Client) func(context.Context, []byte, bool) error {
	return func(ctx context.Context, key []byte, write bool) error {
		txn, err := client.Begin()
		if err != nil {
			return err
		}
		if write {
			if err = txn.Set(key, []byte("v")); err == nil {
				err = txn.Commit(ctx)
			}
			return err
		}
		if _, err = txn.Get(ctx, key); tikverr.IsErrNotFound(err) {
			return nil
		}
		return err
	}
}

// useStore sends requests of API version 2 without a library, because the libraries always add the right
// prefix to a key.
func useStore(client *txnkv.Client, raw bool) func(context.Context, []byte, bool) error {
	return func(ctx context.Context, key []byte, write bool) error {
		bo := tikv.NewBackofferWithVars(ctx, int(testTimeout.Milliseconds()), nil)
		at, err := client.GetRegionCache().LocateKey(bo, key)
		if err != nil {
			return err
		}
		leader, err := client.GetRegionCache().GetTiKVRPCContext(bo, at.Region, kv.ReplicaReadLeader, 0)
		if err != nil {
			return err
		}
		conn, err := rpc.Dial(leader.Addr, rpc.Security{})
		if err != nil {
			return err
		}
		defer conn.Close()
		store, c := tikvpb.NewTikvClient(conn), &kvrpcpb.Context{
			RegionId: leader.Meta.Id, RegionEpoch: leader.Meta.RegionEpoch, Peer: leader.Peer, ApiVersion: keyspace.V2,
		}
		var resp fmt.Stringer
		switch {
		case raw && write:
			resp, err = store.RawPut(ctx, &kvrpcpb.RawPutRequest{Context: c, Key: key, Value: []byte("v")})
		case raw:
			resp, err = store.RawGet(ctx, &kvrpcpb.RawGetRequest{Context: c, Key: key})
		case write:
			resp, err = store.KvPrewrite(ctx, &kvrpcpb.PrewriteRequest{
				Context: c, Mutations: []*kvrpcpb.Mutation{{Key: key, Value: []byte("v")}}, PrimaryLock: key, StartVersion: 1,
			})
		default:
			resp, err = store.KvGet(ctx, &kvrpcpb.GetRequest{Context: c, Key: key, Version: 1})
		}
		if err != nil {
			return err
		}
		return errors.New(resp.String())
	}
}

// retries returns how often clients of this process have waited before they repeated a request.
func retries(t *testing.T) (n uint64) {
	found := make(chan prometheus.Metric, 1000)
	metrics.TiKVBackoffHistogram.Collect(found)
	close(found)
	for m := range found {
		var of dto.Metric
		require.NoError(t, m.Write(&of))
		n += of.GetHistogram().GetSampleCount()
	}
	return n
}

// check uses a key, and expects an error that begins with the text want, or none. The client gets the error
// within a second, and does not repeat the request. Other causes, such as a region that has split or a busy
// machine, end after a few attempts.
func (u *user) check(t *testing.T, want string, write bool) {
	t.Helper()
	cmd := u.command(write)
	want = strings.NewReplacer("CMD", cmd, "KEY", fmt.Sprintf("%X", keys.EncodeBytes(nil, []byte(u.prefix+u.key)))).Replace(want)
	for attempt := 1; ; attempt++ {
		before, began := retries(t), time.Now()
		err := u.use(within(t), []byte(u.key), write)
		took, repeated := time.Since(began), retries(t)-before
		if want == served {
			require.NoError(t, err, "%s: %s", u.name, cmd)
			return
		}
		require.ErrorContains(t, err, want, u.name)
		if repeated == 0 && took < time.Second {
			return
		}
		require.Less(t, attempt, 10, "%s: %s takes %s, with %d retries", u.name, cmd, took, repeated)
	}
}

const (
	rawPrefix = "r\x00\x00\x00"
	txnPrefix = "x\x00\x00\x00"
)

// everyUser connects a client of each kind and API version, which are the first four users. Those of version
// 2 can start in an unused cluster, and in one with keyspaces.
func everyUser(t *testing.T, c cluster) []*user {
	raw1, err := rawkv.NewClientWithOpts(within(t), []string{c.PD()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, raw1.Close()) })
	txn1 := txnClient(t, c)
	return []*user{
		{"raw keys, version 1", "", true, "k", useRaw(raw1)},
		{"transactions, version 1", "", false, "k", useTxn(txn1)},
		{"raw keys, version 2", rawPrefix, true, "k", useRaw(rawClient(t, c))},
		{"transactions, version 2", txnPrefix, false, "k", useTxn(txnClient(t, c, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2)))},
		{"transactions, version 1, with r", "", false, "r1", useTxn(txn1)},
		{"transactions, version 1, with x", "", false, "x1", useTxn(txn1)},
		{"raw keys, version 2, with x", "", true, txnPrefix + "k", useStore(txn1, true)},
		{"transactions, version 2, with r", "", false, rawPrefix + "k", useStore(txn1, false)},
	}
}

// The errors that users get, for the kinds of data that a cluster can hold.
const (
	served   = ""
	holdsRaw = "this cluster holds raw data, and a cluster holds one kind: use another cluster for transactional requests, " +
		"or delete all keys and run `shoal ctl data forget`"
	holdsTxn = "this cluster holds transactional data, and a cluster holds one kind: use another cluster for raw requests, " +
		"or add keyspaces, which hold both kinds, with `shoal ctl data keyspaces`"
	storedV1 = "Api version in request does not match with TiKV storage, cmd: CMD, storage: V1, request: V2; this cluster holds "
	storedV2 = "Api version in request does not match with TiKV storage, cmd: CMD, storage: V2, request: V1; this cluster has keyspaces"
	keyMode  = "Key mode mismatched with the request mode, cmd: CMD, storage: V2, key: KEY; "
)

var (
	withRaw       = []string{served, holdsRaw, storedV1, storedV1, holdsRaw, holdsRaw, storedV1, storedV1}
	withTxn       = []string{holdsTxn, served, storedV1, storedV1, served, served, storedV1, storedV1}
	withKeyspaces = []string{storedV2, served, served, served, keyMode, keyMode, keyMode, keyMode}
)

// The first write to a cluster decides which clients it serves. All others get an error with the reason, at
// once.
func whichClientsAreServed(t *testing.T, bin string) {
	for first, want := range [][]string{withRaw, withTxn, withKeyspaces, withKeyspaces} {
		t.Run(fmt.Sprint("user ", first, " writes first"), func(t *testing.T) {
			users := everyUser(t, process.StartCluster(t, bin, 1))
			for _, u := range users[:4] {
				u.check(t, served, false)
			}
			users[first].check(t, served, true)
			for i, u := range users {
				u.check(t, want[i], false)
				u.check(t, want[i], true)
			}
		})
	}
}
