//go:build e2e

package gateway

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
	"github.com/shoal-kv/shoal/watch"
)

func (a api) grant(ttl string) string {
	a.t.Helper()
	return a.is(a.do("POST", "/leases", `{"ttl":"`+ttl+`"}`), 200).ID
}

func (a api) renew(id string) answer { return a.do("POST", "/leases/"+id+"/renew", "") }

// lock may be called in any goroutine.
func (a api) lock(key, lease, wait string, headers ...string) answer {
	return a.do("PUT", "/keys/"+key+"?lease="+lease+"&wait="+wait, lease, append(headers, "If-None-Match", "*")...)
}

func (got answer) token() string { return strings.Trim(got.header.Get("ETag"), `"`) }

func (a api) awaitStatus(path string, status int) {
	a.t.Helper()
	require.Eventually(a.t, func() bool { return a.get(path).status == status }, testTimeout, 5*often, path)
}

// sideBySide runs subtests that mostly wait for a TTL. t.Parallel would run only as many as there are cores.
// At full size they take turns, because some of them measure.
func sideBySide(t *testing.T, tests map[string]func(*testing.T)) {
	var running sync.WaitGroup
	for name, test := range tests {
		running.Go(func() { t.Run(name, test) })
		if size.Full() {
			running.Wait()
		}
	}
	running.Wait()
}

func TestLeases(t *testing.T) {
	t.Parallel()
	c := small(t, "")
	c.Run("ctl", "kv", "put", "first", "v", "--ttl", "2s") // in an unused cluster, and without a gateway
	g := start(t, c)
	sideBySide(t, map[string]func(*testing.T){
		"routes":  func(t *testing.T) { testLeaseRoutes(t, c, g.api(t)) },
		"ttl":     func(t *testing.T) { testTxnTTL(t, c, g.api(t)) },
		"limits":  func(t *testing.T) { testLeaseLimits(g.api(t)) },
		"locks":   func(t *testing.T) { testLocks(t, start(t, c).api(t), g.api(t)) },
		"tries":   func(t *testing.T) { testTriesOfALock(g.api(t)) },
		"waiters": func(t *testing.T) { testAWaiterWhoseLeaseEnds(start(t, c).api(t)) },
		"turn":    func(t *testing.T) { testTheTurnAtALock(t, g.api(t)) },
		"bounds":  func(t *testing.T) { testBounds(t, g.api(t)) },
		"command": func(t *testing.T) { testLockCommand(t, c, g.api(t)) },
		"sh": func(t *testing.T) {
			require.Regexp(t, `(?s)"value":"10.0.0.7:80".*"key":"services/web/a","value":null`, runServiceDiscovery(t, g))
		},
	})
	t.Run("command-in-outage", func(t *testing.T) { testLockCommandInOutage(t, c) })
}

func testTheTurnAtALock(t *testing.T, a api) {
	a.is(a.do("POST", "/turn", ""), 400, "invalid")
	a.is(a.do("POST", "/turn?key=turn&waited=-1s", ""), 400, "invalid")
	a.is(a.do("POST", "/turn?key=turn", ""), 204)
	a.put("turn", "holder")
	began := time.Now()
	a.is(a.do("POST", "/turn?key=turn&waited=1000000h", ""), 204)
	require.Greater(t, time.Since(began), 400*time.Millisecond, "it waits in the queue while the lock is held")
}

// runServiceDiscovery runs the manual's script as printed, except for the address.
func runServiceDiscovery(t *testing.T, g server) string {
	page, err := os.ReadFile("../../../docs/use/leases.md")
	require.NoError(t, err)
	script := regexp.MustCompile("(?s)```sh\n(.*?)```").FindStringSubmatch(string(page))[1]
	out, err := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(script, "127.0.0.1:8379", g.addr)).CombinedOutput()
	require.NoError(t, err, string(out))
	return string(out)
}

