//go:build e2e

package gateway

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// handover passes a lock from a holder that dies to a waiter, which releases it to another one. It returns
// how long after the deadline and after the release the lock has passed.
func handover(a api, key string) (expiry, release time.Duration) {
	const ttl = 3 * time.Second
	second, third := a.grant("1m"), a.grant("1m")
	deadline := time.Now().Add(ttl)
	if first := a.lock(key, a.grant(ttl.String()), "1m"); first.status != 404 { // a slow machine can miss the TTL
		a.is(first, 204)
	}
	taken := make(chan answer, 2)
	for _, id := range []string{second, third} {
		go func() { taken <- a.lock(key, id, "1m") }()
	}
	a.is(<-taken, 204)
	expiry = time.Since(deadline)
	require.Positive(a.t, expiry, "the lease has ended early")
	a.is(a.do("DELETE", "/keys/"+key, ""), 204)
	released := time.Now()
	a.is(<-taken, 204)
	release = time.Since(released)
	a.is(a.do("DELETE", "/keys/"+key, ""), 204)
	return expiry, release
}

// checkDelays logs the median and the 99th percentile, and at full size compares them with limits.
func checkDelays(t *testing.T, what string, delays []time.Duration, median, p99 time.Duration) {
	slices.Sort(delays)
	t.Logf("%s: median %v, p99 %v of %d", what, delays[len(delays)/2], delays[len(delays)*99/100], len(delays))
	if size.Full() {
		assert.Less(t, delays[len(delays)/2], median, what)
		assert.Less(t, delays[len(delays)*99/100], p99, what)
	}
}

// testManyLeases renews each lease every 10 s while gc runs, and hands locks over meanwhile.
func testManyLeases(t *testing.T) {
	file := filepath.Join(t.TempDir(), "scheduler.toml")
	require.NoError(t, os.WriteFile(file, []byte("[gc]\nlife-time = \"1m\"\n"), 0o600))
	c := process.Setup{Schedulers: 1, Stores: size.Pick(1, 3), SchedulerFlags: []string{"--config", file}}.Start(t, process.Binary(t))
	g := start(t, c)
	a, leases, every := g.api(t), size.Pick(50, 5000), size.Pick(time.Second, 10*time.Second)
	var holders sync.WaitGroup
	t.Cleanup(holders.Wait)
	// All holders are one caller, and after a hiccup they would exceed its limit of requests in progress.
	slots, sent := make(chan struct{}, 48), new(atomic.Int64)
	send := func(method, path, body string) answer {
		slots <- struct{}{}
		defer func() { <-slots }()
		sent.Add(1)
		return a.do(method, path, body)
	}
	for i := range leases {
		holders.Go(func() {
			wait.Sleep(t.Context(), every*time.Duration(i)/time.Duration(leases))
			id := send("POST", "/leases", `{"ttl":"30s"}`).ID
			send("PUT", fmt.Sprint("/keys/alive/", i, "?lease=", id), "v")
			for wait.Sleep(t.Context(), every) {
				send("POST", "/leases/"+id+"/renew", "")
			}
		})
	}
	cpu := func() (sum time.Duration) {
		for _, p := range append(c.Processes(), g.Process) {
			sum += p.CPU()
		}
		return sum
	}
	var expiries, releases, costs []time.Duration
	for range size.Pick(1, 5) {
		before, sentBefore := cpu(), sent.Load()
		for end := time.Now().Add(size.Pick(time.Second, 3*time.Minute)); time.Now().Before(end); {
			expiry, release := handover(a, "locks/a")
			expiries, releases = append(expiries, expiry), append(releases, release)
		}
		requests := max(sent.Load()-sentBefore, 1)
		costs = append(costs, (cpu()-before)/time.Duration(requests))
		t.Logf("%d requests of holders, with %v of the servers' CPU time for each", requests, costs[len(costs)-1])
	}
	assert.Eventually(t, func() bool { return a.get("/count?prefix=alive/").Count == leases }, testTimeout, 10*often,
		"leases have ended")
	checkDelays(t, "after the deadline", expiries, time.Second, 2*time.Second)
	checkDelays(t, "after a release", releases, 50*time.Millisecond, time.Second)
	if size.Full() { // gc begins during the first period
		require.Less(t, costs[4], costs[1]*5/4, "the cost rises")
	}
}

// testManyKeysExpireAtOnce gives all keys a deadline in the same second, and lets locks expire meanwhile.
func testManyKeysExpireAtOnce(t *testing.T) {
	c := process.StartCluster(t, process.Binary(t), size.Pick(1, 3))
	a, batches := start(t, c).api(t), size.Pick(2, 100)
	deadline := time.Now().Add(size.Pick(2*time.Second, time.Minute))
	for i := range batches {
		ttl := max(time.Until(deadline).Truncate(time.Second)+time.Second, 2*time.Second)
		a.is(a.do("POST", "/batch?timeout=1m&ttl="+ttl.String(),
			ops(1000, fmt.Sprint(`{"op":"put","key":"s/`, i, `/%d","value":"v"}`))), 200)
	}
	wait.Sleep(t.Context(), time.Until(deadline)-2*time.Second)
	var expiries []time.Duration
	for remain := true; remain; remain = len(a.is(a.get("/scan?prefix=s/&limit=1"), 200).Rows) > 0 {
		require.Less(t, time.Since(deadline), 3*testTimeout)
		expiry, _ := handover(a, "locks/a")
		expiries = append(expiries, expiry)
	}
	t.Logf("%d keys are deleted within %v of their deadline", batches*1000, time.Since(deadline))
	checkDelays(t, "a lock after its deadline", expiries, 2*time.Second, 2*time.Second)
}
