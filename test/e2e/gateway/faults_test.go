//go:build e2e

package gateway

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// drill is a load through two gateways.
type drill struct {
	t     *testing.T
	ctx   context.Context
	doors []api
	// increments is the counter's final value. done counts the acknowledged ones, and repeated the repetitions.
	increments     int
	done, repeated atomic.Int64
}

func (d *drill) door() api { return d.doors[rand.N(len(d.doors))] }

func (d *drill) running() bool { return d.ctx.Err() == nil && int(d.done.Load()) < d.increments }

// await waits until n increments are acknowledged. The counter may be slow, but it must advance.
func (d *drill) await(n int) {
	for done := d.done.Load(); int(done) < n && !d.t.Failed(); done = d.done.Load() {
		require.Eventually(d.t, func() bool { return d.done.Load() > done || d.t.Failed() }, 3*testTimeout, often,
			"the counter stays at %d", done)
	}
}

// until repeats a request as the manual says, until it has a final answer.
func (d *drill) until(method, path, body string, headers ...string) (got answer) {
	assert.Eventually(d.t, func() bool {
		got = d.door().do(method, path, body, headers...)
		final := !slices.Contains([]int{0, 429, 503, 504}, got.status) && got.Code != "conflict"
		if !final && method == "POST" {
			d.repeated.Add(1)
		}
		return final || d.ctx.Err() != nil
	}, 3*testTimeout, often)
	return got
}

// TestFaults kills gateways, stores and schedulers, while clients add to one counter, use a register, try to
// cause write skew, and keep a cache. At full size the gateways are behind nginx, which compresses.
//
// The increments of one key are serial, so the time of a commit determines the time of the drill. Most of
// them therefore commit in one phase. Then a split separates the counter from the receipts, and the same
// kills hit commits in two phases.
func TestFaults(t *testing.T) {
	t.Parallel()
	c := process.StartGroup(t, process.Binary(t), size.Pick(1, 3), 3)
	gateways := []server{start(t, c), start(t, c)}
	ctx, cancel := context.WithCancel(t.Context())
	onePhase, twoPhases := size.Pick(200, 99_000), size.Pick(160, 1000)
	d := &drill{t: t, ctx: ctx, increments: onePhase + twoPhases}
	if d.doors = []api{gateways[0].api(t), gateways[1].api(t)}; size.Full() {
		d.doors = []api{nginx(t, gateways)}
	}
	from := d.door().put("n/register", "0")
	d.door().watch("prefix=n/") // reads nothing
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	clients.Go(d.count)
	clients.Go(d.useRegister)
	clients.Go(d.trySkew)
	clients.Go(func() { d.keepCache(from) })

	began, kills := time.Now(), 0
	// phase spreads n kills over the increments from first to last, and waits for the last one.
	phase := func(n, first, last int) {
		for i := 1; i <= n+1; i++ {
			d.await(first + i*(last-first)/(n+1))
			t.Logf("%v: %d increments, %d kills", time.Since(began).Round(time.Second/10), d.done.Load(), kills)
			if require.False(t, t.Failed()); i <= n {
				if silent, _ := d.door().try("prefix=n/"); silent != nil { // a kill may have ended the last one
					t.Cleanup(silent.close)
				}
				victim := victim(c, gateways, kills)
				victim.Kill()
				victim.Start()
				kills++
			}
		}
	}
	phase(size.Pick(1, 8), 0, onePhase)
	c.Split("o")
	phase(size.Pick(3, 8), onePhase, d.increments)
	clients.Wait()
	t.Logf("%d increments, %d repetitions", d.done.Load(), d.repeated.Load())
	require.NotZero(t, d.repeated.Load())
	require.Equal(t, strconv.Itoa(d.increments), d.until("GET", "/keys/n/counter", "").body)
	testStale(t, c, gateways[0].api(t))
}

