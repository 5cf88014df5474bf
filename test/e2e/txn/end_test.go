//go:build e2e

package txn

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"github.com/shoal-kv/shoal/shoaltest"
)

// Two transactions change a key, starting from the same state. The second to commit gets a conflict and
// changes nothing, not even a key that only it has changed.
func TestTheSecondOfTwoConflicts(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	first, second := begin(t, client), begin(t, client)
	for _, txn := range []*txnkv.KVTxn{first, second} {
		require.NoError(t, txn.Set([]byte("a"), []byte("by both")))
	}
	require.NoError(t, second.Set([]byte("b"), []byte("by the second")))
	require.NoError(t, first.Commit(ctx))
	err := second.Commit(ctx)
	require.True(t, tikverr.IsErrWriteConflict(err), "%v", err)
	require.Equal(t, map[string]string{"a": "by both"}, read(t, client, "a", "b"))
}

// A transaction sees the state at its begin, and its own changes. A transaction that is rolled back leaves
// nothing.
func TestATransactionSeesItsBegin(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	write(t, client, map[string]string{"a": "1", "b": "1"})
	reader := begin(t, client)
	write(t, client, map[string]string{"a": "2", "b": "2"})
	require.NoError(t, reader.Set([]byte("b"), []byte("own")))
	require.NoError(t, reader.Delete([]byte("c")))
	for key, want := range map[string]string{"a": "1", "b": "own"} {
		got, err := reader.Get(ctx, []byte(key))
		require.NoError(t, err)
		require.Equal(t, want, string(got.Value))
	}
	_, err := reader.Get(ctx, []byte("c"))
	require.True(t, tikverr.IsErrNotFound(err), "%v", err)
	require.NoError(t, reader.Rollback())
	require.Equal(t, map[string]string{"a": "2", "b": "2"}, read(t, client, "a", "b", "c"))
}

// shortTTL is the TTL of the locks of a dead client.
const shortTTL = 200 * time.Millisecond

// die prewrites a transaction and then does nothing more, like a client that is killed. If committed is set,
// it commits the primary key first.
func die(t *testing.T, client *txnkv.Client, committed bool, pairs map[string]string) {
	t.Helper()
	txn := begin(t, client)
	for key, value := range pairs {
		require.NoError(t, txn.Set([]byte(key), []byte(value)))
	}
	c, err := transaction.TxnProbe{KVTxn: txn}.NewCommitter(1)
	require.NoError(t, err)
	c.SetLockTTL(uint64(shortTTL.Milliseconds()))
	ctx := context.Background()
	require.NoError(t, c.PrewriteAllMutations(ctx))
	c.CloseTTLManager()
	if committed {
		commitKey(t, client, c.GetStartTS(), c.GetPrimaryKey())
	}
}

// commitKey commits one key of a prewritten transaction.
func commitKey(t *testing.T, client *txnkv.Client, startTS uint64, key []byte) {
	t.Helper()
	ctx := context.Background()
	ts, err := client.GetTimestamp(ctx)
	require.NoError(t, err)
	bo := tikv.NewBackofferWithVars(ctx, int(patience.Milliseconds()), nil)
	at, err := client.GetRegionCache().LocateKey(bo, key)
	require.NoError(t, err)
	req := tikvrpc.NewRequest(tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{
		StartVersion: startTS, CommitVersion: ts, Keys: [][]byte{key},
	})
	got, err := client.SendReq(bo, req, at.Region, patience)
	require.NoError(t, err)
	require.Equal(t, &kvrpcpb.CommitResponse{CommitVersion: ts}, got.Resp)
}

// T5, T6: a dead client's locks decide nothing: its transaction is either committed or not, on all keys, also
// in other regions than that of the primary key.
func TestLocksOfADeadClient(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	write(t, client, map[string]string{"a": "1", "m": "1", "z": "1"})
	_, err := client.SplitRegions(ctx, [][]byte{[]byte("g"), []byte("t")}, false, nil)
	require.NoError(t, err)

	die(t, client, false, map[string]string{"a": "2", "m": "2", "z": "2"})
	require.Equal(t, map[string]string{"a": "1", "m": "1", "z": "1"}, read(t, client, "a", "m", "z"))
	die(t, client, true, map[string]string{"a": "3", "m": "3", "z": "3"})
	require.Equal(t, map[string]string{"a": "3", "m": "3", "z": "3"}, read(t, client, "a", "m", "z"))
	die(t, client, false, map[string]string{"a": "4", "m": "4", "z": "4"})
	write(t, client, map[string]string{"m": "5"}) // writers also resolve locks
	require.Equal(t, map[string]string{"a": "3", "m": "5", "z": "3"}, read(t, client, "a", "m", "z"))
}

// The region of a transaction splits between its two phases.
func TestASplitBetweenPrewriteAndCommit(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	txn := begin(t, client)
	for _, key := range []string{"a", "m", "z"} {
		require.NoError(t, txn.Set([]byte(key), []byte("1")))
	}
	c, err := transaction.TxnProbe{KVTxn: txn}.NewCommitter(1)
	require.NoError(t, err)
	require.NoError(t, c.PrewriteAllMutations(ctx))
	_, err = client.SplitRegions(ctx, [][]byte{[]byte("g"), []byte("t")}, false, nil)
	require.NoError(t, err)
	ts, err := client.GetTimestamp(ctx)
	require.NoError(t, err)
	c.SetCommitTS(ts)
	require.NoError(t, c.CommitMutations(ctx))
	require.Equal(t, map[string]string{"a": "1", "m": "1", "z": "1"}, read(t, client, "a", "m", "z"))
}
