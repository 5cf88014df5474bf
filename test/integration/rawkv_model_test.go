//go:build e2e

package integration

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/rawmodel"
)

type rawOption = rawkv.RawOption

// engines are the engines on which the model runs. A nil opener means that every program has the engine.
var engines = map[string]node.Opener{config.EnginePebble: nil}

// TestRawSurfaceAgainstModel compares the client library's whole raw API in TTL mode with plain maps, with a
// clock that the test controls: on every engine, on one replica and on three, while a store stops and starts
// and expired values are reclaimed. Package robustness does the same with kills.
func TestRawSurfaceAgainstModel(t *testing.T) {
	for engine := range engines {
		for _, stores := range []int{1, 3} {
			t.Run(fmt.Sprint(engine, "-", stores), func(t *testing.T) {
				second := &atomic.Int64{}
				second.Store(1_700_000_000)
				c := shoaltest.Start(t, shoaltest.Stores(stores), shoaltest.OnDisk(), withTTL(engine, second))
				ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
				defer cancel()
				clock := &rawmodel.Clock{Now: second.Load, Advance: func(s int64) { second.Add(s) }}
				m := rawmodel.New(ctx, t, connect(t, c).SetAtomicForCAS(true), 20261121, clock)
				for i := range 1000 {
					victim := i / 200 % stores
					if i%200 == 50 {
						c.StopStore(victim)
					}
					if i%200 == 100 || (stores == 1 && i%200 == 50) { // a single store restarts before its scheduler notices
						c.StartStore(victim)
					}
					m.Step(i)
				}
				require.Positive(t, m.Live())
				m.CheckAll()
			})
		}
	}
}

// withTTL makes stores with this engine in TTL mode. They use the given second as their clock, and reclaim
// expired values continuously.
func withTTL(name string, second *atomic.Int64) shoaltest.Option {
	return func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Storage.Engine = name
		o.Config.Storage.EnableTTL = true
		o.Config.Storage.TTLCheckPollInterval.Duration = 20 * time.Millisecond
		o.NodeOptions = []node.Option{
			node.WithEngine(name, engines[name]),
			node.WithWall(func() time.Time { return time.Unix(second.Load(), 0) }),
		}
	}
}
