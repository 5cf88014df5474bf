// Package schedulertest (internal) starts real schedulers on loopback for tests.
package schedulertest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/server"
)

const (
	startBy = 20 * time.Second
	poll    = 5 * time.Millisecond
)

// Config returns the configuration of a single scheduler on free ports, with its data in a directory of the
// test.
func Config(t testing.TB) server.Config {
	t.Helper()
	return server.Config{
		Name: "scheduler", DataDir: t.TempDir(),
		ClientURLs: []string{FreeURL(t)}, PeerURLs: []string{FreeURL(t)},
		Logger: zaptest.NewLogger(t, zaptest.Level(zap.WarnLevel)),
	}
}

// Start starts a scheduler, waits until it leads, and closes it when the test ends.
func Start(t testing.TB, cfg server.Config) *server.Server {
	t.Helper()
	s := Run(t, cfg)
	t.Cleanup(s.Close)
	return s
}

// Run is Start for a test that closes the scheduler itself.
func Run(t testing.TB, cfg server.Config) *server.Server {
	t.Helper()
	s, err := server.New(cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(context.Background(), startBy)
	defer cancel()
	require.NoError(t, s.Start(ctx))
	require.Eventually(t, s.Leads, startBy, poll, "the scheduler does not come to lead")
	return s
}

// FreeURL returns http://127.0.0.1 with a free port.
func FreeURL(t testing.TB) string {
	t.Helper()
	free, err := rpc.FreeAddresses("127.0.0.1", 1)
	require.NoError(t, err)
	return "http://" + free[0]
}

// Group returns the configurations of n schedulers that form a new group, named pd1, pd2, ….
func Group(t testing.TB, n int) []server.Config {
	t.Helper()
	group := make([]server.Config, n)
	var initial []string
	for i := range group {
		group[i] = Config(t)
		group[i].Name = fmt.Sprintf("pd%d", i+1)
		initial = append(initial, group[i].Name+"="+group[i].PeerURLs[0])
	}
	for i := range group {
		group[i].InitialCluster = strings.Join(initial, ",")
	}
	return group
}

// RunGroup starts the schedulers of a group and waits until all of them serve. The caller closes them.
func RunGroup(t testing.TB, group []server.Config) []*server.Server {
	t.Helper()
	servers, errs := make([]*server.Server, len(group)), make([]error, len(group))
	ctx, cancel := context.WithTimeout(context.Background(), startBy)
	defer cancel()
	var starting sync.WaitGroup
	for i, cfg := range group {
		starting.Go(func() {
			if servers[i], errs[i] = server.New(cfg); errs[i] == nil {
				errs[i] = servers[i].Start(ctx)
			}
		})
	}
	starting.Wait()
	for _, err := range errs {
		require.NoError(t, err)
	}
	return servers
}

// Leader waits until one of the schedulers leads and returns it.
func Leader(t testing.TB, servers ...*server.Server) *server.Server {
	t.Helper()
	var leader *server.Server
	require.Eventually(t, func() bool {
		i := slices.IndexFunc(servers, (*server.Server).Leads)
		if i >= 0 {
			leader = servers[i]
		}
		return leader != nil
	}, startBy, poll, "no scheduler comes to lead")
	return leader
}
