//go:build e2e

package access

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/watch"
)

// watch opens a watcher with the certificate "shop".
func (c *cluster) watch(ctx context.Context, o watch.Options) (*watch.Watcher, error) {
	o.TLS.CA, o.TLS.Cert, o.TLS.Key = c.shop.CA, c.shop.Cert, c.shop.Key
	return watch.Open(ctx, strings.Split(c.PD(), ","), o)
}

// awaitChange returns when the watcher has returned a value of a key.
func awaitChange(ctx context.Context, t *testing.T, w *watch.Watcher, key, value string) {
	t.Helper()
	for {
		b, err := w.Next(ctx)
		require.NoError(t, err)
		for _, c := range b.Changes {
			if string(c.Key) == key && string(c.Value) == value {
				return
			}
		}
	}
}

// refusal returns the error with which a watcher ends.
func refusal(ctx context.Context, t *testing.T, w *watch.Watcher) string {
	t.Helper()
	for {
		if _, err := w.Next(ctx); err != nil {
			var refused *watch.RefusedError
			require.ErrorAs(t, err, &refused)
			return refused.Reason
		}
	}
}

// The right to read a keyspace is enough to watch it, and that to write it for a bulk load of raw keys. A
// watcher ends when its grant is revoked.
func TestGrantsForChangesAndBulkLoads(t *testing.T) {
	c := start(t, process.Setup{Schedulers: 1, Stores: 2, StoreFlags: quickHeartbeats(t)})
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	for _, command := range []string{
		"keyspace create shop", "keyspace create bank", "access grant root admin", "access grant shop read --keyspace shop",
		"access audit",
	} {
		c.Run(append([]string{"ctl"}, strings.Fields(command)...)...)
	}
	audited, err := c.watch(ctx, watch.Options{Keyspace: "shop", Txn: true})
	require.NoError(t, err)
	require.NoError(t, audited.Close(), "it got a barrier, and removes it")
	c.Run("ctl", "access", "enforce")
	const denied = "permission denied: certificate 'shop' may not "
	put := func() string {
		out, _ := c.asShop("kv", "put", "a", "v", "--keyspace", "shop", "--txn=false")
		return out
	}
	require.Eventually(t, func() bool { return strings.Contains(put(), denied+"write keyspace 'shop'") }, testTimeout,
		100*time.Millisecond, "stores enforce the grants after their next heartbeats")

	raw, err := c.watch(ctx, watch.Options{Keyspace: "shop"})
	require.NoError(t, err)
	defer func() { require.NoError(t, raw.Close()) }()
	txn, err := c.watch(ctx, watch.Options{Keyspace: "shop", Txn: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, txn.Close()) }()
	c.Run("ctl", "kv", "put", "a", "raw", "--keyspace", "shop", "--txn=false")
	awaitChange(ctx, t, raw, "a", "raw")
	c.Run("ctl", "kv", "put", "a", "transaction", "--keyspace", "shop", "--txn")
	awaitChange(ctx, t, txn, "a", "transaction")

	const barrier = "UpdateServiceGCSafePoint"
	require.NotContains(t, c.Run("ctl", "access", "list", "-o", "json"), barrier, "these watchers lack no grant")
	_, err = c.watch(ctx, watch.Options{Keyspace: "shop", Txn: true, ID: "held", Hold: time.Hour})
	require.ErrorContains(t, err, denied)
	require.Contains(t, c.Run("ctl", "access", "list", "-o", "json"), barrier)

	_, err = c.watch(ctx, watch.Options{Keyspace: "bank"})
	require.ErrorContains(t, err, denied+"open keyspace 'bank'")
	everything, err := c.watch(ctx, watch.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, everything.Close()) }()
	require.Contains(t, refusal(ctx, t, everything), denied+"read ")
	past, err := c.watch(ctx, watch.Options{From: oracle.GoTimeToTS(time.Now())})
	require.NoError(t, err)
	defer func() { require.NoError(t, past.Close()) }()
	require.NotContains(t, refusal(ctx, t, past), "only for transactions")

	rows := filepath.Join(t.TempDir(), "rows.csv")
	require.NoError(t, os.WriteFile(rows, []byte("key,value\nb,loaded\n"), 0o600))
	load := []string{"kv", "import", rows, "--ingest", "--keyspace", "shop", "--txn=false"}
	out, err := c.asShop(load...)
	require.Error(t, err, out)
	require.Contains(t, out, denied+"write keyspace 'shop'")
	c.Run("ctl", "access", "grant", "shop", "write", "--keyspace", "shop")
	require.Eventually(t, func() bool { return strings.Contains(put(), "OK") }, testTimeout, 100*time.Millisecond)
	require.EventuallyWithT(t, func(t *assert.CollectT) { // a load needs the grant on every store of the region
		out, err := c.asShop(load...)
		assert.NoError(t, err, out)
	}, testTimeout, 100*time.Millisecond)
	awaitChange(ctx, t, raw, "b", "loaded")
	out, err = c.asShop(append(load, "--txn")...)
	require.Error(t, err, out)
	require.Contains(t, out, "needs the right admin", "it holds back gc")

	c.Run("ctl", "access", "revoke", "shop")
	require.Contains(t, refusal(ctx, t, raw), denied+"read this keyspace")
	require.Contains(t, refusal(ctx, t, txn), denied+"read this keyspace")
}
