//go:build e2e

package integration

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	brpb "github.com/pingcap/kvproto/pkg/brpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/watch"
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

// A store whose clock is far ahead omits no value from a backup, or from a watcher's present values.
func TestAClockThatIsAheadOmitsNoValueFromCopies(t *testing.T) {
	const month = 30 * 24 * 3600
	second := &atomic.Int64{}
	second.Store(time.Now().Unix() - month)
	c := shoaltest.Start(t, shoaltest.Stores(1), withTTL(config.EnginePebble, second))
	cli, ctx := connect(t, c), t.Context()
	require.NoError(t, cli.PutWithTTL(ctx, []byte("expired"), []byte("v"), 10))
	require.NoError(t, cli.PutWithTTL(ctx, []byte("lasting"), []byte("v"), 2*month))
	second.Add(12 * month)

	t.Run("backup", func(t *testing.T) {
		conn, err := grpc.NewClient(c.Addrs()[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
		require.NoError(t, err)
		defer conn.Close()
		pd, err := pdapi.New(c.PD())
		require.NoError(t, err)
		region, err := pd.RegionOf(ctx, []byte("lasting"))
		require.NoError(t, err)
		sum, err := backup.SumUp(ctx, conn, &brpb.BackupRequest{IsRawKv: true, Context: &kvrpcpb.Context{
			RegionId:    region.ID,
			RegionEpoch: &metapb.RegionEpoch{ConfVer: region.Epoch.ConfVer, Version: region.Epoch.Version},
			Peer:        &metapb.Peer{Id: region.Peers[0].ID, StoreId: region.Peers[0].StoreID},
		}})
		require.NoError(t, err)
		require.EqualValues(t, 1, sum.Expiring.Rows)
		require.InDelta(t, time.Now().Unix(), sum.Time, 3600, "remaining TTLs count from this time")
	})
	t.Run("watcher", func(t *testing.T) {
		var present []string
		complete := errors.New("the present values are complete")
		require.ErrorIs(t, watch.Follow(ctx, []string{c.PD()}, watch.Options{}, func(b watch.Batch) error {
			for _, change := range b.Changes {
				present = append(present, string(change.Key))
			}
			if b.Resolved > 0 {
				return complete
			}
			return nil
		}), complete)
		require.Equal(t, []string{"lasting"}, present)
	})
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
