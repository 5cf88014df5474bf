//go:build e2e

package gateway

import (
	"encoding/base64"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// tikv is a client-go client of either kind.
type tikv struct {
	put func(key, value string) error
	get func(key string) (string, error)
}

// clientGo is held by each test that opens a client of client-go, which has one global configuration.
var clientGo sync.Mutex

func openTiKV(t *testing.T, pd, keyspace string, raw bool, files rpc.Files) (tikv, error) {
	ctx := t.Context()
	if raw {
		c, err := rawclient.OpenIn(ctx, keyspace, pd, files, false)
		if err != nil {
			return tikv{}, err
		}
		t.Cleanup(func() { _ = c.Close() })
		return tikv{
			func(key, value string) error { return c.Put(ctx, []byte(key), []byte(value)) },
			func(key string) (string, error) {
				value, err := c.Get(ctx, []byte(key))
				return string(value), err
			},
		}, nil
	}
	c, err := rawclient.OpenTxnIn(ctx, keyspace, pd, files, false)
	if err != nil {
		return tikv{}, err
	}
	t.Cleanup(func() { _ = c.Close() })
	return tikv{func(key, value string) error {
		txn, err := c.Begin()
		if err != nil {
			return err
		}
		require.NoError(t, txn.Set([]byte(key), []byte(value)))
		return txn.Commit(ctx)
	}, func(key string) (string, error) {
		txn, err := c.Begin()
		if err != nil {
			return "", err
		}
		found, err := txn.Get(ctx, []byte(key))
		return string(found.Value), err
	}}, nil
}

// TestEachKindOfData runs the same requests on each kind of keys.
func TestEachKindOfData(t *testing.T) {
	t.Parallel()
	each := func(t *testing.T, c *process.Cluster, a api, keyspace string, raw bool) {
		t.Run(strings.ReplaceAll(a.prefix[1:], "/", "-"), func(t *testing.T) {
			a.t = t
			clientGo.Lock()
			defer clientGo.Unlock()
			client, err := openTiKV(t, c.PD(), keyspace, raw, rpc.Files{})
			require.NoError(t, err)
			sameKeys(a, client)
			conditions(a)
			pages(a)
			longPolls(a)
			if raw {
				rawKeys(a)
			}
		})
	}
	t.Run("transactions", func(t *testing.T) {
		c := small(t, "")
		a := start(t, c).api(t)
		require.JSONEq(t, `{"count":0}`, a.get("/count").body)
		require.Contains(t, c.Run("ctl", "data"), "holds nothing", "a read decides nothing")
		a.put("first", "1")
		require.Contains(t, c.Run("ctl", "data"), "transactional")
		c.Split("p/03", "p/07")
		each(t, c, a, "", false)
		a.is(a.below("/v1/keyspaces/DEFAULT/txn").get("/keys/k"), 400, "unsupported")
	})
	t.Run("raw", func(t *testing.T) {
		c := small(t, "")
		a := start(t, c).api(t)
		a.is(a.get("/keys/hello"), 404, "not_found")
		c.Run("ctl", "kv", "put", "hello", "world", "--txn=false")
		require.Equal(t, "world", a.get("/keys/hello").body, "the gateway notices the kind of data at once")
		c.Split("p/03", "p/07")
		each(t, c, a, "", true)
		a.is(a.do("PUT", "/keys/k?ttl=5s", "v"), 400, "unsupported")
		require.Equal(t, "-3\n", c.Run("ctl", "kv", "add", "n", "--", "-3"))
		c.Run("ctl", "kv", "cas", "n", "--", "-3", "4")
		require.Equal(t, "4", a.get("/keys/n").body)
	})
	t.Run("ttl", func(t *testing.T) {
		c := small(t, "storage.enable-ttl = true")
		expiry(start(t, c).api(t))
		require.Contains(t, c.Run("ctl", "data"), "raw")
	})
	t.Run("keyspaces", func(t *testing.T) {
		c := small(t, `storage.api-version = 2
			raftstore.pd-heartbeat-tick-interval = "1s"
			raftstore.split-region-check-tick-interval = "1s"`)
		a := start(t, c).api(t)
		c.Run("ctl", "keyspace", "create", "shop")
		all := a.watch("")
		txn, raw := a.below("/v1/keyspaces/shop/txn"), a.below("/v1/keyspaces/shop/raw")
		txn.put("secret", "1")
		a.put("open", "1")
		require.Equal(t, []string{"open=1"}, pairs(all.until(hasChanges).Changes), "no change of a keyspace")
		all.close()
		a.awaitWatchers(0)
		for _, query := range []string{"", "reverse"} {
			rows, _ := a.scan(query)
			require.Equal(t, []string{"open=1"}, rows)
		}
		a.is(a.get("/keys/x%00%00%01secret"), 400, "invalid")
		a.is(a.below("/v1/keyspaces/none/txn").get("/keys/k"), 400, "invalid")
		each(t, c, txn, "shop", false)
		each(t, c, raw, "shop", true)
		expiry(raw)
		a.is(a.below("/v1/keyspaces/DEFAULT/txn").get("/keys/secret"), 404, "not_found")
		c.Run("ctl", "keyspace", "limit", "DEFAULT", "--write-bandwidth", "1KiB")
		require.Eventually(t, func() bool {
			return a.below("/v1/keyspaces/DEFAULT/raw").do("PUT", "/keys/k?timeout=300ms", strings.Repeat("v", 64<<10)).Code == "busy"
		}, testTimeout, often)
		require.Eventually(t, func() bool {
			return txn.get("/keys/secret?stale").header.Get("Shoal-Consistency") == "stale"
		}, testTimeout, often)
		fullKeyspace(c, txn)
		s := txn.watch("prefix=quiet")
		c.Run("ctl", "keyspace", "disable", "shop")
		require.Equal(t, "denied", s.until(hasError).Code, "also if the store learns of it before the gateway")
		require.Eventually(t, func() bool {
			a.below("/v1/keyspaces/none/txn").get("/count") // makes the gateway read the keyspaces again
			return txn.get("/keys/secret").Code == "denied"
		}, testTimeout, often)
	})
}

// fullKeyspace deletes with an idempotency key in a full keyspace.
func fullKeyspace(c *process.Cluster, a api) {
	version := a.put("large", strings.Repeat("v", 4<<20))
	c.Run("ctl", "keyspace", "limit", "shop", "--space", "1MiB")
	require.Eventually(a.t, func() bool { return a.do("PUT", "/keys/more", "v").Code == "full" }, testTimeout, 5*often)
	a.is(a.do("PUT", "/keys/more", "v", "Idempotency-Key", "full put"), 507, "full")
	for range 2 { // without its receipt, the repetition would fail the check
		a.is(a.do("DELETE", "/keys/large", "", "If-Match", version, "Idempotency-Key", "full delete"), 204)
	}
	a.is(a.get("/keys/large"), 404, "not_found")
}

// sameKeys checks that client-go and HTTP read each other's writes.
func sameKeys(a api, client tikv) {
	t, all := a.t, make([]byte, 256)
	for i := range all {
		all[i] = byte(i)
	}
	for _, key := range []string{string(all), "a//b", "..", "%2F", "a+b c", "a/../b/", strings.Repeat("k", 8<<10-16)} {
		a.put(url.PathEscape(key), string(all))
		got, err := client.get(key)
		require.NoError(t, err)
		require.Equal(t, string(all), got)
		require.NoError(t, client.put(key, key))
		encoded := base64.StdEncoding.EncodeToString([]byte(key))
		require.Equal(t, key, a.is(a.get("/keys?encoding=base64&key="+url.QueryEscape(encoded)), 200).body)
		rows := a.is(a.get("/scan?limit=1&encoding=base64&prefix="+url.QueryEscape(encoded)), 200).Rows
		require.Equal(t, []string{encoded + "=" + encoded}, pairs(rows))
	}
	got := a.is(a.get("/keys/a//b"), 200)
	require.Equal(t, "a//b", got.body)
	require.Equal(t, "attachment", got.header.Get("Content-Disposition"))
	require.Equal(t, "linearizable", got.header.Get("Shoal-Consistency"))
	require.Equal(t, "base64", a.get("/scan?limit=1").Rows[0].Encoding)
}

func conditions(a api) {
	t := a.t
	a.is(a.do("PUT", "/keys/c", "0", "If-Match", "*"), 412, "check_failed")
	first := a.put("c", "1", "If-None-Match", "*")
	refused := a.is(a.do("PUT", "/keys/c", "2", "If-None-Match", "*"), 412, "check_failed")
	require.Equal(t, first, *refused.Failed[0].Version)
	require.Equal(t, `"`+first+`"`, a.is(a.do("HEAD", "/keys/c", ""), 200).header.Get("ETag"))
	a.is(a.get("/keys/c", "If-None-Match", `W/"`+first+`"`), 304)
	second := a.put("c", "2", "If-Match", `W/"`+first+`"`)
	require.Equal(t, second, *a.get("/scan?prefix=c&versions&keys_only").Rows[0].Version)
	a.is(a.do("DELETE", "/keys/c", "", "If-Match", first), 412, "check_failed")
	a.is(a.do("DELETE", "/keys/c", "", "If-Match", ""), 400, "invalid")
	a.is(a.do("DELETE", "/keys/c", "", "If-Match", second), 204)
	a.is(a.get("/keys/c"), 404, "not_found")
	a.is(a.do("DELETE", "/keys/c", ""), 204)

	a.put("c", "0")
	together(4, func(int) {
		for done := 0; done < 5; {
			got := a.get("/keys/c")
			n, _ := strconv.Atoi(got.body)
			if res := a.do("PUT", "/keys/c", strconv.Itoa(n+1), "If-Match", got.header.Get("ETag")); res.status == 204 {
				done++
			} else if !assert.Equal(t, 412, res.status, res.body) {
				return
			}
		}
	})
	require.Equal(t, "20", a.get("/keys/c").body)
}

func pages(a api) {
	t := a.t
	a.is(a.do("POST", "/batch", ops(12, `{"op":"put","key":"p/%02[1]d","value":"%[1]d"}`)), 200)
	var all []string
	for i := range 12 {
		all = append(all, fmt.Sprintf("p/%02d=%d", i, i))
	}
	for query, want := range map[string][]string{
		"prefix=p/": all, "prefix=p/&start=a&end=z": all, "prefix=p/0&start=p/03": all[3:10], "start=p/02&end=p/07": all[2:7],
		"prefix=p/&end=a": nil, "prefix=p/1&start=p/2": nil,
	} {
		require.Equal(t, len(want), a.is(a.get("/count?"+query), 200).Count, query)
		for _, limit := range []string{"1", "4", "100"} {
			got, _ := a.scan(query + "&limit=" + limit)
			require.Equal(t, want, got, query)
			got, _ = a.scan(query + "&reverse&limit=" + limit)
			slices.Reverse(got)
			require.Equal(t, want, got, query)
		}
	}
	forward, _ := a.scan("keys_only")
	backward, _ := a.scan("keys_only&reverse&limit=7")
	slices.Reverse(backward)
	require.Equal(t, forward, backward)
	got := a.is(a.do("POST", "/batch", `{"ops":[{"op":"get","key":"p/11"},{"op":"get","key":"no"},{"op":"get","key":"p/00"}]}`), 200)
	require.Equal(t, []string{"p/11=11", "no", "p/00=0"}, pairs(got.Results))
	a.is(a.do("POST", "/batch", ops(11, `{"op":"delete","key":"p/%02d"}`)), 200)
	require.Equal(t, 1, a.get("/count?prefix=p/").Count)
}

func longPolls(a api) {
	a.is(a.get("/keys/poll?wait=50ms"), 404, "not_found")
	answers := make(chan answer)
	await := func(change func(), headers ...string) answer {
		watchers := int(a.metric("shoal_http_watchers"))
		go func() { answers <- a.get("/keys/poll?wait=1m", headers...) }()
		a.awaitWatchers(watchers + 1)
		change()
		return <-answers
	}
	created := a.is(await(func() { a.put("poll", "1") }), 200)
	a.is(a.get("/keys/poll?wait=50ms", "If-None-Match", created.header.Get("ETag")), 304)
	changed := await(func() { a.put("poll", "2") }, "If-None-Match", created.header.Get("ETag"))
	require.Equal(a.t, "2", changed.body)
	a.is(await(func() { a.do("DELETE", "/keys/poll", "") }, "If-None-Match", changed.header.Get("ETag")), 404, "not_found")
}

// rawKeys checks what differs from transactions.
func rawKeys(a api) {
	t := a.t
	a.is(a.do("POST", "/atomic", ops(1, `{"op":"get","key":"%d"}`)), 400, "unsupported")
	a.is(a.do("PUT", "/keys/k", "v", "Idempotency-Key", "1"), 400, "unsupported")
	a.is(a.get("/watch?from=5"), 400, "unsupported")
	a.is(a.get("/keys/k?at=5"), 400, "unsupported")
	a.put("w/1", "")
	require.Empty(t, a.is(a.get("/keys/w/1"), 200).body)
	s := a.watch("prefix=w/")
	reset := s.until(func(e answer) bool { return e.Reset })
	require.Equal(t, []string{"w/1="}, pairs(reset.Changes))
	require.Nil(t, reset.Timestamp)
	s.until(func(e answer) bool { return e.Timestamp != nil })
	version := a.put("w/2", "b")
	changes := s.until(hasChanges).Changes
	require.Equal(t, []string{"w/2=b"}, pairs(changes))
	require.Equal(t, version, *changes[0].Version)
	a.do("DELETE", "/keys/w/1", "")
	require.Equal(t, []string{"w/1"}, pairs(s.until(hasChanges).Changes))
	s.close()
	a.awaitWatchers(0)
}

func expiry(a api) {
	a.is(a.do("PUT", "/keys/e?ttl=1500ms", "v"), 400, "invalid")
	a.is(a.do("PUT", "/keys/e?ttl=1h", "v", "If-None-Match", "*"), 204)
	ttl, err := strconv.Atoi(a.get("/keys/e").header.Get("Shoal-TTL"))
	require.NoError(a.t, err)
	require.InDelta(a.t, 3600, ttl, testTimeout.Seconds())
	version := a.put("e?ttl=1s", "w")
	a.is(a.get("/keys/e?wait=1m", "If-None-Match", version), 404, "not_found")
}
