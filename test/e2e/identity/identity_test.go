//go:build e2e

// Package identity starts stores on copied directories and at each other's addresses, which administrators
// may do by accident.
package identity

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/scheduler/schedulertest"
)

const anyAddr = "127.0.0.1:0"

// rig has a scheduler and starts stores on given directories.
type rig struct {
	t   *testing.T
	url string
}

func newRig(t *testing.T) *rig {
	return &rig{t, schedulertest.Start(t, schedulertest.Config(t)).ClientURL()}
}

// start runs a store until stop is called. It fails if the store does not start.
func (r *rig) start(dir, addr string) (n *node.Node, stop func(), err error) {
	cfg := config.Default()
	cfg.Storage.DataDir, cfg.Server.Addr, cfg.Server.StatusAddr, cfg.PD.Endpoints = dir, addr, anyAddr, []string{r.url}
	require.NoError(r.t, cfg.Validate())
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	logger := zaptest.NewLogger(r.t, zaptest.Level(zap.WarnLevel))
	dial := func(_ context.Context, addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, rpc.Security{}) }
	scheduler, err := client.New(ctx, cfg.PD.Endpoints, dial, logger)
	require.NoError(r.t, err)
	n, err = node.Start(ctx, cfg, scheduler, logger, prometheus.NewRegistry())
	if err != nil {
		scheduler.Close()
		return nil, nil, err
	}
	return n, func() { n.Close(); scheduler.Close() }, nil
}

func (r *rig) mustStart(dir, addr string) (*node.Node, func()) {
	r.t.Helper()
	n, stop, err := r.start(dir, addr)
	require.NoError(r.t, err)
	return n, stop
}

func (r *rig) copyOf(dir string) string {
	copied := filepath.Join(r.t.TempDir(), "copy")
	require.NoError(r.t, os.CopyFS(copied, os.DirFS(dir)))
	return copied
}

// Of two copies of a directory, the one that starts first is the store. The cluster rejects the other one,
// whether the first still serves or not.
func TestACopiedDirectoryStaysOut(t *testing.T) {
	t.Parallel()
	r, dir := newRig(t), t.TempDir()
	_, stop := r.mustStart(dir, anyAddr)
	stop()
	copied := r.copyOf(dir)
	_, stop = r.mustStart(dir, anyAddr)
	_, _, err := r.start(copied, anyAddr)
	require.ErrorContains(t, err, "this data directory is an older copy of store")
	stop()
	_, _, err = r.start(copied, anyAddr)
	require.ErrorContains(t, err, "this data directory is an older copy of store")
	_, stop = r.mustStart(dir, anyAddr)
	stop()
}

// A backup that replaces the latest directory lacks the votes and entries that the store has acknowledged
// since. One log line reports this and says what to do.
func TestAnOlderCopyPutBackIsTold(t *testing.T) {
	t.Parallel()
	r, dir := newRig(t), t.TempDir()
	n, stop := r.mustStart(dir, anyAddr)
	stop()
	backup := r.copyOf(dir)
	_, stop = r.mustStart(dir, anyAddr)
	stop()
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.Rename(backup, dir))
	_, _, err := r.start(dir, anyAddr)
	require.ErrorContains(t, err, fmt.Sprintf("this data directory is an older copy of store %d's", n.ID()))
	require.ErrorContains(t, err, fmt.Sprintf("remove the store with `shoal ctl store delete %d --force`", n.ID()))
	require.NotContains(t, err.Error(), "\n")
}

// Two stores restart with each other's address, one after the other.
func TestStoresSwapAddresses(t *testing.T) {
	t.Parallel()
	r, dirs := newRig(t), [2]string{t.TempDir(), t.TempDir()}
	a, stopA := r.mustStart(dirs[0], anyAddr)
	b, stopB := r.mustStart(dirs[1], anyAddr)
	stopA()
	_, _, err := r.start(dirs[0], b.Addr())
	require.Error(t, err, "the other store listens there")
	stopB()
	a2, stopA := r.mustStart(dirs[0], b.Addr())
	defer stopA()
	b2, stopB := r.mustStart(dirs[1], a.Addr())
	defer stopB()
	require.Equal(t, a.ID(), a2.ID())
	require.Equal(t, b.ID(), b2.ID())
}
