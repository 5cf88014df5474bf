//go:build e2e

package operating

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// These tests wait for real timeouts. The unit tests of the machines show the same decisions.

func TestAStoreWithoutSchedulersHandsItsLeadersOver(t *testing.T) {
	size.OnlyFull(t)
	t.Parallel()
	c := process.StartCluster(t, process.Binary(t), 2)
	tap := process.NewTap(t, "unused")
	proxy := tap.Before(process.SchedulerPorts, c.PD())
	dial := func(context.Context, string) (*grpc.ClientConn, error) { return rpc.Dial(proxy, rpc.Security{}) }
	scheduler, err := client.New(t.Context(), c.Endpoints(), dial, zap.NewNop())
	require.NoError(t, err)
	defer scheduler.Close()
	cfg := config.Default()
	cfg.Storage.DataDir, cfg.Server.Addr, cfg.Server.StatusAddr = t.TempDir(), "127.0.0.1:0", ""
	n, err := node.Start(t.Context(), cfg, scheduler, zap.NewNop(), prometheus.NewRegistry())
	require.NoError(t, err)
	defer n.Close()
	leads := func() bool {
		_, leader, err := scheduler.GetRegion(t.Context(), nil)
		return err == nil && leader.GetStoreId() == n.ID()
	}
	c.Run("ctl", "store", "drain", c.Addrs[0])
	c.Run("ctl", "store", "drain", c.Addrs[1])
	require.Eventually(t, leads, patience, poll)
	c.Run("ctl", "config", "set", "halt-scheduling", "true")
	tap.Block(c.PD())
	require.Eventually(t, func() bool {
		var all api.Stores
		return c.Get("http://"+c.PD()+api.Prefix+"/stores", &all) && slices.ContainsFunc(all.Stores,
			func(s api.Store) bool { return s.Store.Id != n.ID() && s.Status.LeaderCount > 0 })
	}, patience, 10*poll)
}

func TestASchedulerThatNoStoreReachesResigns(t *testing.T) {
	size.OnlyFull(t)
	t.Parallel()
	tap := process.NewTap(t, "unused")
	c := process.Setup{Schedulers: 3, Stores: 1, Tap: tap}.Start(t, process.Binary(t))
	var leader api.Member
	require.True(t, c.Get("http://"+c.Endpoints()[0]+api.Prefix+"/leader", &leader))
	p := c.Schedulers[slices.Index(c.Endpoints(), strings.TrimPrefix(leader.ClientURLs[0], "http://"))]
	tap.Block(strings.TrimPrefix(p.Args[slices.Index(p.Args, "--client-urls")+1], "http://"))
	awaitOutput(t, c, "1 region available", "health")
	require.Contains(t, p.Output(), "no store reaches this scheduler")
}
