//go:build e2e

package robustness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// fleet is a cluster that changes: schedulers are killed and restarted, and stores join, are drained, or are
// lost permanently. Requests are sent to any scheduler that answers.
type fleet struct {
	*cluster
	stores []*fleetStore // in the order of Stores
	client *rawkv.Client
	load   *loading
}

type fleetStore struct {
	*process.Process
	id   uint64
	dead bool
}

// smallPieces makes the stores split regions at this many KiB. The stores also report so often that after
// twenty seconds without a report a store is lost, and not only slow.
func smallPieces(t *testing.T, kib int) string {
	file := filepath.Join(t.TempDir(), "small.toml")
	text := fmt.Sprintf("[coprocessor]\nregion-max-size = \"%dKiB\"\nregion-split-size = \"%dKiB\"\n[raftstore]\npd-store-heartbeat-tick-interval = \"1s\"\n", kib, kib*2/3)
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func startFleet(t *testing.T, schedulers int, config string) *fleet {
	return &fleet{cluster: &cluster{
		Cluster: process.StartGroup(t, process.Binary(t), schedulers, 0, "--config", config), t: t,
	}}
}

// join starts n more stores, with flags in addition to the necessary ones, and waits until they are Up.
func (f *fleet) join(n int, flags ...string) {
	for range n {
		f.stores = append(f.stores, &fleetStore{Process: f.AddStore(flags...)})
	}
	for i := len(f.stores) - n; i < len(f.stores); i++ {
		s := f.stores[i]
		require.Eventually(f.t, func() bool { s.id = f.idOf(f.Addrs[i]); return s.id != 0 }, time.Minute,
			50*time.Millisecond, "store %d registers", i+1)
	}
}

// ask sends a request to one scheduler after the other until one reports success.
func (f *fleet) ask(method, path string, body, into any) bool {
	b, err := json.Marshal(body)
	require.NoError(f.t, err)
	for _, url := range f.Endpoints() {
		answer, code := f.Request(method, "http://"+url+"/pd/api/v1"+path, string(b))
		if code == http.StatusOK && (into == nil || json.Unmarshal(answer, into) == nil) {
			return true
		}
	}
	return false
}

// must repeats ask until it succeeds.
func (f *fleet) must(method, path string, body any) {
	require.Eventually(f.t, func() bool { return f.ask(method, path, body, nil) }, time.Minute, 100*time.Millisecond,
		"%s %s", method, path)
}

// seen is a store in the scheduler's answer.
type seen struct {
	Store struct {
		ID      uint64 `json:"id"`
		Address string `json:"address"`
		State   string `json:"state_name"`
	} `json:"store"`
	Status struct {
		Leaders int `json:"leader_count"`
		Regions int `json:"region_count"`
	} `json:"status"`
}

// shown returns the stores, including tombstones.
func (f *fleet) shown() []seen {
	var s struct {
		Stores []seen `json:"stores"`
	}
	f.ask(http.MethodGet, "/stores?state=0&state=1&state=2", nil, &s)
	return s.Stores
}

func (f *fleet) idOf(addr string) uint64 {
	for _, s := range f.shown() {
		if s.Store.Address == addr && s.Store.State == "Up" {
			return s.Store.ID
		}
	}
	return 0
}

// amiss describes the first problem. Every region must have three voters and no other peers, each of them
// healthy and on a running store.
func (f *fleet) amiss() string {
	list := f.Regions()
	if len(list) == 0 {
		return "no answer about regions"
	}
	for _, r := range list {
		if len(r.Peers) != 3 || len(r.Pending) > 0 || r.Leader.Store == 0 {
			return fmt.Sprintf("region %d: %+v", r.ID, r)
		}
		for _, p := range r.Peers {
			if p.Learner || p.Role != "" && p.Role != "Voter" || !f.lives(p.Store) {
				return fmt.Sprintf("region %d has peer %+v", r.ID, p)
			}
		}
	}
	return ""
}

func (f *fleet) lives(id uint64) bool {
	return slices.ContainsFunc(f.stores, func(s *fleetStore) bool { return s.id == id && !s.dead })
}

// leftover returns a store whose peers differ from the scheduler's list: a peer was removed and still exists,
// or was added twice.
func (f *fleet) leftover() string {
	known := make(map[uint64]int)
	for _, r := range f.Regions() {
		for _, p := range r.Peers {
			known[p.Store]++
		}
	}
	for i, s := range f.stores {
		own := fmt.Sprintf("tikv_raftstore_region_count{type=\"region\"} %d\n", known[s.id])
		if !s.dead && !bytes.Contains(f.metrics(i), []byte(own)) {
			return fmt.Sprintf("store %d has not the %d peers that the scheduler knows", s.id, known[s.id])
		}
	}
	return ""
}

// uneven returns a store that has much more or less than its share of regions or leaders.
func (f *fleet) uneven(share float64) string {
	var mine []seen
	regions, leaders := 0, 0
	for _, s := range f.shown() {
		if f.lives(s.Store.ID) {
			mine = append(mine, s)
			regions, leaders = regions+s.Status.Regions, leaders+s.Status.Leaders
		}
	}
	if len(mine) == 0 || leaders == 0 {
		return "no answer about stores"
	}
	off := func(n, sum int) bool {
		mean := float64(sum) / float64(len(mine))
		return max(float64(n)-mean, mean-float64(n)) > max(share*mean, 2)
	}
	for _, s := range mine {
		if off(s.Status.Regions, regions) || off(s.Status.Leaders, leaders) {
			return fmt.Sprintf("store %d has %d of %d regions' peers and %d of %d leaders", s.Store.ID, s.Status.Regions,
				regions, s.Status.Leaders, leaders)
		}
	}
	return ""
}

// within waits until wrong returns an empty string, and returns how long that took.
func (f *fleet) within(limit time.Duration, what string, wrong func() string) time.Duration {
	f.t.Helper()
	begin := time.Now()
	last := ""
	for last = wrong(); last != "" && time.Since(begin) < limit && !f.t.Failed(); last = wrong() {
		<-time.After(200 * time.Millisecond)
	}
	if last != "" {
		var operators []string
		f.ask(http.MethodGet, "/operators", nil, &operators)
		f.t.Logf("%d operators in flight: %s", len(operators), strings.Join(operators[:min(len(operators), 10)], "\n"))
	}
	require.Empty(f.t, last, "%s within %s", what, limit)
	took := time.Since(begin).Round(100 * time.Millisecond)
	f.t.Logf("%s after %s", what, took)
	return took
}

// fleetPair is the size of the values in a fleet.
const fleetPair = 4096

// fill loads mib MiB. Then clients use the data until the returned function is called, which reads everything
// once more.
func (f *fleet) fill(mib int) (rest func()) {
	client, err := rawkv.NewClient(context.Background(), f.Endpoints(), config.DefaultConfig().Security)
	require.NoError(f.t, err)
	f.client = client
	f.load = &loading{t: f.t, client: client, each: max(1, mib<<20/loaders/fleetPair), pair: fleetPair}
	f.load.pause = size.Pick(25*time.Millisecond, 0)
	begin := time.Now()
	f.inBatches("load", func(ctx context.Context, id int, keys [][]byte, from int) error {
		f.load.versions[id] = append(f.load.versions[id], make([]int, len(keys))...)
		values := make([][]byte, len(keys))
		for i := range values {
			values[i] = f.load.value(id, from+i, 0)
		}
		return client.BatchPut(ctx, keys, values)
	})
	f.t.Logf("%d MiB loaded in %s", mib, time.Since(begin).Round(100*time.Millisecond))
	var stop atomic.Bool
	var wg sync.WaitGroup
	for id := range loaders / 4 {
		wg.Go(func() { f.load.overwrite(id, &stop) })
	}
	return func() {
		stop.Store(true)
		wg.Wait()
		begin := time.Now()
		f.inBatches("read", func(ctx context.Context, id int, keys [][]byte, from int) error {
			values, err := client.BatchGet(ctx, keys)
			for i, got := range values {
				if version := f.load.versions[id][from+i]; !bytes.Equal(got, f.load.value(id, from+i, version)) {
					f.t.Errorf("%s ends in %q, version %d was acknowledged", keys[i], got[max(0, len(got)-32):], version)
				}
			}
			return err
		})
		f.t.Logf("all was read in %s", time.Since(begin).Round(100*time.Millisecond))
		f.t.Logf("%d operations, the longest took %s", f.load.ops.Load(), f.load.longest())
		require.NoError(f.t, client.Close())
	}
}

// inBatches makes every client process all its keys, some at a time.
func (f *fleet) inBatches(what string, do func(ctx context.Context, id int, keys [][]byte, from int) error) {
	const batch = 32
	var wg sync.WaitGroup
	for id := range loaders {
		wg.Go(func() {
			for from := 0; from < f.load.each && !f.t.Failed(); from += batch {
				var keys [][]byte
				for i := from; i < min(from+batch, f.load.each); i++ {
					keys = append(keys, loadKey(id, i))
				}
				f.load.request(what, id, from, func(ctx context.Context) error { return do(ctx, id, keys, from) })
			}
		})
	}
	wg.Wait()
}
