//go:build e2e

// Package txn tests transactions with the unmodified TiKV client and whole clusters: most tests use a cluster
// in their own process, and those of processes_test.go a cluster of real processes.
package txn

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/shoaltest"
)

// patience limits each test.
const patience = time.Minute

func connect(t *testing.T, c interface{ PD() string }) (*txnkv.Client, context.Context) {
	t.Helper()
	// The client uses a global logger.
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})
	client, err := txnkv.NewClient([]string{c.PD()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	return client, ctx
}

func begin(t *testing.T, c *txnkv.Client) *txnkv.KVTxn {
	t.Helper()
	txn, err := c.Begin()
	require.NoError(t, err)
	return txn
}

// write commits pairs in one transaction.
func write(t *testing.T, client *txnkv.Client, pairs map[string]string) {
	t.Helper()
	txn := begin(t, client)
	for key, value := range pairs {
		require.NoError(t, txn.Set([]byte(key), []byte(value)))
	}
	require.NoError(t, txn.Commit(context.Background()))
}

// read returns the present values of those keys that exist.
func read(t *testing.T, client *txnkv.Client, keys ...string) map[string]string {
	t.Helper()
	list := make([][]byte, len(keys))
	for i, key := range keys {
		list[i] = []byte(key)
	}
	found, err := begin(t, client).BatchGet(context.Background(), list)
	require.NoError(t, err)
	values := make(map[string]string, len(found))
	for key, entry := range found {
		values[key] = string(entry.Value)
	}
	return values
}

func TestAPlainTransaction(t *testing.T) {
	client, _ := connect(t, shoaltest.Start(t))
	write(t, client, map[string]string{"a": "1", "b": "2"})
	require.Equal(t, map[string]string{"a": "1", "b": "2"}, read(t, client, "a", "b", "c"))
}
