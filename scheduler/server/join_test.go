//go:build e2e

package server_test

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/schedulertest"
	"github.com/shoal-kv/shoal/scheduler/server"
)

// A single scheduler becomes a group of three, one member at a time. Each new member needs the flag only
// once, and the group survives the loss of its first member.
func TestJoin(t *testing.T) {
	t.Parallel()
	first := schedulertest.Config(t)
	first.Logger = zap.NewNop()
	a := schedulertest.Run(t, first)
	ctx, cancel := context.WithTimeout(context.Background(), 3*soon)
	defer cancel()
	g := &trio{t: t, ctx: ctx, all: []*server.Server{a}}
	_, err := g.connect(a).Bootstrap(ctx, &pdpb.BootstrapRequest{
		Header: g.header(), Store: firstStore(),
		Region: firstRegion(),
	})
	require.NoError(t, err)

	join := func(name string) server.Config {
		cfg := schedulertest.Config(t)
		cfg.Name, cfg.Join, cfg.Logger = name, first.ClientURLs[0], zap.NewNop()
		return cfg
	}
	run := func(cfg server.Config) *server.Server {
		s, err := server.New(cfg)
		require.NoError(t, err)
		require.NoError(t, s.Start(ctx))
		require.Equal(t, a.ClusterID(), s.ClusterID())
		return s
	}
	second, third := join("second"), join("third")
	b := run(second)
	c := run(third)
	require.FileExists(t, filepath.Join(third.DataDir, "join"))

	refuse := func(cfg server.Config, want string) {
		t.Helper()
		s, err := server.New(cfg)
		if err == nil {
			err = s.Start(ctx)
		}
		require.ErrorContains(t, err, want)
	}
	refuse(join("second"), "it has a member named second already")
	twin := join("fourth")
	twin.AdvertisePeerURLs = third.PeerURLs
	refuse(twin, "its member third has the peer URL "+third.PeerURLs[0]+" already")
	self := join("fourth")
	self.Join = self.ClientURLs[0]
	refuse(self, "cannot join itself")
	both := join("fourth")
	both.InitialCluster = "fourth=" + both.PeerURLs[0]
	refuse(both, "either joins a running group or begins one")

	c.Close()
	third.Join = ""
	c = run(third)
	require.Eventually(t, func() bool {
		res, err := g.connect(c).GetMembers(ctx, &pdpb.GetMembersRequest{})
		return err == nil && len(res.GetMembers()) == 3 && res.GetLeader() != nil
	}, soon, poll)
	a.Close()
	leader := schedulertest.Leader(t, b, c)
	res, err := g.connect(leader).GetStore(ctx, &pdpb.GetStoreRequest{Header: g.header(), StoreId: 1})
	require.NoError(t, err)
	require.Equal(t, metapb.StoreState_Up, res.GetStore().GetState())
	b.Close()
	c.Close()
}

// Members that are started together join one at a time.
func TestMembersJoinTogether(t *testing.T) {
	t.Parallel()
	first := schedulertest.Config(t)
	first.Logger = zap.NewNop()
	a := schedulertest.Run(t, first)
	ctx, cancel := context.WithTimeout(context.Background(), 3*soon)
	defer cancel()
	var joining sync.WaitGroup
	joined, errs := make([]*server.Server, 2), make([]error, 2)
	for i, name := range []string{"second", "third"} {
		cfg := schedulertest.Config(t)
		cfg.Name, cfg.Join, cfg.Logger = name, first.ClientURLs[0], zap.NewNop()
		joining.Go(func() {
			if joined[i], errs[i] = server.New(cfg); errs[i] == nil {
				errs[i] = joined[i].Start(ctx)
			}
		})
	}
	joining.Wait()
	for i, err := range errs {
		require.NoError(t, err)
		defer joined[i].Close()
	}
	a.Close()
}

// A member that stopped between its addition and its first start needs only the same command again.
func TestJoinIsFinishedAfterACrash(t *testing.T) {
	t.Parallel()
	first := schedulertest.Config(t)
	first.Logger = zap.NewNop()
	a := schedulertest.Run(t, first)
	cfg := schedulertest.Config(t)
	cfg.Name, cfg.Join, cfg.Logger = "second", first.ClientURLs[0], zap.NewNop()
	_, err := a.Etcd().MemberAdd(context.Background(), cfg.PeerURLs)
	require.NoError(t, err)

	// No other member may join before that: the group of two could never have a majority.
	ctx, cancel := context.WithTimeout(context.Background(), soon)
	defer cancel()
	other := schedulertest.Config(t)
	other.Name, other.Join = "other", first.ClientURLs[0]
	s, err := server.New(other)
	require.NoError(t, err)
	short, end := context.WithTimeout(ctx, 200*poll)
	defer end()
	require.ErrorContains(t, s.Start(short), "was added but has never run")
	require.NoFileExists(t, filepath.Join(other.DataDir, "join"))

	s, err = server.New(cfg)
	require.NoError(t, err)
	require.NoError(t, s.Start(ctx))
	require.Equal(t, a.ClusterID(), s.ClusterID())
	s.Close()
	a.Close()
	require.NoError(t, os.RemoveAll(cfg.DataDir))
}

// A member that was added and has never run finds its group even if all members have moved in the meantime,
// including itself. The file that it saved when it was added has only the former addresses.
func TestAnAddedMemberFindsAGroupThatHasMoved(t *testing.T) {
	t.Parallel()
	first := schedulertest.Config(t)
	first.Logger = zap.NewNop()
	a := schedulertest.Run(t, first)
	cfg := schedulertest.Config(t)
	cfg.Name, cfg.Logger = "second", zap.NewNop()
	r := &rig{t: t, s: a}
	_, err := r.etcd().MemberAddAsLearner(t.Context(), cfg.PeerURLs)
	require.NoError(t, err)
	saved := first.Name + "=" + first.PeerURLs[0] + ",second=" + cfg.PeerURLs[0]
	require.NoError(t, os.WriteFile(filepath.Join(cfg.DataDir, "join"), []byte(saved), 0o600))
	a.Close()

	moved := schedulertest.Config(t)
	moved.Name, moved.DataDir, moved.Logger = first.Name, first.DataDir, zap.NewNop()
	a = schedulertest.Run(t, moved)
	cfg.PeerURLs, cfg.Join = []string{schedulertest.FreeURL(t)}, moved.ClientURLs[0]
	ctx, cancel := context.WithTimeout(t.Context(), 3*soon)
	defer cancel()
	s, err := server.New(cfg)
	require.NoError(t, err)
	require.NoError(t, s.Start(ctx))
	require.Equal(t, a.ClusterID(), s.ClusterID())
	s.Close()
	a.Close()
}