// victim returns the process for a kill: in turns a gateway, the store that leads the counter's region, the
// other gateway, and a scheduler.
func victim(c *process.Cluster, gateways []server, kill int) *process.Process {
	switch kill % 4 {
	case 1:
		return c.Stores[c.Leading(0)]
	case 3:
		return c.Schedulers[kill/4%len(c.Schedulers)]
	}
	return gateways[kill/2%2].Process
}

// count adds to the counter. Each sum must be returned exactly once.
func (d *drill) count() {
	var sums sync.Map
	var begun atomic.Int64
	together(16, func(int) {
		for i := begun.Add(1); int(i) <= d.increments && d.ctx.Err() == nil; i = begun.Add(1) {
			got := d.until("POST", "/atomic", `{"ops":[{"op":"add","key":"n/counter","by":"1"}]}`,
				"Idempotency-Key", fmt.Sprint(i))
			if d.done.Add(1); assert.Equal(d.t, 200, got.status, got.body) {
				_, twice := sums.LoadOrStore(*got.Results[0].Value, true)
				assert.False(d.t, twice, got.body)
			}
		}
	})
}

// useRegister reads and writes one key without idempotency keys, and checks that the history is linearizable.
// A write that has failed with another status than 504 must have had no effect.
func (d *drill) useRegister() {
	var mu sync.Mutex
	var history []porcupine.Operation
	began := time.Now()
	together(3, func(client int) {
		for i, last := 0, int64(0); d.running(); <-time.After(size.Pick(often/4, 5*often)) {
			if d.done.Load() < last+int64(size.Pick(1, 100)) { // the check of a long history takes too much memory
				continue
			}
			i, last = i+1, d.done.Load()
			op := porcupine.Operation{ClientId: client, Call: int64(time.Since(began)), Input: ""}
			var got answer
			if rand.N(2) == 0 {
				got = d.door().get("/keys/n/register")
			} else {
				op.Input = fmt.Sprint(client, "-", i)
				got = d.door().do("PUT", "/keys/n/register", op.Input.(string))
			}
			op.Output, op.Return = got.body, int64(time.Since(began))
			unknown := op.Input != "" && (got.status == 0 || got.status == 504) && !strings.Contains(got.body, "refused")
			if unknown {
				op.Return = math.MaxInt64
			}
			mu.Lock()
			if unknown || got.status/100 == 2 {
				history = append(history, op)
			}
			mu.Unlock()
		}
	})
	// An unknown write whose value no client has read may as well have had no effect.
	read := make(map[any]bool)
	for _, op := range history {
		read[op.Output] = true
	}
	history = slices.DeleteFunc(history, func(op porcupine.Operation) bool {
		return op.Return == math.MaxInt64 && !read[op.Input]
	})
	register := porcupine.Model{Init: func() any { return "0" }, Step: func(state, written, output any) (bool, any) {
		if written == "" {
			return output == state, state
		}
		return true, written
	}}
	assert.Greater(d.t, len(history), 10)
	assert.Equal(d.t, porcupine.Ok, porcupine.CheckOperationsTimeout(register, history, testTimeout))
}

// trySkew sends pairs of requests that each check that the other's key is absent, and write their own.
// Exactly one must win. After the split, the two keys are in different regions.
func (d *drill) trySkew() {
	for round, last := 0, int64(0); d.running(); <-time.After(often) {
		if d.done.Load() < last+int64(size.Pick(1, 100)) { // it must not slow the counter
			continue
		}
		round, last = round+1, d.done.Load()
		keys, got := []string{fmt.Sprint("m/", round), fmt.Sprint("p/", round)}, make([]int, 2)
		together(2, func(i int) {
			got[i] = d.until("POST", "/atomic", fmt.Sprintf(`{"checks":[{"key":%q,"exists":false}],
				"ops":[{"op":"put","key":%q,"value":"1"}]}`, keys[1-i], keys[i]), "Idempotency-Key", keys[i]).status
		})
		if d.ctx.Err() == nil && !assert.ElementsMatch(d.t, []int{200, 412}, got, "winners of round %d", round) {
			return
		}
	}
}

