package shoal_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/connect"
)

// Package shoal and the gateway give the same answers about unusual keys.
func TestTheInterfacesAgree(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1), shoaltest.HTTP(), func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Storage.MaxKeySize = 16 * config.KiB
	})
	db, ctx := open(t, c), t.Context()
	require.NoError(t, db.Put(ctx, []byte("first"), []byte("1")))
	status := func(method, key string, header ...string) int {
		req, err := http.NewRequestWithContext(ctx, method, c.HTTP()+"/v1/keys/"+key, strings.NewReader("new"))
		require.NoError(t, err)
		if len(header) > 0 {
			req.Header.Set(header[0], header[1])
		}
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		return resp.StatusCode
	}

	t.Run("a delayed range deletion keeps later writes", func(t *testing.T) { testADelayedRangeDeletion(t, db, c.HTTP()) })

	t.Run("an empty value exists", func(t *testing.T) {
		require.NoError(t, db.Put(ctx, []byte("empty"), nil))
		require.Equal(t, http.StatusOK, status("GET", "empty"))
		require.Equal(t, http.StatusPreconditionFailed, status("PUT", "empty", "If-None-Match", "*"))
	})

	t.Run("the stores limit a key", func(t *testing.T) {
		long := bytes.Repeat([]byte("k"), 10_000)
		require.NoError(t, db.Put(ctx, long, []byte("1")))
		require.Equal(t, http.StatusOK, status("GET", string(long)))
		require.NoError(t, db.Delete(ctx, long))
		require.ErrorIs(t, db.Put(ctx, long, []byte("1"), shoal.WithTTL(time.Minute)), shoal.ErrTooLarge)
		require.ErrorIs(t, db.Put(ctx, bytes.Repeat(long, 2), []byte("1")), shoal.ErrTooLarge)
		require.Equal(t, http.StatusRequestEntityTooLarge, status("PUT", strings.Repeat("k", 20_000)))
	})
}

// The cluster gets its first keyspace while the watch runs.
func TestAWatchOmitsKeyspaces(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	db := open(t, c)
	require.NoError(t, db.Put(ctx, []byte("first"), []byte("1")))
	begun := false
	for batch, err := range db.Watch(ctx, shoal.Range{}, 0) {
		require.NoError(t, err)
		if len(batch.Changes) > 0 {
			require.Equal(t, "end", string(batch.Changes[0].Key))
			break
		}
		if !begun {
			begun = true
			shop := createKeyspace(ctx, t, c, "shop")
			require.NoError(t, shop.Put(ctx, []byte("card"), []byte("1234")))
			require.NoError(t, db.Put(ctx, []byte("end"), []byte("1")))
		}
	}
}

// createKeyspace turns on keyspaces in a cluster with transactions, and opens a new one.
func createKeyspace(ctx context.Context, t *testing.T, c *shoaltest.Cluster, name string) *shoal.DB {
	api := connect.To(t, c.PD()).API()
	_, err := api.ReserveKeyspaces(ctx)
	require.NoError(t, err)
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		_, err := api.CreateKeyspace(ctx, name)
		assert.NoError(t, err)
	}, time.Minute, 20*time.Millisecond)
	db, err := shoal.Open(ctx, []string{c.PD()}, shoal.Options{Keyspace: name})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func testADelayedRangeDeletion(t *testing.T, db *shoal.DB, gateway string) {
	put := func(key string) { require.NoError(t, db.Put(t.Context(), []byte(key), []byte("v"))) }
	deleteUntil := func(ts shoal.Timestamp) string {
		url := fmt.Sprint(gateway, "/v1/delete_range?until=", ts)
		resp, err := http.Post(url, "application/json", strings.NewReader(`{"prefix":"cart/"}`))
		require.NoError(t, err)
		defer resp.Body.Close()
		answer, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return string(answer)
	}
	put("cart/a")
	put("cart/b")
	until := now(t, db)
	put("cart/c")
	require.JSONEq(t, `{"deleted":2,"cursor":null}`, deleteUntil(until))
	put("cart/a")
	require.JSONEq(t, `{"deleted":0,"cursor":null}`, deleteUntil(until))
	require.Contains(t, deleteUntil(2*until), "in the future")
	require.Contains(t, deleteUntil(0), `"code":"invalid"`)
	require.NoError(t, db.View(t.Context(), func(tx *shoal.Tx) error {
		require.Equal(t, []string{"cart/a=v", "cart/c=v"}, rowsOf(t, tx, shoal.Prefix("cart/")))
		return nil
	}))
}
