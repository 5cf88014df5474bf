//go:build e2e

package ctl

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/shoaltest"
)

// TestTransactionalData runs the commands against a cluster that holds transactions.
func TestTransactionalData(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, pd)
	t.Run("FirstWrite", firstWriteOfTransactions)
	client, err := txnkv.NewClient([]string{pd})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	c := txnCluster{client}
	t.Run("KV", c.kv)
	t.Run("Scan", c.scan)
	t.Run("RoundTrip", c.roundTrip)
	t.Run("Boundaries", c.boundaries)
	t.Run("MVCC", c.mvcc)
	t.Run("Locked", c.locked)
	t.Run("GC", c.gc)
	t.Run("RepeatsAndKeeps", c.repeatsAndKeeps)
}
