//go:build e2e

package failover

import (
	"context"
	crand "crypto/rand"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

var soakTime = flag.Duration("soak", 2*time.Hour, "how long TestSoak runs")

const (
	// soakLimit is each store's memory-usage-limit in MiB. The documents are larger than a third of it, which is
	// the cache.
	soakLimit = 512
	// programPages are the MiB of the executable file. They are resident, but the limit does not count them.
	programPages               = 64
	documents, documentSize    = 100_000, 2 << 10
	soakInterval, faultEvery   = 100 * time.Millisecond, time.Minute
	faultLasts, callsOfOneKind = 10 * time.Second, 5
)

// TestSoak shows that memory, goroutines and files stay level under a steady load with a fault each minute.
// Any process may hang, but only the last store and the last scheduler are killed, because a restart would hide
// a leak. The load overwrites a fixed set of keys, so the disk is level too, once gc has begun.
func TestSoak(t *testing.T) {
	size.OnlyFull(t)
	config := filepath.Join(t.TempDir(), "store.toml")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, "memory-usage-limit = '%dMiB'", soakLimit), 0o600))
	c := process.StartGroup(t, process.Binary(t), 3, 3, "--config", config)
	s := soak{lightLoad: newLightLoad(t, c, 12), t: t, c: c}
	for first := 0; first < documents; first += 500 {
		require.NoError(t, s.putDocuments(t.Context(), first, 500))
	}

	ctx, stop := context.WithTimeout(t.Context(), *soakTime)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { s.run(ctx) })
	var samples []map[string]int
	for minutes := time.Tick(faultEvery); wait(ctx, minutes); {
		samples = append(samples, s.sample())
		fmt.Printf("minute %d: %v\n", len(samples), samples[len(samples)-1])
		s.fail(ctx, len(samples))
	}
	running.Wait()
	fmt.Printf("%d transfers; the longest call took %v\n", s.committed, s.longest.Round(time.Millisecond))
	requireLevel(t, samples)
	for _, store := range c.Stores {
		fmt.Printf("a store has had at most %d MiB resident\n", store.PeakMemory()>>20)
		assert.Less(t, store.PeakMemory()>>20, soakLimit+programPages)
	}
	assert.Empty(t, s.failures)
	s.checkSum(t)
}

// wait reports whether a timer has fired before the end of ctx.
func wait(ctx context.Context, timer <-chan time.Time) bool {
	select {
	case <-timer:
		return true
	case <-ctx.Done():
		return false
	}
}

// requireLevel compares the medians of the run's second and last quarter. The first quarter fills the caches.
func requireLevel(t *testing.T, samples []map[string]int) {
	for _, what := range slices.Sorted(maps.Keys(samples[0])) {
		var medians [4]int
		for quarter := range medians {
			var values []int
			for _, sample := range samples[quarter*len(samples)/4 : (quarter+1)*len(samples)/4] {
				values = append(values, sample[what])
			}
			slices.Sort(values)
			medians[quarter] = values[len(values)/2]
		}
		fmt.Printf("%-28s medians of the quarters: %v\n", what, medians)
		assert.LessOrEqual(t, medians[3], medians[1]*115/100+10, what)
	}
}

// soak adds documents, scans, watches and short-lived clients to the light load.
type soak struct {
	*lightLoad
	t *testing.T
	c *process.Cluster
}

func (s soak) run(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for n, ticks := 0, time.Tick(soakInterval); wait(ctx, ticks); n++ {
		begin := []func(context.Context) error{s.scanDocuments, func(ctx context.Context) error {
			return s.putDocuments(ctx, rand.N(documents-callsOfOneKind), callsOfOneKind)
		}}
		for range callsOfOneKind {
			begin = append(begin, s.get, s.add, s.getDocument)
		}
		if n%50 == 0 {
			begin = append(begin, s.watchWithNewClient)
		}
		for _, call := range begin {
			calls.Go(func() { s.call(call) })
		}
	}
}