func testLeaseRoutes(t *testing.T, c *process.Cluster, a api) {
	id, other := a.grant("1h"), a.grant("1h")
	puts := ops(4, `{"op":"put","key":"l/%d","value":"v","lease":"`+id+`"}`)
	a.is(a.do("POST", "/batch", puts), 200)
	c.Run("ctl", "kv", "put", "l/2", "v")
	a.put("l/3?lease="+other, "v")
	a.is(a.renew(id), 200)
	require.Equal(t, []string{"l/0", "l/1"}, pairs(a.is(a.get("/leases/"+id), 200).Keys))
	require.Contains(t, c.Run("ctl", "lease", "show", id), "l/1")
	require.Contains(t, c.Run("ctl", "lease", "list", "-o", "json"), id)
	page := a.is(a.get("/leases?limit=1"), 200)
	require.Regexp(t, min(id, other)+"(?s:.*)"+max(id, other), fmt.Sprint(page.Leases, a.get("/leases?cursor="+*page.Cursor).Leases))

	events := a.watch("prefix=l/")
	a.is(a.do("DELETE", "/leases/"+id, ""), 204)
	require.ElementsMatch(t, []string{"l/0", "l/1"}, pairs(events.until(hasChanges).Changes))
	for _, ended := range []answer{
		a.renew(id), a.get("/leases/" + id), a.do("DELETE", "/leases/"+id, ""), a.do("POST", "/atomic", puts),
		a.lock("l/2", id, "1m"),
	} {
		a.is(ended, 404, "not_found")
	}
	require.Eventually(t, func() bool { return strings.Contains(c.Run("ctl", "health", "-o", "json"), `"leases"`) },
		testTimeout, 50*often)
	c.Run("ctl", "lease", "revoke", other)
	rows, _ := a.scan("prefix=l/")
	require.Equal(t, []string{"l/2=v"}, rows)
}

func testTxnTTL(t *testing.T, c *process.Cluster, a api) {
	a.put("t/extended?ttl=2s", "v")
	a.put("t/extended?ttl=1h", "v", "Idempotency-Key", "ttl")
	a.is(a.do("PUT", "/keys/t/extended?ttl=2h", "v", "Idempotency-Key", "ttl"), 422, "key_reused")
	a.is(a.do("POST", "/atomic", `{"ops":[{"op":"put","key":"t/permanent","value":"v","ttl":"2s"},
		{"op":"put","key":"t/permanent","value":"v"},{"op":"put","key":"t/short","value":"v","ttl":"2s"}]}`), 200)
	seconds, err := strconv.Atoi(a.get("/keys/t/extended?ttl").header.Get("Shoal-TTL"))
	require.NoError(t, err)
	require.InDelta(t, 3600, seconds, testTimeout.Seconds())
	require.Regexp(t, "^(59m|1h)", c.Run("ctl", "kv", "ttl", "t/extended"))
	require.Equal(t, "no time to live\n", c.Run("ctl", "kv", "ttl", "t/permanent"))
	a.awaitStatus("/keys/t/short", 404)
	a.awaitStatus("/keys/first", 404)
	rows, _ := a.scan("prefix=t/")
	require.Equal(t, []string{"t/extended=v", "t/permanent=v"}, rows)
	out, err := c.Command("ctl", "kv", "export", "-", "--format", "csv").CombinedOutput()
	require.NoError(t, err)
	require.Regexp(t, `(?s)t/extended,v,2\S+Z\nt/permanent,v,\n.*left out \d+ keys? of leases`, string(out))
	require.NotContains(t, string(out), "shoal/lease")
	complete := errors.New("the present values are complete")
	require.Equal(t, complete, watch.Follow(t.Context(), []string{c.PD()}, watch.Options{}, func(b watch.Batch) error {
		for _, change := range b.Changes {
			require.NotContains(t, string(change.Key), "shoal/")
		}
		if b.Resolved == 0 {
			return nil
		}
		return complete
	}))
}

func testLeaseLimits(a api) {
	id := a.grant("8760h")
	for _, wrong := range []answer{
		a.do("POST", "/leases", `{"ttl":"1s"}`), a.do("POST", "/leases", `{"ttl":"8761h"}`), a.do("POST", "/leases", `{"ttl":10}`),
		a.do("POST", "/leases", `{}`), a.renew("7"), a.get("/leases/"), a.do("PUT", "/keys/m?lease=", "v"),
		a.do("PUT", "/keys/m?ttl=1s", "v"), a.do("PUT", "/keys/m?ttl=5s&lease="+id, "v"),
		a.do("PUT", "/keys/m?wait=1s&lease="+id, "v"), a.do("PUT", "/keys/m?wait=1s", "v", "If-None-Match", "*"),
		a.do("POST", "/atomic", `{"ops":[{"op":"max","key":"m","by":"1","ttl":"5s"}]}`),
	} {
		a.is(wrong, 400, "invalid")
	}
	a.put(strings.Repeat("m", 8<<10)+"?lease="+id, "v")
	a.is(a.do("POST", "/batch?timeout=1m", ops(999, `{"op":"put","key":"m/%d","value":"v","lease":"`+id+`"}`)), 200)
	a.is(a.do("PUT", "/keys/m?lease="+id, "v"), 413, "too_large")
	a.is(a.do("DELETE", "/leases/"+id+"?timeout=1m", ""), 204)
	require.Zero(a.t, a.is(a.get("/count?prefix=m"), 200).Count)
}

