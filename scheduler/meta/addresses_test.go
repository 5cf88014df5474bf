//go:build e2e

package meta_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/meta"
	"github.com/shoal-kv/shoal/scheduler/schedulertest"
)

// movable is a group of three whose members can be started at other addresses.
type movable struct {
	t     *testing.T
	cfgs  []meta.Config
	nodes []*meta.Member
}

func newMovable(t *testing.T) *movable {
	g := &movable{t: t}
	for _, name := range []string{"a", "b", "c"} {
		cfg := config(t, &clock{})
		cfg.Name, cfg.Logger = name, zap.NewNop()
		g.cfgs = append(g.cfgs, cfg)
	}
	g.start("")
	return g
}

// start starts all members at the same time. Their initial-cluster has the current addresses, followed by
// more.
func (g *movable) start(more string) {
	group := ""
	for _, cfg := range g.cfgs {
		group += "," + cfg.Name + "=" + cfg.PeerURLs[0]
	}
	started := make([]chan *meta.Member, len(g.cfgs))
	for i := range g.cfgs {
		g.cfgs[i].InitialCluster = group[1:] + more
		started[i] = make(chan *meta.Member, 1)
		go func() { started[i] <- start(g.t, g.cfgs[i]) }()
	}
	g.nodes = nil
	for _, s := range started {
		g.nodes = append(g.nodes, <-s)
	}
}

func (g *movable) close() {
	for _, n := range g.nodes {
		n.Close()
	}
}

func (g *movable) move(i int, peer string) {
	g.cfgs[i].PeerURLs, g.cfgs[i].AdvertisePeerURLs = []string{peer}, []string{peer}
}

// registered waits until every member knows the current peer URLs of all.
func (g *movable) registered() {
	g.t.Helper()
	require.Eventually(g.t, func() bool {
		for _, n := range g.nodes {
			for i, m := range n.Members() {
				if m.Name != g.cfgs[i].Name || !slices.Equal(m.PeerURLs, g.cfgs[i].PeerURLs) {
					return false
				}
			}
		}
		return true
	}, soon, poll)
}

// A member that starts at another address registers it. Its initial cluster may have the old ones.
func TestAMemberMoves(t *testing.T) {
	t.Parallel()
	g := newMovable(t)
	defer g.close()
	g.nodes[1].Close()
	g.move(1, schedulertest.FreeURL(t))
	g.nodes[1] = start(t, g.cfgs[1])
	g.registered()
}

// All members start at other addresses: two have exchanged theirs, and the third one's is new. They find each
// other, with their previous data. The names of members that were replaced add no member.
func TestAllMembersMove(t *testing.T) {
	t.Parallel()
	g := newMovable(t)
	l := campaign(t, g.nodes[slices.IndexFunc(g.nodes, leadsEtcd)])
	require.NoError(t, l.Store().Write(meta.Put("a", []byte("1"))))
	l.Resign()
	g.close()
	a, b := g.cfgs[0].PeerURLs[0], g.cfgs[1].PeerURLs[0]
	g.move(0, b)
	g.move(1, a)
	g.move(2, schedulertest.FreeURL(t))
	g.start(",replaced=" + schedulertest.FreeURL(t))
	defer g.close()
	g.registered()
	l = campaign(t, g.nodes[slices.IndexFunc(g.nodes, leadsEtcd)])
	defer l.Resign()
	value, err := l.Store().Load(t.Context(), "a")
	require.NoError(t, err)
	require.Equal(t, "1", string(value))
}

func leadsEtcd(n *meta.Member) bool {
	m, ok := n.EtcdLeader()
	return ok && m.ID == n.Self().ID
}

// A single member that has moved accepts a second member.
func TestASingleMemberMovesAndIsJoined(t *testing.T) {
	t.Parallel()
	first := config(t, &clock{})
	start(t, first).Close()
	peer := []string{schedulertest.FreeURL(t)}
	first.PeerURLs, first.AdvertisePeerURLs = peer, peer
	n := start(t, first)
	defer n.Close()
	require.Equal(t, peer, n.Self().PeerURLs, "who joins is told the URLs that are registered by now")
	second := config(t, &clock{})
	second.Name, second.Join, second.Logger = "two", first.ClientURLs[0], zap.NewNop()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	joined, err := meta.Start(ctx, second)
	require.NoError(t, err)
	require.Len(t, joined.Members(), 2)
	joined.Close()
}
