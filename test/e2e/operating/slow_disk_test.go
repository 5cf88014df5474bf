//go:build e2e

package operating

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/cli/daemon"
	"github.com/shoal-kv/shoal/cli/storecmd"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// A store's disk becomes slow. The scheduler notices this and transfers the leadership of the store's
// regions, and then the clients' writes are as fast as before.
func TestLeadersLeaveASlowDisk(t *testing.T) {
	file := filepath.Join(t.TempDir(), "store.toml")
	// A leader whose log write hangs leaves by itself, but not before an election timeout. The write
	// that begins a new segment can take several slow syncs, and the scheduler must act first.
	const settings = "[raftstore]\npd-store-heartbeat-tick-interval = \"200ms\"\nraft-election-timeout-ticks = 40\n"
	require.NoError(t, os.WriteFile(file, []byte(settings), 0o600))
	c := process.StartCluster(t, process.Binary(t), 3, "--config", file)
	l := newLoad(t, rawRequests(t, c))
	l.start(50)
	l.getsOn(50)
	slow := c.Stores[0]
	slow.Stop()
	slow.Bin = os.Args[0] // see TestMain
	slow.Start()
	require.Eventually(t, func() bool { return c.CaughtUp(0) }, patience, poll)

	c.Lead(0)
	require.Eventually(t, func() bool { return c.Leading(1) == 0 }, patience, poll, "the store leads")
	require.NoError(t, os.WriteFile(filepath.Join(c.Dir, "store-1", slowNow), nil, 0o600))
	require.Eventually(t, func() bool { return c.Leading(0) > 0 }, 2*patience, time.Second, "another store leads")
	require.Contains(t, c.Run("ctl", "operator", "history"), "evict-slow-store")
	l.during("afterwards")
	l.getsOn(50)
	l.end(calm)
}

const (
	// slowNow is a file in a store's directory: while it exists, the disk is slow.
	slowNow = "SLOW"
	// slowSync is the duration of a sync while the disk is slow.
	slowSync = 600 * time.Millisecond
)

// storeOnSlowDisk works like `shoal store`, except for the disk of its raft log.
func storeOnSlowDisk(args []string) error {
	cmd := storecmd.Command(func(ctx context.Context, cfg *config.Config, logger *log.Logger,
		registry *prometheus.Registry,
	) (daemon.Service, error) {
		dial := func(_ context.Context, addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, rpc.Security{}) }
		scheduler, err := client.New(ctx, cfg.PD.Endpoints, dial, logger.Logger)
		if err != nil {
			return nil, err
		}
		return node.Start(ctx, cfg, scheduler, logger.Logger, registry, node.WithLogFS(slowDisk{dir: cfg.Storage.DataDir}))
	}, nil)
	cmd.SetArgs(args)
	return cmd.Execute()
}

// slowDisk delays each sync of a log while slowNow is in dir.
type slowDisk struct {
	segmentlog.OS
	dir string
}

func (d slowDisk) Open(name string) (segmentlog.File, error) {
	f, err := d.OS.Open(name)
	return slowFile{f, d.dir}, err
}

type slowFile struct {
	segmentlog.File
	dir string
}

func (f slowFile) Sync() error {
	if _, err := os.Stat(filepath.Join(f.dir, slowNow)); err == nil {
		<-time.After(slowSync)
	}
	return f.File.Sync()
}
