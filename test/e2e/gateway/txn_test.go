//go:build e2e

package gateway

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// pair is a cluster of transactions with two gateways.
type pair struct {
	*process.Cluster
	a, b api
}

// TestTransactions runs its parts on one cluster, each with its own keys.
func TestTransactions(t *testing.T) {
	t.Parallel()
	c := small(t, "")
	first, second := start(t, c, "--cors-origins", "https://shop.example"), start(t, c)
	first.api(t).put("first", "1")
	for _, part := range []struct {
		name string
		test func(*testing.T, pair)
	}{
		{"atomic", testAtomic},
		{"write-skew", testWriteSkew},
		{"idempotency", testIdempotency},
		{"hot-key", testHotKey},
		{"snapshots", testSnapshots},
		{"watch", testWatch},
		{"whole-timestamps", testWholeTimestamps},
		{"consumers", testConsumers},
		{"backlog", testBacklog},
		{"poll-race", testPollRace},
		{"limits", testLimits},
		{"header-limits", testHeaderLimits},
		{"web-pages", testWebPages},
		{"ctl", testCtl},
		{"counters", testCounters},
		{"ranges", testRanges},
		{"bulk-load", testBulkLoad},
		{"stop", testStop},
		{"undetermined", testUndetermined},
		{"gc", testGC},
	} {
		t.Run(part.name, func(t *testing.T) { part.test(t, pair{c, first.api(t), second.api(t)}) })
	}
}

func testAtomic(t *testing.T, p pair) {
	a := p.a
	version := a.put("a/1", "5")
	got := a.is(a.do("POST", "/atomic", `{"checks":[{"key":"a/1","version":"`+version+`"},{"key":"a/1","value":"5"},
		{"key":"a/2","exists":false},{"key":"a/2","version":null}],
		"ops":[{"op":"get","key":"a/1"},{"op":"add","key":"a/1","by":"-7"},{"op":"put","key":"a/2","value":"x"},
		{"op":"get","key":"a/2"},{"op":"delete","key":"a/2"},{"op":"get","key":"a/2"},{"op":"add","key":"a/3","by":"9223372036854775807"}]}`), 200)
	require.Equal(t, []string{"a/1=5", "a/1=-2", "a/2", "a/2=x", "a/2", "a/2", "a/3=9223372036854775807"}, pairs(got.Results))
	require.Equal(t, version, *got.Results[0].Version)
	require.Equal(t, `"`+*got.Timestamp+`"`, p.b.get("/keys/a/1").header.Get("ETag"))

	const write = `{"op":"put","key":"a/4","value":"x"}`
	refused := a.is(a.do("POST", "/atomic", `{"checks":[{"key":"a/1","exists":true},{"key":"a/1","value":"5"},
		{"key":"a/2","exists":true}],"ops":[`+write+`]}`), 412, "check_failed")
	require.Contains(t, refused.body,
		`"failed":[{"index":1,"version":"`+*got.Timestamp+`","value":"-2","encoding":"text"},{"index":2,"version":null}]`)
	a.is(a.do("POST", "/atomic", `{"ops":[`+write+`,{"op":"add","key":"a/3","by":"1"}]}`), 409, "overflow")
	a.is(a.do("POST", "/atomic", `{"ops":[`+write+`,{"op":"add","key":"a/4","by":"1"}]}`), 409, "not_integer")
	rows, _ := a.scan("prefix=a/")
	require.Equal(t, []string{"a/1=-2", "a/3=9223372036854775807"}, rows)

	a.is(a.do("POST", "/atomic", `{"checks":[{"key":"a/1","value":"-2"}],"ops":[`+write+`]}`), 200)
	require.Equal(t, `"`+*got.Timestamp+`"`, a.get("/keys/a/1").header.Get("ETag"), "a check changes no version")
	old := a.is(a.get("/keys/a/1?at="+version), 200)
	require.Equal(t, []string{"5", "stale"}, []string{old.body, old.header.Get("Shoal-Consistency")})
	a.is(a.get("/keys/a/1?at=9"+version), 400, "invalid")
}

// testWriteSkew sends two requests that each check the other's key. They go to different gateways, because
// one gateway lets them take turns.
func testWriteSkew(t *testing.T, p pair) {
	for round := range size.Pick(100, 2000) {
		var won atomic.Int32
		together(2, func(i int) {
			got := []api{p.a, p.b}[i].do("POST", "/atomic", fmt.Sprintf(`{"checks":[{"key":"skew/%d/%d","exists":false}],
				"ops":[{"op":"put","key":"skew/%[1]d/%[3]d","value":"1"}]}`, round, 1-i, i))
			if assert.Contains(t, []int{200, 412}, got.status, got.body); got.status == 200 {
				won.Add(1)
			}
		})
		require.EqualValues(t, 1, won.Load(), "winners of round %d", round)
	}
}

