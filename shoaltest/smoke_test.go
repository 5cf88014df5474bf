package shoaltest_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/watch"
)

// All parts work together: a transaction commits in two regions, a watcher sees it, and it is still there
// after a restart of all stores.
func TestATransactionThroughAllParts(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.OnDisk())
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	client, err := txnkv.NewClient([]string{c.PD()})
	require.NoError(t, err)
	defer client.Close()
	commit := func(pairs map[string]string) {
		txn, err := client.Begin()
		require.NoError(t, err)
		for key, value := range pairs {
			require.NoError(t, txn.Set([]byte(key), []byte(value)))
		}
		require.NoError(t, txn.Commit(ctx))
	}

	commit(map[string]string{"alice": "100"})
	added, err := client.SplitRegions(ctx, [][]byte{[]byte("bob")}, false, nil)
	require.NoError(t, err)
	require.Len(t, added, 1)

	before, err := client.GetTimestamp(ctx)
	require.NoError(t, err)
	w, err := watch.Open(ctx, []string{c.PD()}, watch.Options{From: before})
	require.NoError(t, err)
	defer w.Close()
	want, seen := map[string]string{"alice": "90", "bob": "10"}, map[string]string{}
	commit(want)
	for len(seen) < len(want) {
		batch, err := w.Next(ctx)
		require.NoError(t, err)
		for _, change := range batch.Changes {
			seen[string(change.Key)] = string(change.Value)
		}
	}
	require.Equal(t, want, seen)

	for i := range 3 {
		c.StopStore(i)
	}
	for i := range 3 {
		c.StartStore(i)
	}
	txn, err := client.Begin()
	require.NoError(t, err)
	for key, value := range want {
		got, err := txn.Get(ctx, []byte(key))
		require.NoError(t, err)
		require.Equal(t, value, string(got.Value))
	}
}
