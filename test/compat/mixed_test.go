//go:build e2e

package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	rollingUpgrade(t, func(t *testing.T, c *cluster) *load { return startPuts(t, c.client()) })
}

// rollingUpgrade replaces the processes of the previous release's cluster one by one with the present build,
// and once returns the scheduler and a store to the old one. Meanwhile clients write, and regions split and
// merge. Clients notice nothing. An upgrade to a higher level can be finished only after the last process is
// replaced; then the cluster rejects the release's build.
func rollingUpgrade(t *testing.T, begin func(*testing.T, *cluster) *load) {
	r := previousRelease()
	old, today := process.ReleaseBinary(t, r.Commit), process.Binary(t)
	c := start(t, old, t.TempDir())
	l := begin(t, c)
	for i, step := range []struct {
		what string
		of   *process.Process
		end  func(*process.Process)
		to   string
	}{
		{"a store is upgraded before the scheduler", c.Stores[0], (*process.Process).Stop, today},
		{"the scheduler is upgraded", c.Scheduler, (*process.Process).Stop, today},
		{"the majority is upgraded", c.Stores[1], (*process.Process).Stop, today},
		{"the scheduler dies and goes back", c.Scheduler, (*process.Process).Kill, old},
		{"a store dies and goes back", c.Stores[1], (*process.Process).Kill, old},
		{"the scheduler is upgraded again", c.Scheduler, (*process.Process).Stop, today},
		{"the store dies again, and the majority is upgraded", c.Stores[1], (*process.Process).Kill, today},
		{"all are upgraded", c.Stores[2], (*process.Process).Stop, today},
	} {
		t.Log(step.what)
		step.end(step.of)
		step.of.Bin = step.to
		step.of.Start()
		c.waitCaughtUp()
		c.waitReleases(r, old)
		c.divide(old, i)
		c.finishUpgrade(r, old, today)
		l.waitProgress()
	}
	if r.Level < feature.Latest {
		c.refuses(old, today)
	}
	l.waitProgress()
	l.finish()
	for _, p := range c.Processes() {
		require.NotContains(t, p.Output(), "panic", p.Log)
	}
}

// waitReleases waits until `shoal ctl store` names the release of each store, if the scheduler is upgraded.
func (c *cluster) waitReleases(r feature.Release, old string) {
	if c.Scheduler.Bin == old {
		return
	}
	want := map[string]string{}
	for i, s := range c.Stores {
		if want[c.Addrs[i]] = feature.Version; s.Bin == old {
			want[c.Addrs[i]] = r.Name
		}
	}
	c.wait(fmt.Sprint("the stores have the releases ", want), func() bool {
		var stores []struct {
			Store struct{ Address, Release string }
		}
		out, err := c.ctl(c.Scheduler.Bin, "store", "-o", "json")
		if err != nil || json.Unmarshal([]byte(out), &stores) != nil {
			return false
		}
		have := map[string]string{}
		for _, s := range stores {
			have[s.Store.Address] = s.Store.Release
		}
		return maps.Equal(want, have)
	})
}

// finishUpgrade finishes the upgrade, after which the old build cannot be started. While a process of the old
// build runs, the scheduler rejects this and names each such process.
func (c *cluster) finishUpgrade(r feature.Release, old, today string) {
	c.t.Helper()
	if c.Scheduler.Bin == old {
		return // this scheduler knows only its own level, which is finished
	}
	missing := []string{}
	for i, s := range c.Stores {
		if s.Bin == old && r.Level < feature.Latest {
			missing = append(missing, fmt.Sprintf("at %s knows level %d", c.Addrs[i], r.Level))
		}
	}
	c.wait(fmt.Sprintf("the upgrade's end waits for %q alone", missing), func() bool {
		_, err := c.ctl(today, "upgrade", "finish")
		if len(missing) == 0 {
			return err == nil
		}
		require.Error(c.t, err)
		return !slices.ContainsFunc(missing, func(m string) bool { return !strings.Contains(err.Error(), m) })
	})
}

// refuses starts the old build after the upgrade is finished: it must end and explain why.
func (c *cluster) refuses(old, today string) {
	c.t.Helper()
	advice := fmt.Sprintf("Start the store with a build of level %d or later", feature.Latest)
	s := c.Stores[2]
	s.Stop()
	addr := process.FreeAddresses(c.t, 2)
	joins := process.Start(c.t, filepath.Join(c.t.TempDir(), "joins.log"), old,
		"store", "--pd", c.PD(), "--addr", addr[0], "--status-addr", addr[1], "--data-dir", c.t.TempDir())
	require.Error(c.t, joins.Wait(), "a store of an old build may not join")
	require.Contains(c.t, joins.Output(), advice)

	before := len(s.Output())
	s.Bin = old
	s.Start()
	require.Error(c.t, s.Wait(), "an old build may not go on with the data")
	// Once the store knows that the upgrade is finished, its data contains this and the old build rejects it;
	// before that, the scheduler rejects the old build.
	require.Regexp(c.t, "this build of shoal knows level|"+advice, s.Output()[before:])
	s.Bin = today
	s.Start()
	c.waitCaughtUp()
}