func testIdempotency(t *testing.T, p pair) {
	const add = `{"ops":[{"op":"add","key":"i/n","by":"1"},{"op":"put","key":"i/v","value":"x"}]}`
	all := p.a.watch("")
	answers := make([]string, 8)
	together(len(answers), func(i int) {
		answers[i] = []api{p.a, p.b}[i%2].do("POST", "/atomic", add, "Idempotency-Key", "one").body
	})
	require.Len(t, slices.Compact(answers), 1)
	require.Contains(t, answers[0], `"value":"1"`)
	require.Equal(t, []string{"i/n=1", "i/v=x"}, pairs(all.until(hasChanges).Changes), "no receipt")
	p.a.is(p.a.do("PUT", "/keys/i/n", "7", "Idempotency-Key", "one"), 422, "key_reused")
	p.a.is(p.a.do("POST", "/atomic", ops(1, `{"op":"get","key":"%d"}`), "Idempotency-Key", "get"), 400, "invalid")

	refused := p.a.is(p.a.do("PUT", "/keys/i/v", "y", "If-None-Match", "*", "Idempotency-Key", "two"), 412, "check_failed")
	p.a.is(p.a.do("DELETE", "/keys/i/v", ""), 204)
	require.Equal(t, refused.body, p.b.do("PUT", "/keys/i/v", "y", "If-None-Match", "*", "Idempotency-Key", "two").body)

	require.Equal(t, "2\n", p.Run("ctl", "kv", "count", "--prefix", `\xff\xffshoal/`))
	require.Zero(t, p.a.get("/count?start=zz").Count)
	require.Empty(t, p.a.is(p.a.get("/scan?start=zz&reverse"), 200).Rows)
	p.a.is(p.a.do("PUT", "/keys/%FF%FFshoal/k", "v"), 400, "invalid")

	p.a.put("zz", "below")
	p.a.put("%FF%FFz", "above")
	require.Equal(t, "2\n", p.Run("ctl", "kv", "count", "zz"))
	for command, want := range map[string]string{
		"scan zz": "below.*above", `scan \xff\xff\xff --reverse --limit 2`: "above.*below",
		"export - --format csv --start zz": "below.*above",
	} {
		out := p.Run(strings.Fields("ctl kv " + command)...)
		require.Regexp(t, "(?s)"+want, out)
		require.NotContains(t, out, "shoal/")
	}
	require.Contains(t, p.Run("ctl", "kv", "scan", "--prefix", `\xff\xffshoal/`), "2 keys")

	for code, value := range map[string]string{"not_integer": "x", "overflow": "9223372036854775807"} {
		p.a.put("i/n", value)
		p.a.is(p.a.do("POST", "/atomic", add, "Idempotency-Key", code), 409, code)
		p.a.put("i/n", "1")
		p.b.is(p.b.do("POST", "/atomic", add, "Idempotency-Key", code), 409, code)
	}
}

func testHotKey(t *testing.T, p pair) {
	retries := p.a.metric("shoal_http_retries_total")
	together(64, func(int) {
		for range 4 {
			assert.Equal(t, 200, p.a.do("POST", "/atomic?timeout=60s", `{"ops":[{"op":"add","key":"hot","by":"1"}]}`).status)
		}
	})
	require.Equal(t, "256", p.b.get("/keys/hot").body)
	require.Equal(t, retries, p.a.metric("shoal_http_retries_total"), "requests for one key take turns")
}

// testSnapshots scans while transactions set all keys to the same value, and the regions split.
func testSnapshots(t *testing.T, p pair) {
	const keys = 30
	write := func(n int) answer {
		return p.b.do("POST", "/batch", ops(keys, `{"op":"put","key":"s/%02d","value":"`+strconv.Itoa(n)+`"}`))
	}
	p.b.is(write(0), 200)
	var over atomic.Bool
	ended := make(chan struct{})
	defer func() { over.Store(true); <-ended }()
	go func() {
		defer close(ended)
		for n := 1; !over.Load(); n++ {
			assert.Equal(t, 200, write(n).status)
		}
	}()
	for round := range 10 {
		if round == 3 {
			p.Split("s/10", "s/20")
		}
		forward, last := p.a.scan("prefix=s/&limit=4&versions")
		require.Len(t, forward, keys)
		for _, r := range forward {
			require.Equal(t, forward[0][len("s/00"):], r[len("s/00"):])
		}
		backward, _ := p.b.scan("prefix=s/&limit=7&reverse&at=" + *last.Timestamp)
		slices.Reverse(backward)
		require.Equal(t, forward, backward)
	}
}

