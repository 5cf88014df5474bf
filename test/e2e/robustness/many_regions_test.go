//go:build e2e

package robustness

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// loaders is the number of concurrent clients that load data.
const loaders = 32

// megabytes returns the amount of data to load into regions of 1 MiB. The small size gives at least 5
// regions.
func megabytes() int { return size.Pick(8, 64) }

// The key space splits while clients load it, and they do not notice: there is no error, and every key is
// readable. Each store is killed in turn under load, and no acknowledged write is lost.
func TestManyRegions(t *testing.T) {
	file := filepath.Join(t.TempDir(), "small.toml")
	require.NoError(t, os.WriteFile(file,
		[]byte("[coprocessor]\nregion-max-size = \"1MiB\"\nregion-split-size = \"700KiB\"\n"), 0o600))
	c := startCluster(t, 3, "--config", file)
	client, err := rawkv.NewClient(context.Background(), c.Endpoints(), config.DefaultConfig().Security)
	require.NoError(t, err)
	defer client.Close()

	begin := time.Now()
	l := &loading{t: t, client: client, each: megabytes() << 20 / loaders / pairSize, pair: pairSize}
	l.load()
	least := megabytes() * 5 / 8
	require.Eventually(t, func() bool { return len(c.Regions()) >= least }, time.Minute, 100*time.Millisecond,
		"%d MB make %d regions", megabytes(), least)
	l.readAll()
	t.Logf("%d MB in %d regions after %s, longest request %s", megabytes(), len(c.Regions()),
		time.Since(begin).Round(time.Millisecond), l.longest())

	var stop atomic.Bool
	var wg sync.WaitGroup
	for id := range loaders {
		wg.Go(func() { l.overwrite(id, &stop) })
	}
	getOn := func() {
		before := l.ops.Load()
		require.Eventually(t, func() bool { return l.ops.Load() > before+1000 }, time.Minute, 10*time.Millisecond,
			"the clients get on")
	}
	for i := range c.Stores {
		getOn()
		c.Stores[i].Kill()
		getOn()
		c.Stores[i].Start()
		c.WaitWhole()
		c.waitServing(i)
	}
	stop.Store(true)
	wg.Wait()
	l.readAll()
	t.Logf("%d regions after the kills, longest request %s", len(c.Regions()), l.longest())
}

// waitServing waits until a store has all its replicas and they have caught up.
func (c *cluster) waitServing(i int) {
	regions := c.Regions()
	require.NotEmpty(c.t, regions)
	for _, one := range regions {
		c.WaitApplied(i, one.ID)
	}
}

// loading is the clients' data: each client has its own keys. The values have pair bytes and contain a
// version.
type loading struct {
	t      *testing.T
	client *rawkv.Client
	each   int
	pair   int
	ops    atomic.Int64
	slow   atomic.Int64
	// pause is how long a client of overwrite waits before each request. Without it, the clients occupy all
	// cores, also while the test only waits for a timeout.
	pause time.Duration
	// versions are the last acknowledged versions, by client and key.
	versions [loaders][]int
}

const pairSize = 1024

func loadKey(id, i int) []byte { return fmt.Appendf(nil, "load-%02d-%08d", id, i) }

// value returns data that does not compress, with the version at its end.
func (l *loading) value(id, i, version int) []byte {
	rng := rand.New(rand.NewPCG(uint64(id), uint64(i)))
	value := make([]byte, 0, l.pair)
	for len(value) < l.pair-32 {
		value = binary.LittleEndian.AppendUint64(value, rng.Uint64())
	}
	return fmt.Appendf(value, "%02d-%08d-%08d", id, i, version)
}

// request gives each request a timeout of a minute, as an application would.
func (l *loading) request(what string, id, i int, do func(ctx context.Context) error) {
	begin := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := do(ctx); err != nil {
		l.t.Errorf("%s %s: %v", what, loadKey(id, i), err)
	}
	l.ops.Add(1)
	for took := int64(time.Since(begin)); ; {
		if old := l.slow.Load(); took <= old || l.slow.CompareAndSwap(old, took) {
			return
		}
	}
}

func (l *loading) longest() time.Duration {
	return time.Duration(l.slow.Load()).Round(time.Millisecond)
}

func (l *loading) load() {
	var wg sync.WaitGroup
	for id := range loaders {
		l.versions[id] = make([]int, l.each)
		wg.Go(func() {
			for i := range l.each {
				l.request("put", id, i, func(ctx context.Context) error {
					return l.client.Put(ctx, loadKey(id, i),
						l.value(id, i, 0))
				})
			}
		})
	}
	wg.Wait()
}

// overwrite writes some keys again, and reads them back.
func (l *loading) overwrite(id int, stop *atomic.Bool) {
	rng := rand.New(rand.NewPCG(uint64(id), 1))
	for !stop.Load() && !l.t.Failed() {
		<-time.After(l.pause)
		i := rng.IntN(l.each)
		if rng.IntN(2) == 0 {
			l.verify(id, i)
			continue
		}
		next := l.versions[id][i] + 1
		l.request("put", id, i, func(ctx context.Context) error {
			return l.client.Put(ctx, loadKey(id, i),
				l.value(id, i, next))
		})
		l.versions[id][i] = next
	}
}

func (l *loading) verify(id, i int) {
	l.request("get", id, i, func(ctx context.Context) error {
		got, err := l.client.Get(ctx, loadKey(id, i))
		if err == nil && !bytes.Equal(got, l.value(id, i, l.versions[id][i])) {
			l.t.Errorf("%s ends in %q, version %d was acknowledged", loadKey(id, i), got[max(0, len(got)-32):],
				l.versions[id][i])
		}
		return err
	})
}

func (l *loading) readAll() {
	var wg sync.WaitGroup
	for id := range loaders {
		wg.Go(func() {
			for i := range l.each {
				l.verify(id, i)
			}
		})
	}
	wg.Wait()
}
