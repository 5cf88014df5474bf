//go:build e2e

package txn

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"github.com/tikv/client-go/v2/util/async"

	"github.com/shoal-kv/shoal/shoaltest"
)

// counted counts the requests that a client sends to stores.
type counted struct {
	tikv.Client
	requests atomic.Int64
}

func (c *counted) SendRequest(ctx context.Context, addr string, req *tikvrpc.Request, timeout time.Duration) (
	*tikvrpc.Response, error,
) {
	c.requests.Add(1)
	return c.Client.SendRequest(ctx, addr, req, timeout)
}

func (c *counted) SendRequestAsync(ctx context.Context, addr string, req *tikvrpc.Request,
	done async.Callback[*tikvrpc.Response],
) {
	c.requests.Add(1)
	c.Client.SendRequestAsync(ctx, addr, req, done)
}

// requestsOf returns the number of requests that a client sends during f.
func requestsOf(client *txnkv.Client, f func()) int64 {
	plain := client.GetTiKVClient()
	c := &counted{Client: plain}
	client.SetTiKVClient(c)
	defer client.SetTiKVClient(plain)
	f()
	return c.requests.Load()
}

const manyKeys = 1000

// lockMany starts to change the values of manyKeys keys from "1" to "2", and returns the transaction, whose
// locks have the given TTL.
func lockMany(t *testing.T, client *txnkv.Client, ttl time.Duration) (c transaction.CommitterProbe, keys [][]byte) {
	t.Helper()
	old := map[string]string{}
	for i := range manyKeys {
		keys = append(keys, fmt.Appendf(nil, "k%04d", i))
		old[string(keys[i])] = "1"
	}
	write(t, client, old)
	txn := begin(t, client)
	for _, key := range keys {
		require.NoError(t, txn.Set(key, []byte("2")))
	}
	c, err := transaction.TxnProbe{KVTxn: txn}.NewCommitter(1)
	require.NoError(t, err)
	c.SetLockTTL(uint64(ttl.Milliseconds()))
	require.NoError(t, c.PrewriteAllMutations(context.Background()))
	c.CloseTTLManager()
	return c, keys
}

// With the locks of a dead client, a scan needs a few additional requests for each region, not one for each
// lock.
func TestAScanOverManyLocksOfADeadClient(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	_, err := client.SplitRegions(ctx, [][]byte{[]byte("k0500")}, false, nil)
	require.NoError(t, err)
	dead, _ := lockMany(t, client, time.Millisecond)
	require.Eventually(t, func() bool { // the client's clock has a resolution of two seconds
		return client.GetOracle().IsExpired(dead.GetStartTS(), 1, &oracle.Option{TxnScope: oracle.GlobalTxnScope})
	}, patience, 10*time.Millisecond)
	require.Less(t, requestsOf(client, func() {
		few := begin(t, client)
		few.GetSnapshot().SetScanBatchSize(5)
		it, err := few.Iter([]byte("k0500"), nil)
		require.NoError(t, err)
		require.Equal(t, "1", string(it.Value()))
		it, err = begin(t, client).Iter(nil, nil)
		require.NoError(t, err)
		require.Len(t, drain(t, it), manyKeys)
	}), int64(20))
}

// Readers do not wait for a transaction with many locks that is still running, and it commits after them.
func TestReadsOverManyLocksOfARunningTransaction(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	running, keys := lockMany(t, client, 10*patience)
	require.Less(t, requestsOf(client, func() {
		found, err := begin(t, client).BatchGet(ctx, keys)
		require.NoError(t, err)
		require.Len(t, found, manyKeys)
	}), int64(10))
	const page = 50
	require.Less(t, requestsOf(client, func() { // one for each key of the first page, and one for each later page
		reader := begin(t, client)
		reader.GetSnapshot().SetScanBatchSize(page)
		it, err := reader.Iter(nil, nil)
		require.NoError(t, err)
		require.Len(t, drain(t, it), manyKeys)
	}), int64(page+manyKeys/page+10))

	ts, err := client.GetTimestamp(ctx)
	require.NoError(t, err)
	running.SetCommitTS(ts)
	require.NoError(t, running.CommitMutations(ctx))
	require.Equal(t, map[string]string{"k0000": "2", "k0999": "2"}, read(t, client, "k0000", "k0999"))
}
