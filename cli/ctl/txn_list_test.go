//go:build e2e

package ctl

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	tikvkv "github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/shoaltest"
)

// A transaction that holds two locks is listed, and so is one that waits for it, until both have ended.
func TestTxnList(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, pd)
	list := func(flags ...string) (all []openTxnJSON) {
		require.NoError(t, json.Unmarshal([]byte(ctl(t, append([]string{"txn", "list", "-o", "json"}, flags...)...)), &all))
		return all
	}
	require.Empty(t, list(), "a cluster without data")
	require.Equal(t, "no transaction is open\n", ctl(t, "txn", "list"))
	client, err := txnkv.NewClient([]string{pd})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	begin := func() *txnkv.KVTxn {
		txn, err := client.Begin()
		require.NoError(t, err)
		txn.SetPessimistic(true)
		return txn
	}
	lock := func(txn *txnkv.KVTxn, keys ...string) error {
		all := make([][]byte, len(keys))
		for i, key := range keys {
			all[i] = []byte(key)
		}
		return txn.LockKeys(t.Context(), tikvkv.NewLockCtx(txn.StartTS(), tikvkv.LockAlwaysWait, time.Now()), all...)
	}
	owner, other := begin(), begin()
	require.NoError(t, lock(owner, "alice", "bob"))
	waited := make(chan error, 1)
	go func() { waited <- lock(other, "bob") }()
	var got []openTxnJSON
	require.Eventually(t, func() bool { got = list(); return len(got) == 2 }, time.Minute, 10*time.Millisecond, "the other waits")
	require.Equal(t, owner.StartTS(), got[0].StartTS)
	require.Equal(t, []string{"alice", "bob"}, got[0].Keys)
	require.False(t, got[0].Abandoned)
	require.Equal(t, other.StartTS(), got[1].StartTS)
	require.Equal(t, []lockWaiting{{owner.StartTS(), "bob"}}, got[1].WaitsFor)
	require.Empty(t, list("--older-than", "1h"))

	require.NoError(t, owner.Rollback())
	<-waited // with an error: it must lock at a new timestamp
	require.NoError(t, other.Rollback())
	require.Eventually(t, func() bool { return len(list()) == 0 }, time.Minute, 10*time.Millisecond)
}
