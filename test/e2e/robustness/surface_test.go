//go:build e2e

package robustness

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	tikvconfig "github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/test/testkit/rawmodel"
)

// TestRawSurfaceUnderKills compares the client library's whole raw API with plain maps, while the store that
// leads is killed (SIGKILL) and started again: on each engine, on one replica and on three, with and without
// TTL mode.
//
// Two known losses of badger are not covered: an acknowledged write at the rotation of a value log (which
// this small amount of data does not reach), and losses after a power failure or in a damaged file. When only
// the process is killed, neither engine loses anything.
func TestRawSurfaceUnderKills(t *testing.T) {
	for _, tc := range []struct {
		engine string
		stores int
		ttl    bool
	}{
		{config.EnginePebble, 1, true},
		{config.EnginePebble, 3, false},
		{config.EngineBadger, 1, false},
		{config.EngineBadger, 3, true},
	} {
		t.Run(fmt.Sprintf("%s-%d", tc.engine, tc.stores), func(t *testing.T) {
			c := startCluster(t, tc.stores, "--config", configFile(t, tc.ttl), "--engine", tc.engine)
			client, err := rawkv.NewClient(context.Background(), c.Endpoints(), tikvconfig.DefaultConfig().Security)
			require.NoError(t, err)
			defer client.Close()
			ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
			defer cancel()
			var clock *rawmodel.Clock
			if tc.ttl {
				clock = &rawmodel.Clock{Now: func() int64 { return time.Now().Unix() }}
			}
			m := rawmodel.New(ctx, t, client.SetAtomicForCAS(true), 20261122, clock)
			c.drive(m)
		})
	}
}

// drive kills the leader repeatedly. In a cluster of several stores, the killed one stays down for some time.
func (c *cluster) drive(m *rawmodel.Model) {
	const steps, cycle, away = 600, 200, 50
	region, victim := c.Regions()[0].ID, 0
	for i := range steps {
		switch i % cycle {
		case away:
			victim = c.Leading(0)
			c.Stores[victim].Kill()
			if len(c.Stores) == 1 {
				c.Stores[victim].Start()
			}
		case 2 * away:
			if len(c.Stores) > 1 {
				c.Stores[victim].Start()
				c.WaitApplied(victim, region)
			}
		}
		m.Step(i)
	}
	require.Positive(c.t, m.Live())
	m.CheckAll()
}

// configFile makes raft faster than usual, and makes stores in TTL mode continuously reclaim expired values.
func configFile(t *testing.T, ttl bool) string {
	cfg := config.NewTestConfig()
	cfg.Storage.EnableTTL = ttl
	cfg.Storage.TTLCheckPollInterval.Duration = 100 * time.Millisecond
	text, err := cfg.TOML()
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "store.toml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}
