//go:build e2e

package integration

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/shoaltest"
)

// Expired values are removed from the disk: they do not return even if the clock is set back.
func TestExpiredValuesAreReclaimed(t *testing.T) {
	// Scans give the worker hints only if most values have expired. With few lasting values, that is still so
	// after the test's clock has interrupted the worker.
	t.Run("by a pass", func(t *testing.T) { testReclaim(t, 20*time.Millisecond, 1500) })
	t.Run("after a scan", func(t *testing.T) { testReclaim(t, time.Hour, 100) })
}

// A store whose clock is far ahead deletes only the values that have also expired by the scheduler's clock.
func TestAClockThatIsAheadDeletesNoValue(t *testing.T) {
	const begin, century = 1_700_000_000, 100 * 365 * 24 * 3600
	second := &atomic.Int64{}
	second.Store(begin)
	c := shoaltest.Start(t, withTTL(config.EnginePebble, second))
	cli, ctx := connect(t, c), context.Background()
	require.NoError(t, cli.PutWithTTL(ctx, []byte("lasting"), []byte("v"), century))
	require.NoError(t, cli.PutWithTTL(ctx, []byte("short"), []byte("v"), 10))
	var found [][]byte
	require.Eventually(t, func() bool {
		second.Store(begin)
		defer second.Store(begin + 2*century)
		var err error
		found, _, err = cli.Scan(ctx, nil, nil, 10)
		return err == nil && len(found) < 2
	}, 45*time.Second, 20*time.Millisecond)
	require.Equal(t, [][]byte{[]byte("lasting")}, found)
}

// testReclaim writes 2,000 values, of which some last, and waits until the others are deleted.
func testReclaim(t *testing.T, interval time.Duration, lasting int) {
	const begin, ttl = 1_700_000_000, 10
	second := &atomic.Int64{}
	second.Store(begin)
	c := shoaltest.Start(t, withTTL(config.EnginePebble, second), func(o *local.Options) {
		o.Config.Storage.TTLCheckPollInterval.Duration = interval
	})
	cli, ctx := connect(t, c), context.Background()
	var keys, values [][]byte
	var ttls []uint64
	for i := range 2000 {
		keys = append(keys, fmt.Appendf(nil, "%04d", i))
		values = append(values, []byte("v"))
		ttls = append(ttls, ttl)
		if i < lasting {
			ttls[i] = 0
		}
	}
	require.NoError(t, cli.BatchPutWithTTL(ctx, keys, values, ttls))
	count := func() int {
		found, _, err := cli.Scan(ctx, nil, nil, 10240)
		require.NoError(t, err)
		return len(found)
	}
	require.Equal(t, 2000, count())
	second.Store(begin + ttl)
	require.Equal(t, lasting, count(), "gone for every reader, at once")
	require.Eventually(t, func() bool {
		second.Store(begin)
		stored := count()
		second.Store(begin + ttl)
		return count() == stored
	}, 45*time.Second, 20*time.Millisecond) // a store's first pass begins after a minute at the latest
}

// Values expire and are written again continuously, by plain puts, while the worker reclaims expired values:
// no acknowledged value is lost.
func TestReclaimSparesWhatIsWrittenAnew(t *testing.T) {
	second := &atomic.Int64{}
	second.Store(1_700_000_000)
	c := shoaltest.Start(t, shoaltest.Stores(1), withTTL(config.EnginePebble, second), func(o *local.Options) {
		o.Config.Storage.TTLCheckPollInterval.Duration = time.Microsecond
	})
	cli, ctx := connect(t, c), context.Background()
	var writers sync.WaitGroup
	for w := range 8 {
		writers.Go(func() {
			for i := range 300 {
				key, value := fmt.Appendf(nil, "w%d-%d", w, i%4), fmt.Appendf(nil, "%d", i)
				err := cli.PutWithTTL(ctx, key, []byte("short"), 1)
				second.Add(2) // all short values have expired
				if err == nil {
					err = cli.Put(ctx, key, value)
				}
				got, getErr := cli.Get(ctx, key)
				if err != nil || getErr != nil || string(got) != string(value) {
					t.Errorf("%s holds %q, written was %q: %v %v", key, got, value, err, getErr)
					return
				}
			}
		})
	}
	writers.Wait()
}

// relabel replaces the labels of all stores.
func relabel(t *testing.T, c *local.Cluster) {
	api, err := pdapi.New(c.PD())
	require.NoError(t, err)
	stores, err := api.Stores(t.Context())
	require.NoError(t, err)
	require.NotEmpty(t, stores)
	for _, s := range stores {
		_, err := api.LabelStore(t.Context(), s.Store.Id, map[string]string{"zone": "z2"}, true)
		require.NoError(t, err)
	}
}

// A store does not start if its TTL mode differs from its data or from the cluster. The message names the
// setting to change, and the store starts after the change.
func TestTTLModeIsTheClusters(t *testing.T) {
	for _, made := range []bool{true, false} {
		t.Run(fmt.Sprint(made), func(t *testing.T) {
			cfg := config.NewTestConfig()
			cfg.Storage.EnableTTL = made
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			c, err := local.Start(ctx, local.Options{Stores: 1, Dir: t.TempDir(), Config: cfg})
			require.NoError(t, err)
			defer c.Close()
			want := fmt.Sprintf("set storage.enable-ttl = %t", made)
			require.NoError(t, c.StopStore(0))
			cfg.Storage.EnableTTL = !made
			require.ErrorContains(t, c.StartStore(ctx, 0), want)
			cfg.Storage.EnableTTL = made
			relabel(t, c)
			require.NoError(t, c.StartStore(ctx, 0), "labels are the operators' and say nothing of it")

			dial := func(_ context.Context, addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, rpc.Security{}) }
			scheduler, err := client.New(ctx, []string{c.PD()}, dial, zap.NewNop())
			require.NoError(t, err)
			defer scheduler.Close()
			other := config.NewTestConfig()
			other.Server.Addr, other.Server.StatusAddr, other.Storage.DataDir = "127.0.0.1:0", "", t.TempDir()
			other.Storage.EnableTTL = !made
			_, err = node.Start(ctx, other, scheduler, zap.NewNop(), prometheus.NewRegistry())
			require.ErrorContains(t, err, want)
			other.Storage.EnableTTL = made
			joined, err := node.Start(ctx, other, scheduler, zap.NewNop(), prometheus.NewRegistry())
			require.NoError(t, err, "the refused start has left nothing behind")
			joined.Close()
		})
	}
}