// waitCaughtUp waits until every store serves, and has applied in each region the highest index of any store
// at this time.
func (c *cluster) waitCaughtUp() {
	c.t.Helper()
	c.wait("every store serves", func() bool {
		for _, at := range c.Status {
			if _, code := c.Request(http.MethodGet, "http://"+at+"/ready", ""); code != http.StatusOK {
				return false
			}
		}
		return true
	})
	c.WaitWhole()
	for _, r := range c.Regions() {
		goal := slices.Max(c.applied(r.ID))
		c.wait(fmt.Sprintf("region %d is applied everywhere up to %d", r.ID, goal),
			func() bool { return slices.Min(c.applied(r.ID)) >= goal })
	}
}

// applied returns the applied index of a region on each store; 0 for a store without the region.
func (c *cluster) applied(region uint64) []uint64 {
	list := make([]uint64, len(c.Status))
	for i, at := range c.Status {
		var status struct {
			Log struct {
				Applied uint64 `json:"applied"`
			} `json:"log"`
		}
		body, _ := c.Request(http.MethodGet, fmt.Sprintf("http://%s/region/%d", at, region), "")
		_ = json.Unmarshal(body, &status) // without a replica there is no status
		list[i] = status.Log.Applied
	}
	return list
}

// divide splits the region with the i-th part of a writer's keys at the part's boundaries, and merges the
// region before it with its predecessor.
func (c *cluster) divide(bin string, i int) {
	c.t.Helper()
	from, to := string(loadKey(0, 10*i+10)), string(loadKey(0, 10*i+15))
	before := len(c.Regions())
	id := func(key string) string {
		var r process.Region
		require.True(c.t, c.get("/region/key/"+key, &r))
		return fmt.Sprint(r.ID)
	}
	run := func(args ...string) {
		c.wait(strings.Join(args, " "), func() bool { _, err := c.ctl(bin, args...); return err == nil })
	}
	run("region", "split", id(from), from, to)
	c.wait("two regions more", func() bool { return len(c.Regions()) >= before+2 })
	c.WaitWhole()
	run("region", "merge", id(from), id(to), "--wait")
}

// load is a set of writers that work continuously.
type load struct {
	t *testing.T
	// verify reads back all writes.
	verify  func()
	ops     atomic.Int64
	stop    atomic.Bool
	running sync.WaitGroup
}

const writers, keysEach = 4, 100

func loadKey(w, i int) []byte { return fmt.Appendf(nil, "w%d-%03d", w, i) }

// startLoad makes each writer w call step with growing numbers.
func startLoad(t *testing.T, step func(w, n int), verify func()) *load {
	l := &load{t: t, verify: verify}
	for w := range writers {
		l.running.Go(func() {
			pace := time.NewTicker(10 * time.Millisecond) // leaves time for other work on the machine
			defer pace.Stop()
			for n := 1; !l.stop.Load() && !t.Failed(); n++ {
				<-pace.C
				step(w, n)
				l.ops.Add(1)
			}
		})
	}
	t.Cleanup(func() { l.stop.Store(true); l.running.Wait() })
	return l
}

func (l *load) waitProgress() {
	l.t.Helper()
	before := l.ops.Load()
	require.Eventually(l.t, func() bool { return l.ops.Load() > before+100 || l.t.Failed() }, requestTimeout,
		10*time.Millisecond, "the clients get on")
}

// finish ends the load and reads back all writes.
func (l *load) finish() {
	l.stop.Store(true)
	l.running.Wait()
	l.verify()
}

// puts are raw writes. Each writer has its own keys, and checks that it reads its last writes.
type puts struct {
	t       *testing.T
	client  *rawkv.Client
	written [writers][keysEach]int
}

func startPuts(t *testing.T, client *rawkv.Client) *load {
	p := &puts{t: t, client: client}
	return startLoad(t, func(w, n int) {
		p.put(w, n*7%keysEach, n)
		p.check(w, n*11%keysEach)
	}, func() {
		for w := range writers {
			for i := range keysEach {
				p.check(w, i)
			}
		}
	})
}

func (p *puts) put(w, i, n int) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	if err := p.client.Put(ctx, loadKey(w, i), fmt.Append(nil, n)); err != nil {
		p.t.Errorf("put %s: %v", loadKey(w, i), err)
	}
	p.written[w][i] = n
}

func (p *puts) check(w, i int) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	got, err := p.client.Get(ctx, loadKey(w, i))
	want := ""
	if p.written[w][i] > 0 {
		want = fmt.Sprint(p.written[w][i])
	}
	if err != nil || string(got) != want {
		p.t.Errorf("%s holds %q, %q was acknowledged; %v", loadKey(w, i), got, want, err)
	}
}
