//go:build e2e

package gateway

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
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

func TestLeaseDrills(t *testing.T) {
	if !size.Full() {
		t.Parallel()
	}
	sideBySide(t, map[string]func(*testing.T){
		"contenders": testLocksUnderFaults, "outage": testLeasesSurviveAnOutage,
		"many-leases": testManyLeases, "many-keys": testManyKeysExpireAtOnce,
	})
}

// contest has contenders for one lock. Its holder reads a counter, and then writes the next number. Only the
// fencing token keeps a holder that was paused in between from overwriting later numbers.
type contest struct {
	drill
	// tokens has the token of the write of each number.
	tokens           sync.Map
	rejected         atomic.Int64
	pausing, closing atomic.Bool
}

// keepAlive renews a lease until it ends, or until stop is called.
func (d *drill) keepAlive(id string) (stop func()) {
	ctx, cancel := context.WithCancel(d.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for ended := false; !ended && wait.Sleep(ctx, time.Second/2); {
			ended = d.door().do("POST", "/leases/"+id+"/renew?timeout=1s", "").status == 404
		}
	})
	return func() { cancel(); running.Wait() }
}

func (c *contest) contend() {
	id := c.until("POST", "/leases", `{"ttl":"2s"}`).ID
	stop := c.keepAlive(id)
	defer stop()
	defer c.until("DELETE", "/leases/"+id, "")
	got := c.until("PUT", "/keys/n/lock?wait=5s&lease="+id, id, "If-None-Match", "*")
	if got.status != 204 {
		return
	}
	n, _ := strconv.Atoi(c.until("GET", "/keys/n/counter", "").body)
	if paused := c.pausing.Swap(false); paused {
		stop()
		for later := c.done.Load() + 2; c.done.Load() < later && !c.closing.Load(); {
			wait.Sleep(c.ctx, often)
		}
	}
	written := c.until("POST", "/atomic", fmt.Sprintf(
		`{"checks":[{"key":"n/lock","version":%q}],"ops":[{"op":"put","key":"n/counter","value":"%d"}]}`, got.token(), n+1),
		"Idempotency-Key", id)
	if written.status != 200 {
		c.rejected.Add(1)
		return
	}
	_, twice := c.tokens.LoadOrStore(n+1, got.token())
	assert.False(c.t, twice, "two holders have written %d", n+1)
	c.done.Add(1)
}

func testLocksUnderFaults(t *testing.T) {
	cluster := process.StartGroup(t, process.Binary(t), size.Pick(1, 3), size.Pick(1, 3))
	gateways := []server{start(t, cluster), start(t, cluster)}
	ctx, cancel := context.WithCancel(t.Context())
	c := &contest{drill: drill{t: t, ctx: ctx, doors: []api{gateways[0].api(t), gateways[1].api(t)}}}
	c.door().put("n/counter", "0")
	cluster.Split("o") // the lock and its lease commit in two phases
	var contenders sync.WaitGroup
	defer contenders.Wait()
	defer cancel()
	defer c.closing.Store(true)
	for range size.Pick(6, 20) {
		contenders.Go(func() {
			for !c.closing.Load() {
				c.contend()
			}
		})
	}
	for kill := range size.Pick(2, 16) {
		rejected := c.rejected.Load()
		c.pausing.Store(true)
		if size.Full() {
			paused := gateways[rand.N(2)]
			paused.Suspend()
			wait.Sleep(ctx, 3*time.Second)
			paused.Resume()
		}
		require.Eventually(t, func() bool { return c.rejected.Load() > rejected }, 3*testTimeout, often)
		v := victim(cluster, gateways, kill*size.Pick(3, 1))
		v.Kill()
		v.Start()
		goal := c.done.Load() + 10
		require.Eventually(t, func() bool { return c.done.Load() > goal }, 3*testTimeout, often)
	}
	c.closing.Store(true)
	contenders.Wait()
	t.Logf("%d fenced writes, %d rejected", c.done.Load(), c.rejected.Load())
	require.Equal(t, fmt.Sprint(c.done.Load()), c.until("GET", "/keys/n/counter", "").body)
	tokens := make([]string, c.done.Load())
	for n, token := range c.tokens.Range {
		tokens[n.(int)-1] = token.(string)
	}
	require.True(t, slices.IsSorted(tokens), "a token has fallen")
}

// testLeasesSurviveAnOutage stops all stores for three TTLs, or at the small size for one.
func testLeasesSurviveAnOutage(t *testing.T) {
	c, ttl := process.StartCluster(t, process.Binary(t), size.Pick(1, 3)), size.Pick(5*time.Second, 10*time.Second)
	a := start(t, c).api(t)
	d, holders := &drill{t: t, ctx: t.Context(), doors: []api{a}}, size.Pick(3, 50)
	for i := range holders {
		id := a.grant(ttl.String())
		a.put(fmt.Sprint("alive/", i, "?lease=", id), "v")
		t.Cleanup(d.keepAlive(id))
	}
	a.put("dead?lease="+a.grant(ttl.String()), "v")
	for _, s := range c.Stores {
		s.Kill()
	}
	wait.Sleep(t.Context(), size.Pick(ttl, 3*ttl))
	for _, s := range c.Stores {
		s.Start()
	}
	back := time.Now()
	a.awaitStatus("/keys/dead", 404)
	t.Logf("the lease of the dead holder has ended %v after the start of the stores", time.Since(back))
	require.Equal(t, holders, a.get("/count?prefix=alive/").Count)
}
