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
	require.NoError(t, db.Update(shoal.WithTag(t.Context(), "report"), func(tx *shoal.Tx) error {
		for range tx.Scan(shoal.Prefix("order/")) { // the commit reports an error
		}
		if tx.Attempt() == 1 {
			require.NoError(t, db.Put(shoal.WithTag(t.Context(), "checkout"), []byte("order/1"), nil))
		}
		return tx.Put([]byte("total"), nil)
	}))
	require.Eventually(t, func() bool { return strings.Contains(ctl(t, "txn", "contention"), "order/1") },
		time.Minute, 20*time.Millisecond)
	out := ctl(t, "txn", "contention", "--keyspace", "shop")
	require.Regexp(t, `shop +│ stock/apples [ │]+\d+ │ +1 │`, out)
	require.Regexp(t, `shop +│ order/1 +│ from order/ +│ report +│ checkout +│ +\d+ │ +1 │.*\n[ │]+to order0 `, out)
	require.Contains(t, ctl(t, "txn", "contention", "--keyspace", "DEFAULT", "-o", "json"), `"contended": []`)
}
