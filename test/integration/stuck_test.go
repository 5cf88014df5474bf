//go:build e2e

package integration

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/shoaltest"
	testconnect "github.com/shoal-kv/shoal/test/testkit/connect"
)

// With TTLs, each request reads the store's wall clock. That clock hangs here, and raft does not use it. The
// region is idle, so no request wakes its leader.
func TestAStuckStoreHandsItsRegionsOverAndIsNamed(t *testing.T) {
	t.Parallel()
	var stuck atomic.Uint64
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	defer release()
	c := shoaltest.Start(t, func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Storage.EnableTTL = true
		o.NodeOptions = append(o.NodeOptions, func(n *node.Node) {
			node.WithWall(func() time.Time {
				if id := stuck.Load(); id != 0 && id == n.ID() {
					<-released
				}
				return time.Now()
			})(n)
		})
	})
	cli, cluster := connect(t, c), testconnect.To(t, c.PD())
	require.NoError(t, cli.Put(t.Context(), []byte("a"), []byte("1")))
	scheduler, err := cluster.Scheduler(t.Context())
	require.NoError(t, err)
	leader := func() uint64 {
		_, peer, _ := scheduler.GetRegion(t.Context(), []byte("a"))
		return peer.GetStoreId()
	}
	named := func() bool {
		health, _ := cluster.API().ClusterHealth(t.Context())
		return strings.Contains(fmt.Sprint(health.Findings), fmt.Sprintf("store %d is stuck", stuck.Load()))
	}
	stuck.Store(leader())
	require.NotZero(t, stuck.Load())

	require.Eventually(t, named, time.Minute, 100*time.Millisecond)
	require.Eventually(t, func() bool { return leader() != stuck.Load() }, time.Minute, 100*time.Millisecond)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, connect(t, c).Put(ctx, []byte("a"), []byte("2")))

	release()
	require.Eventually(t, func() bool { return !named() }, time.Minute, 100*time.Millisecond)
}