func documentKey(n int) []byte { return fmt.Appendf(nil, "document/%06d", n) }

func (s soak) putDocuments(ctx context.Context, first, n int) error {
	return s.db.Update(ctx, func(tx *shoal.Tx) (err error) {
		for i := first; i < first+n && err == nil; i++ {
			value := make([]byte, documentSize)
			_, _ = crand.Read(value) // it never fails
			err = tx.Put(documentKey(i), value)
		}
		return err
	})
}

func (s soak) getDocument(ctx context.Context) error {
	_, err := s.db.Get(ctx, documentKey(rand.N(documents)))
	return err
}

func (s soak) scanDocuments(ctx context.Context) error {
	first := rand.N(documents)
	for _, err := range s.db.Scan(ctx, shoal.Range{Start: documentKey(first), End: documentKey(first + 20)}) {
		if err != nil {
			return err
		}
	}
	return nil
}

// watchWithNewClient connects, watches the counters until one changes, and disconnects.
func (s soak) watchWithNewClient(ctx context.Context) error {
	db, err := shoal.Open(ctx, s.c.Endpoints(), shoal.Options{})
	if err != nil {
		return err
	}
	defer db.Close()
	now, err := db.Now(ctx)
	if err == nil {
		err = s.add(ctx)
	}
	if err != nil {
		return err
	}
	for batch, err := range db.Watch(ctx, shoal.Range{End: loadKey(loadKeys)}, now) {
		if err != nil || len(batch.Changes) > 0 {
			return err
		}
	}
	return ctx.Err()
}

// fail runs the fault with a number, and ends it.
func (s soak) fail(ctx context.Context, n int) {
	f := faults[n%len(faults)]
	victim := map[string]*process.Process{
		"store-killed": s.c.Stores[len(s.c.Stores)-1], "scheduler-killed": s.c.Schedulers[len(s.c.Schedulers)-1],
	}[f.name]
	if victim == nil {
		victim = f.victim(s.t, s.c)
	}
	f.fail(victim)
	wait(ctx, time.After(faultLasts))
	f.recover(victim)
}

var goroutines = regexp.MustCompile(`(?m)^go_goroutines (\d+)`)

// sample returns what the servers use. Each figure is the sum over the stores or the schedulers that are never
// killed, divided by their number, because work moves between them with the leaders.
func (s soak) sample() map[string]int {
	used := make(map[string]int)
	for kind, servers := range map[string][]*process.Process{"store": s.c.Stores, "scheduler": s.c.Schedulers} {
		addresses := map[string][]string{"store": s.c.Status, "scheduler": s.c.Endpoints()}[kind]
		spared := servers[:len(servers)-1]
		for i, p := range spared {
			for what, n := range s.usage(p, addresses[i], fmt.Sprintf("%s-%d", kind, i+1)) {
				used[kind+" "+what] += n / len(spared)
			}
		}
	}
	return used
}

func (s soak) usage(p *process.Process, address, dir string) map[string]int {
	var found [][]byte
	require.Eventually(s.t, func() bool {
		page, _ := s.c.Request(http.MethodGet, "http://"+address+"/metrics", "")
		found = goroutines.FindSubmatch(page)
		return found != nil
	}, requestTimeout, poll)
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.ID()))
	require.NoError(s.t, err)
	files, bytes := 0, 0
	_ = filepath.Walk(filepath.Join(s.c.Dir, dir), func(_ string, info fs.FileInfo, _ error) error {
		if info != nil { // otherwise the file was deleted meanwhile
			files, bytes = files+1, bytes+int(info.Size())
		}
		return nil
	})
	return map[string]int{
		"resident MiB": p.Memory() >> 20, "goroutines": number(s.t, string(found[1])), "descriptors": len(open),
		"files": files, "disk MiB": bytes >> 20,
	}
}