func testWatch(t *testing.T, p pair) {
	const sse = "text/event-stream"
	feeds := p.a.metric("shoal_http_feeds")
	all, one := p.a.watch("prefix=w/", "Accept", sse), p.a.watch("key=dy8x&encoding=base64")
	require.Equal(t, feeds+1, p.a.metric("shoal_http_feeds"))
	begin := all.next()
	require.Equal(t, all.id, *begin.Timestamp)
	require.Empty(t, begin.Changes)
	p.a.is(p.a.do("POST", "/batch", ops(2, `{"op":"put","key":"w/1%d","value":"a\n\"b"}`)), 200)
	require.Equal(t, []string{"w/10=a\n\"b", "w/11=a\n\"b"}, pairs(all.until(hasChanges).Changes))
	version := p.a.put("w/1", "c")
	changes := one.until(hasChanges).Changes
	require.Equal(t, []string{"dy8x=Yw=="}, pairs(changes))
	require.Equal(t, version, *changes[0].Version)

	// The other gateway has no feed yet, so this watcher catches up, and then continues on the shared feed.
	resumed := p.b.watch("prefix=w/&from="+*begin.Timestamp, "Accept", sse, "Last-Event-ID", all.id)
	require.Equal(t, []string{"w/1=c"}, pairs(resumed.until(hasChanges).Changes))
	p.a.do("DELETE", "/keys/w/10", "")
	require.Equal(t, []string{"w/10"}, pairs(resumed.until(hasChanges).Changes))

	empty := p.a.is(p.a.get("/watch?prefix=w/&wait=50ms&from="+resumed.id), 200)
	require.Empty(t, empty.Changes)
	require.GreaterOrEqual(t, *empty.Timestamp, resumed.id)
	require.Equal(t, []string{"w/11=a\n\"b"}, pairs(p.a.get("/watch?key=w/11&wait=1m&from="+*begin.Timestamp).Changes))
	p.a.is(p.a.get("/watch?from=9"+version), 400, "invalid")
	require.NotContains(t, p.Page("/pd/api/v1/gc/safepoint"), "watch-", "no watcher holds back gc")
}

// testWholeTimestamps commits transactions that are larger than an event, and resumes after each event.
func testWholeTimestamps(t *testing.T, p pair) {
	from := *p.a.get("/scan?prefix=big/").Timestamp
	for range 2 {
		p.a.is(p.a.do("POST", "/batch", ops(6, `{"op":"put","key":"big/%d","value":"`+strings.Repeat("v", 300<<10)+`"}`)), 200)
	}
	for _, a := range []api{p.a, p.b} {
		e := a.is(a.get("/watch?prefix=big/&wait=1m&from="+from), 200)
		require.Equal(t, 6, len(e.Changes), "changes in the event")
		from = *e.Timestamp
	}
}

// testPollRace writes a key while a long poll for it begins. Each key needs a new feed, which takes a while.
func testPollRace(t *testing.T, p pair) {
	for round := range 40 {
		key := fmt.Sprintf("race%d", round)
		answered := make(chan answer)
		go func() { answered <- p.b.get("/keys/" + key + "?wait=5m") }()
		for range round % 4 { // moves the write to another moment
			p.a.get("/keys/first")
		}
		p.a.put(key, "v")
		require.Eventually(t, func() bool {
			select {
			case got := <-answered:
				return got.status == 200
			default:
				return false
			}
		}, testTimeout/3, often/10, "the long poll has missed the write")
	}
}