// testLocks has gateway a to itself, and releases the lock at gateway b.
func testLocks(t *testing.T, a, b api) {
	const key = "locks/a"
	leases := []string{a.grant("1h"), a.grant("1h"), a.grant("1h")}
	token := a.is(a.lock(key, leases[0], "1m"), 204).token()
	a.is(a.lock(key, leases[1], "10ms", "Idempotency-Key", "too early"), 412, "check_failed")
	a.awaitWatchers(0)
	taken := make(chan answer, 2)
	for i, id := range leases[1:] {
		go func() { taken <- a.lock(key, id, "1m", "Idempotency-Key", id) }()
		a.awaitWatchers(i + 1)
		for range 2 { // the holder's repetition does not wait in the line, and neither does its receipt
			require.Equal(t, token, a.is(a.lock(key, leases[0], "1m", "Idempotency-Key", "again"), 204).token())
		}
	}
	for _, id := range leases[1:] {
		b.is(b.do("DELETE", "/keys/"+key, "", "If-Match", token), 204)
		next := a.is(<-taken, 204).token()
		require.Greater(t, next, token)
		require.Equal(t, id, a.get("/keys/"+key).body)
		require.Equal(t, next, b.lock(key, id, "1m", "Idempotency-Key", id).token())
		a.is(a.do("POST", "/atomic", fenced(key, token)), 412, "check_failed")
		a.is(a.do("POST", "/atomic", fenced(key, next)), 200)
		token = next
	}
	a.is(a.do("DELETE", "/leases/"+leases[2], ""), 204)
	a.is(a.lock(key, leases[1], "5m", "Idempotency-Key", "too early"), 412, "check_failed")
}

func testTriesOfALock(a api) {
	id, other := a.grant("1h"), a.grant("1h")
	token := a.is(a.lock("tried", id, "0s"), 204).token()
	a.is(a.lock("tried", other, "0s"), 412, "check_failed")
	require.Equal(a.t, token, a.is(a.lock("tried", id, "0s"), 204).token())
	withoutWait := func(lease, value string) answer {
		return a.do("PUT", "/keys/tried?lease="+lease, value, "If-None-Match", "*")
	}
	require.Equal(a.t, token, a.is(withoutWait(id, id), 204).token())
	a.is(withoutWait(id, "another value"), 412, "check_failed")
	a.is(withoutWait(other, id), 412, "check_failed")
}

// testAWaiterWhoseLeaseEnds has gateway a to itself.
func testAWaiterWhoseLeaseEnds(a api) {
	a.is(a.lock("queued", a.grant("1h"), "1m"), 204)
	leases, answers := []string{a.grant("1h"), a.grant("1h")}, make(chan answer, 2)
	a.awaitWatchers(0)
	for i, id := range leases {
		go func() { answers <- a.lock("queued", id, "5m") }()
		a.awaitWatchers(i + 1)
	}
	for i, id := range slices.Backward(leases) {
		a.is(a.do("DELETE", "/leases/"+id, ""), 204)
		a.awaitWatchers(i)
		a.is(<-answers, 404, "not_found")
	}
}

func fenced(key, token string) string {
	return fmt.Sprintf(`{"checks":[{"key":%q,"version":%q}],"ops":[{"op":"add","key":"fenced","by":"1"}]}`, key, token)
}

func testBounds(t *testing.T, a api) {
	add := func(bounds, by string, headers ...string) answer {
		return a.do("POST", "/atomic", `{"checks":[{"key":"b",`+bounds+`}],"ops":[{"op":"add","key":"b","by":"`+by+`"}]}`, headers...)
	}
	a.is(add(`"at_least":"1"`, "-1"), 412, "check_failed")
	a.is(add(`"at_least":"0","at_most":"0"`, "10"), 200)
	a.is(add(`"at_most":"9"`, "1"), 412, "check_failed")
	together(8, func(int) { add(`"at_least":"3"`, "-3") })
	for range 2 {
		require.Contains(t, add(`"at_least":"3"`, "-3", "Idempotency-Key", "b").body, `"value":"1","encoding":"text"`)
		a.put("b", "\xff")
	}
	a.is(add(`"at_least":"1"`, "-3", "Idempotency-Key", "b"), 422, "key_reused")
	require.Contains(t, add(`"at_least":"0"`, "1").body, `"value":"/w==","encoding":"base64"`)
	for _, wrong := range []string{`"at_least":"x"`, `"at_least":"2","at_most":"1"`, `"at_most":"1","exists":true`} {
		a.is(add(wrong, "1"), 400, "invalid")
	}
}
