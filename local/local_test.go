//go:build e2e || racetest

package local_test

import (
	"context"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/errors"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/scheduler/server"
	"github.com/shoal-kv/shoal/test/testkit/connect"
	"github.com/shoal-kv/shoal/test/testkit/leaks"
)

func TestMain(m *testing.M) { leaks.Main(m) }

func start(t *testing.T, opts local.Options) *local.Cluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if opts.Dir == "" {
		opts.Dir = t.TempDir()
	}
	c, err := local.Start(ctx, opts)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	require.NoError(t, c.WaitWhole(ctx))
	return c
}

// PD lists the addresses of all schedulers, every store and scheduler has its directory, and the options
// reach each of them.
func TestThreeSchedulers(t *testing.T) {
	dir := t.TempDir()
	c := start(t, local.Options{
		Dir: dir, Stores: 2, Schedulers: 3, InMemory: true,
		Scheduler: server.Config{MaxReplicas: 1},
	})
	require.Len(t, strings.Split(c.PD(), ","), 3)
	require.Len(t, c.Addrs(), 2)
	for _, name := range []string{"scheduler-1", "scheduler-2", "scheduler-3", "store-1", "store-2"} {
		require.DirExists(t, filepath.Join(dir, name))
	}
	c.Close()
	require.ErrorContains(t, c.StartStore(t.Context(), 0), "the cluster is closed")
}

// Operating systems assign ports from 32768 on. Another socket could take such a port from a stopped store.
func TestNoStoreHasAnEphemeralPort(t *testing.T) {
	c := start(t, local.Options{Stores: 1, InMemory: true})
	require.NoError(t, c.AddStore(t.Context(), "added", local.Listen{Addr: "127.0.0.1:0", Other: "127.0.0.1:0"}))
	stores, err := connect.To(t, c.PD()).API().Stores(t.Context())
	require.NoError(t, err)
	require.Len(t, stores, 2)
	for _, s := range stores {
		for _, addr := range []string{s.Store.Address, s.Store.StatusAddress} {
			require.Less(t, netip.MustParseAddrPort(addr).Port(), uint16(32768), addr)
		}
	}
}

func TestPartsListenWhereTheyAreTold(t *testing.T) {
	first := start(t, local.Options{Stores: 1, InMemory: true})
	scheduler, store := first.PD(), first.Addrs()[0]
	first.Close()
	again := start(t, local.Options{Stores: 1, InMemory: true, Listen: func(part string) local.Listen {
		l := local.Listen{Addr: scheduler, Other: "127.0.0.1:0"}
		if part == local.StoreName(0) {
			l.Addr = store
		}
		return l
	}})
	require.Equal(t, scheduler, again.PD())
	require.Equal(t, []string{store}, again.Addrs())
}

// A failed start names the store or scheduler and the cause, and leaves nothing running.
func TestAPartThatCannotStart(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, taken.Close()) }()
	for _, part := range []string{"scheduler", "store-1"} {
		_, err := local.Start(t.Context(), local.Options{
			Dir: t.TempDir(), Stores: 1, InMemory: true,
			Listen: func(name string) local.Listen {
				if name == part {
					return local.Listen{Addr: taken.Addr().String(), Other: "127.0.0.1:0"}
				}
				return local.Listen{Addr: "127.0.0.1:0", Other: "127.0.0.1:0"}
			},
		})
		require.ErrorContains(t, err, part+": ")
		require.ErrorContains(t, err, "address already in use")
	}
}

func TestBadOptionsAreNamed(t *testing.T) {
	cfg := config.NewTestConfig()
	cfg.Raftstore.HeartbeatTicks = 0
	_, err := local.Start(t.Context(), local.Options{Dir: t.TempDir(), InMemory: true, Config: cfg})
	require.ErrorContains(t, err, "store-1: invalid configuration: raftstore.raft-heartbeat-ticks is 0")

	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	_, err = local.Start(t.Context(), local.Options{Dir: file})
	require.ErrorContains(t, err, "not a directory")
}

// TestAStartIsGivenUp cancels a start while its schedulers wait for each other.
func TestAStartIsGivenUp(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	_, err := local.Start(ctx, local.Options{
		Dir: t.TempDir(), Schedulers: 3, InMemory: true,
		Listen: func(name string) local.Listen {
			if name == "scheduler-3" {
				<-ctx.Done()
			}
			return local.Listen{Addr: "127.0.0.1:0", Other: "127.0.0.1:0"}
		},
	})
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

// TestAFailureIsTold breaks the disk of one store.
func TestAFailureIsTold(t *testing.T) {
	cfg := config.NewTestConfig()
	cfg.Storage.Engine = config.EngineBadger
	broken := make(chan func(error), 4)
	c := start(t, local.Options{Stores: 1, Config: cfg, NodeOptions: []node.Option{
		node.WithEngine(config.EngineBadger, func(_ string, _ int64, _ *config.Config, _ *zap.Logger,
			onFatal func(error),
		) (engine.Engine, func() uint64, error) {
			broken <- onFatal
			return memdb.New(), func() uint64 { return 0 }, nil
		}),
	}})
	(<-broken)(errors.New("the disk is on fire"))
	select {
	case err := <-c.Fatal():
		require.ErrorContains(t, err, "store-1 cannot go on: ")
		require.ErrorContains(t, err, "the disk is on fire")
	case <-time.After(30 * time.Second):
		require.Fail(t, "nobody was told")
	}
}

// The operating system would take the URL for the relative path s3:/bucket/x.
func TestLibrariesRefuseAURLAsTheirDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	const url = "s3://bucket/x"
	_, cluster := local.Start(t.Context(), local.Options{Dir: url})
	_, db := pebbledb.Open(pebbledb.Options{Dir: url})
	for _, err := range []error{cluster, db} {
		require.ErrorContains(t, err, "is a URL")
	}
	require.NoDirExists(t, "s3:")
}