func testLimits(t *testing.T, p pair) {
	a, text := p.a, func(n int) string { return strings.Repeat("l", n) }
	a.put(text(8<<10), "v")
	a.is(a.do("PUT", "/keys/"+text(8<<10+1), "v"), 413, "too_large")
	a.is(a.do("POST", "/batch", ops(1000, `{"op":"get","key":"%d"}`)), 200)
	a.is(a.do("POST", "/batch", ops(1001, `{"op":"get","key":"%d"}`)), 413, "too_large")
	const get = `{"ops":[{"op":"get","key":"k"}]}`
	a.is(a.do("POST", "/batch", get+strings.Repeat(" ", 32<<20-len(get))), 200)
	a.is(a.do("POST", "/batch", get+strings.Repeat(" ", 32<<20-len(get)+1), "Expect", "100-continue"), 413, "too_large")
	a.is(a.do("PUT", "/keys/l", text(8<<20)), 413, "too_large")
	a.is(a.do("POST", "/batch", ops(2, `{"op":"put","key":"l%d","value":"`+text(4<<20-1)+`"}`)), 413, "too_large")
	a.is(a.do("POST", "/batch", ops(2, `{"op":"put","key":"l%d","value":"`+text(4<<20-2)+`"}`)), 200)
	res, err := a.send(t.Context(), "PUT", "/keys/l2", io.MultiReader(strings.NewReader(text(100<<10)))) // of unknown length
	require.NoError(t, err)
	defer res.Body.Close()
	a.is(a.read(res), 204)
	require.Equal(t, 100<<10, len(a.get("/keys/l2").body))
	a.is(a.do("POST", "/batch", ops(2, `{"op":"get","key":"l%d"}`)), 200)
	a.is(a.do("POST", "/batch", ops(3, `{"op":"get","key":"l%d"}`)), 413, "too_large")
	require.Equal(t, 1, len(a.is(a.get("/scan?prefix=l&limit=10000"), 200).Rows), "a page ends after 4 MiB")
	a.is(a.get("/scan?prefix=none&timeout=60s"), 200)
	a.is(a.get("/keys/first?wait=5m"), 200)
	for _, path := range []string{
		"/scan?limit=10001", "/scan?limit=0", "/scan?timeout=61s", "/keys/first?wait=301s", "/scan?prefx=a", "/scan?end=a&end=b",
		"/scan?prefix=%FF", "/scan?cursor=", "/scan?reverse=yes", "/scan?max_stale=1s", "/keys/", "/key/a", "/scan/",
	} {
		a.is(a.get(path), 400, "invalid")
	}
	a.is(a.get("/atomic"), 405, "wrong_method")
	for _, path := range []string{"/scan?prefix=none", "/count?prefix=none"} {
		require.NotEmpty(t, a.is(a.do("HEAD", path, ""), 200).header.Get("Shoal-Timestamp"))
	}

	limited := start(t, p.Cluster, "--rate-limit", "2").api(t)
	require.Eventually(t, func() bool { return limited.get("/keys/first").header.Get("Retry-After") == "1" }, testTimeout, often)
	require.Eventually(t, func() bool {
		s := limited.watch("", "Accept", "text/event-stream")
		defer s.close()
		return s.next().Code == "busy" && s.next().status == 0
	}, testTimeout, often, "an EventSource gets status 200, so that it reconnects")
}

func testHeaderLimits(t *testing.T, p pair) {
	const limit, begin, end = 64 << 10, "GET /v1/keys/first HTTP/1.1\r\nHost: 127.0.0.1\r\nLong: ", "\r\n\r\n"
	request := func(size int) string { return begin + strings.Repeat("h", size-len(begin)-len(end)) + end }
	addr := strings.TrimPrefix(p.a.root, "http://")
	require.Equal(t, 200, statusOf(hanging(t, addr, request(limit)), testTimeout))
	// The last byte is held back, because the port accepts what it gets in the read that reaches the limit.
	require.Equal(t, 431, statusOf(hanging(t, addr, request(limit + 1)[:limit]), testTimeout))

	p.a.put("h", "v", "Idempotency-Key", strings.Repeat("h", 255))
	for _, size := range []int{0, 256} {
		p.a.is(p.a.do("PUT", "/keys/h", "v", "Idempotency-Key", strings.Repeat("h", size)), 400, "invalid")
	}
}