// keepCache follows the counter and the register at either gateway. It must get each increment once, and
// equal the snapshot at each event's timestamp.
func (d *drill) keepCache(from string) {
	cache, sum := map[string]string{"n/register": "0"}, 0
	for ; sum < d.increments && d.ctx.Err() == nil && !d.t.Failed(); <-time.After(size.Pick(often, time.Second)) {
		s, refused := d.door().try("prefix=n/", "Accept", "text/event-stream", "Last-Event-ID", from)
		if s == nil {
			assert.Zero(d.t, refused.status, refused.body)
			continue
		}
		for events := 0; events < 8 && sum < d.increments; events++ {
			e := s.next()
			if e.Timestamp == nil {
				assert.Contains(d.t, []string{"", "unavailable"}, e.Code, e.body)
				break
			}
			for _, c := range e.Changes {
				if cache[c.Key] = *c.Value; c.Key == "n/counter" {
					sum++
					assert.Equal(d.t, strconv.Itoa(sum), *c.Value)
				}
			}
			from = s.id
			snapshot := make(map[string]string)
			for _, r := range d.until("GET", "/scan?prefix=n/&at="+from, "").Rows {
				snapshot[r.Key] = *r.Value
			}
			assert.Equal(d.t, snapshot, cache, "at %s", from)
		}
		s.close()
	}
}

// testStale stops two of three stores.
func testStale(t *testing.T, c *process.Cluster, a api) {
	a.put("n/stale", "1")
	age := func(got answer) int {
		ms, _ := strconv.Atoi(got.header.Get("Shoal-Age-Ms"))
		return ms
	}
	require.Eventually(t, func() bool {
		got := a.get("/keys/n/stale?stale")
		return got.status == 200 && got.header.Get("Shoal-Consistency") == "stale"
	}, testTimeout, often)
	leader := c.Leading(0)
	c.Stores[leader].Kill()
	c.Stores[(leader+1)%3].Kill()
	first := a.is(a.get("/keys/n/stale?stale&timeout=60s"), 200)
	require.Eventually(t, func() bool { return a.get("/keys/n/stale?stale&max_stale=1ms&timeout=200ms").status == 503 },
		testTimeout, often)
	require.Eventually(t, func() bool {
		got := a.is(a.get("/scan?prefix=n/stale&stale&timeout=60s"), 200)
		return len(got.Rows) == 1 && age(got) > age(first)
	}, testTimeout, often, "the age grows")
	require.Equal(t, "1", a.is(start(t, c).api(t).get("/keys/n/stale?stale&timeout=60s"), 200).body, "at a new gateway")
}

// nginx starts a load balancer. It does not repeat the requests of the register, which have no idempotency
// keys.
func nginx(t *testing.T, gateways []server) api {
	bin, err := exec.LookPath("nginx")
	if err != nil {
		t.Skip("needs nginx")
	}
	dir, addr := t.TempDir(), process.FreeAddresses(t, 1)[0]
	// A single process keeps its user, but nginx looks up the one for workers, whose default may not exist.
	config := fmt.Sprintf(`daemon off; master_process off; user root root; pid nginx.pid; error_log stderr; events {}
		http {
			access_log off; gzip on; gzip_types *; gzip_min_length 1;
			client_body_temp_path b; proxy_temp_path p; fastcgi_temp_path f; uwsgi_temp_path u; scgi_temp_path s;
			upstream gateways { server %s max_fails=0; server %s max_fails=0; keepalive 64; }
			server {
				listen %s;
				location / { proxy_pass http://gateways; proxy_http_version 1.1; proxy_set_header Connection ""; }
				location /v1/keys/ { proxy_pass http://gateways; proxy_next_upstream off; }
			}
		}`, gateways[0].addr, gateways[1].addr, addr)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(config), 0o600))
	a := server{process.Start(t, filepath.Join(dir, "nginx.log"), bin, "-p", dir, "-c", "nginx.conf", "-e", "stderr"), addr}.api(t)
	a.awaitHealth()
	return a
}
