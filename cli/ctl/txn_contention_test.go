//go:build e2e

package ctl

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/shoaltest"
)

func TestTxnContention(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, pd)
	require.Contains(t, ctl(t, "txn", "contention"), "No store has reported")
	ctl(t, "keyspace", "create", "shop")
	db, err := shoal.Open(t.Context(), []string{pd}, shoal.Options{Keyspace: "shop"})
	require.NoError(t, err)
	defer db.Close()
	key, attempts := []byte("stock/apples"), 0
	require.NoError(t, db.Update(t.Context(), func(tx *shoal.Tx) error {
		_, _ = tx.Get(key) // it is absent at first
		attempts++
		if attempts == 1 {
			ctl(t, "kv", "put", string(key), "8", "--keyspace", "shop", "--txn")
		}
		return tx.Put(key, []byte("7"))
	}))
	require.Eventually(t, func() bool { return strings.Contains(ctl(t, "txn", "contention"), string(key)) },
		time.Minute, 20*time.Millisecond)
	require.Regexp(t, `shop +│ stock/apples │ +\d+ │ +1 │`, ctl(t, "txn", "contention", "--keyspace", "shop"))
	require.Contains(t, ctl(t, "txn", "contention", "--keyspace", "DEFAULT", "-o", "json"), `"contended": []`)
}