func testWebPages(t *testing.T, p pair) {
	const site = "https://shop.example"
	for _, headers := range [][]string{
		{"Origin", "https://other.example"},
		{"Origin", "null"},
		{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"},
		{"Host", "other.example", "Sec-Fetch-Site", "same-origin"},
		{"Host", "other.example", "User-Agent", "Mozilla/5.0"},
	} {
		for _, method := range []string{"GET", "PUT", "OPTIONS"} {
			got := p.a.is(p.a.do(method, "/keys/first", "x", headers...), 403, "denied")
			require.Empty(t, got.header.Get("Access-Control-Allow-Origin"))
		}
	}
	p.a.is(p.a.do("POST", "/batch", ops(1, `{"op":"delete","key":"%d"}`), "Content-Type", "text/plain"), 400, "invalid")
	p.b.is(p.b.get("/keys/first", "Origin", site), 403, "denied")
	got := p.a.is(p.a.get("/keys/first", "Origin", site, "Sec-Fetch-Site", "cross-site"), 200)
	require.Equal(t, []string{"1", site}, []string{got.body, got.header.Get("Access-Control-Allow-Origin")})
	require.Contains(t, got.header.Get("Access-Control-Expose-Headers"), "ETag")
	got = p.a.is(p.a.do("OPTIONS", "/keys/first", "", "Origin", site), 204)
	require.Contains(t, got.header.Get("Access-Control-Allow-Headers"), "If-Match")
}

func testCtl(t *testing.T, p pair) {
	run := func(input string, args ...string) (string, int) {
		cmd := p.Command(append([]string{"ctl", "kv"}, args...)...)
		cmd.Stdin = strings.NewReader(input)
		out, _ := cmd.CombinedOutput()
		return string(out), cmd.ProcessState.ExitCode()
	}
	require.Equal(t, "1\n", p.Run("ctl", "kv", "add", "ctl/n"))
	require.Equal(t, "OK\n", p.Run("ctl", "kv", "cas", "ctl/owner", "--absent", "ann"))
	out, status := run("", "cas", "ctl/owner", "bob", "eve")
	require.Equal(t, 1, status, out)
	require.Contains(t, out, `key "ctl/owner" has another value`)
	out, status = run("put ctl/x 1\nget\n", "atomic")
	require.Equal(t, 2, status, out)
	require.Contains(t, out, "line 2")
	out, _ = run("\ufeffif ctl/owner = ann\nif ctl/x absent\n\nput ctl/owner 'b o b'\nadd ctl/n 4\nget ctl/owner\n", "atomic", "-o", "json")
	require.JSONEq(t, `[{"key":"ctl/n","value":"5","encoding":"escaped"},{"key":"ctl/owner","value":"b o b","encoding":"escaped"}]`, out)
	require.Equal(t, "2\n", p.Run("ctl", "kv", "count", "--prefix", "ctl/"))
	require.Equal(t, "b o b", p.a.get("/keys/ctl/owner").body)
}

// testStop sends SIGTERM under load. Each increment is acknowledged, or has not reached the gateway.
func testStop(t *testing.T, p pair) {
	g := start(t, p.Cluster, "--drain", "1s")
	a := g.api(t)
	a.client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	s, polled := a.watch("prefix=none/"), make(chan answer)
	go func() { polled <- a.get("/watch?prefix=none/&wait=5m") }()
	a.awaitWatchers(2)
	var acknowledged atomic.Int64
	var draining atomic.Bool
	together(6, func(i int) {
		switch i {
		case 0:
			assert.Eventually(t, func() bool { return acknowledged.Load() > 20 }, testTimeout, often)
			g.Stop()
		case 1:
			assert.Equal(t, 200, (<-polled).status)
			draining.Store(a.below("").get("/health").status != 200)
		default:
			for a.do("POST", "/atomic", `{"ops":[{"op":"add","key":"stop","by":"1"}]}`).status == 200 {
				acknowledged.Add(1)
			}
		}
	})
	require.Equal(t, "unavailable", s.until(hasError).Code)
	require.True(t, draining.Load())
	require.Equal(t, strconv.FormatInt(acknowledged.Load(), 10), p.a.get("/keys/stop").body)
	require.Contains(t, g.Output(), "stopped")
}

// testUndetermined commits while the store hangs. The store gets the request later, and may apply it.
func testUndetermined(t *testing.T, p pair) {
	p.a.put("u", "before")
	p.Stores[0].Suspend()
	got := p.a.do("PUT", "/keys/u?timeout=1s", "after")
	p.Stores[0].Resume()
	p.a.is(got, 504, "undetermined")
	require.EqualValues(t, 1, p.a.metric("shoal_http_undetermined_total"))
}

func testGC(t *testing.T, p pair) {
	page := p.a.is(p.a.get("/scan?limit=1&keys_only"), 200)
	require.Eventually(t, func() bool {
		p.Run("ctl", "gc", "run", "--keep", "0s")
		p.a.below("/v1/keyspaces/none/txn").get("/count") // makes the gateway read the safe point again
		return p.a.get("/scan?keys_only&limit=1&cursor="+*page.Cursor).Code == "too_old"
	}, testTimeout, 10*often)
	p.a.is(p.a.get("/watch?from="+*page.Timestamp), 410, "too_old")
}
