//go:build e2e

package server_test

import (
	"path/filepath"
	"testing"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/scheduler/schedulertest"
	"github.com/shoal-kv/shoal/scheduler/server"
)

// Two of three schedulers are permanently lost. The third continues alone with its data, and two new ones
// join it. It never allocates an id or timestamp that the lost ones have allocated. The setting may remain in
// the configuration, because it acts only once.
func TestForceNewCluster(t *testing.T) {
	t.Parallel()
	g := newTrio(t, func(cfg *server.Config) { cfg.Logger = zap.NewNop() })
	leader, followers := g.roles()
	_, err := g.connect(leader).Bootstrap(g.ctx, &pdpb.BootstrapRequest{
		Header: g.header(), Store: firstStore(),
		Region: firstRegion(),
	})
	require.NoError(t, err)
	cluster := leader.ClusterID()
	oldID, oldTS := granted(t, leader)
	cfg := g.configs[1]
	for i := range g.configs {
		if g.all[i] == followers[0] {
			cfg = g.configs[i]
		}
	}
	core, logs := observer.New(zap.InfoLevel)
	cfg.ForceNewCluster, cfg.Logger = true, zap.New(core)
	force := func() (*server.Server, error) {
		s, err := server.New(cfg)
		require.NoError(t, err)
		return s, s.Start(g.ctx)
	}
	survivor, err := clientv3.New(clientv3.Config{Endpoints: []string{followers[0].ClientURL()}, Logger: zap.NewNop()})
	require.NoError(t, err)
	_, err = survivor.Get(g.ctx, "any") // linearizable: from now on the survivor has all earlier writes
	require.NoError(t, err)
	require.NoError(t, survivor.Close())
	followers[0].Close()
	_, err = force()
	require.ErrorContains(t, err, "force-new-cluster would split the group: its member ")
	leader.Close()
	followers[1].Close()
	g.all = nil

	s, err := force()
	require.NoError(t, err)
	require.Eventually(t, s.Leads, soon, poll)
	require.Equal(t, cluster, s.ClusterID())
	id, ts := granted(t, s)
	require.Greater(t, id, oldID+100_000, "the survivor may have missed any number of them")
	require.Greater(t, ts, oldTS)
	require.Equal(t, 1, logs.FilterMessageSnippet("the recovery skips the timestamps").Len())
	require.Zero(t, logs.FilterMessageSnippet("ahead of the clock").Len(), "no clock is wrong")

	all := []*server.Server{s}
	for _, name := range []string{"new1", "new2"} {
		joining := schedulertest.Config(t)
		joining.Name, joining.Join, joining.Logger = name, s.ClientURL(), zap.NewNop()
		next, err := server.New(joining)
		require.NoError(t, err)
		require.NoError(t, next.Start(g.ctx))
		all = append(all, next)
	}
	s.Close()
	all[0], err = force()
	require.NoError(t, err)
	g.all = all
	leader, _ = g.roles()
	members, err := g.connect(leader).GetMembers(g.ctx, &pdpb.GetMembersRequest{})
	require.NoError(t, err)
	require.Len(t, members.GetMembers(), 3, "what joined since is not thrown out")
	next, later := granted(t, leader)
	require.Greater(t, next, id)
	require.Less(t, next, id+100_000, "ids are skipped once")
	require.Greater(t, later, ts)
	client := g.connect(leader)
	// On a busy machine the leadership may move once more; then the member forwards the request.
	require.Eventually(t, func() bool {
		store, err := client.GetStore(g.ctx, &pdpb.GetStoreRequest{Header: g.header(), StoreId: 1})
		return err == nil && store.GetStore().GetAddress() == firstStore().Address
	}, soon, poll)

	all[0].Close()
	cfg.ForceNewCluster = false
	all[0], err = force()
	require.NoError(t, err)
	require.NoFileExists(t, filepath.Join(cfg.DataDir, "force-new-cluster"),
		"it can be forced again, should it come to that")
	require.DirExists(t, filepath.Join(cfg.DataDir, "member"))
}
