package meta_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/meta"
)

func startThree(t *testing.T, change func(*meta.Config)) []*meta.Member {
	var cfgs []meta.Config
	group := ""
	for i := range 3 {
		cfg := config(t, &clock{})
		cfg.Name, cfg.Logger = fmt.Sprintf("m%d", i), zap.NewNop()
		change(&cfg)
		group += "," + cfg.Name + "=" + cfg.PeerURLs[0]
		cfgs = append(cfgs, cfg)
	}
	nodes := make(chan *meta.Member, 3)
	for _, cfg := range cfgs {
		cfg.InitialCluster = group[1:]
		go func() { nodes <- start(t, cfg) }()
	}
	return []*meta.Member{<-nodes, <-nodes, <-nodes}
}

// etcdLeader waits until all members agree on etcd's leader, and returns it first.
func etcdLeader(t *testing.T, nodes ...*meta.Member) (leader *meta.Member, others []*meta.Member) {
	require.Eventually(t, func() bool {
		leader, others = nil, nil
		for _, n := range nodes {
			m, ok := n.EtcdLeader()
			first, _ := nodes[0].EtcdLeader()
			switch {
			case !ok || m.ID != first.ID:
				return false
			case m.ID == n.Self().ID:
				leader = n
			default:
				others = append(others, n)
			}
		}
		return leader != nil
	}, soon, poll)
	return leader, others
}

// One of three members leads. After it has stopped another one leads, and reads what was written.
func TestThreeMembersFailOver(t *testing.T) {
	all := startThree(t, func(cfg *meta.Config) { cfg.Lease = 10 * time.Second })
	require.Equal(t, all[0].ClusterID(), all[1].ClusterID())
	require.Equal(t, all[0].ClusterID(), all[2].ClusterID())

	type won struct {
		node *meta.Member
		l    *meta.Leadership
	}
	ctx, cancel := context.WithCancel(context.Background())
	wins := make(chan won, 3)
	ended := make(chan struct{}, 3)
	for _, n := range all {
		go func() {
			defer func() { ended <- struct{}{} }()
			if l, err := n.Campaign(ctx); err == nil {
				wins <- won{n, l}
			}
		}()
	}
	first := <-wins
	require.NoError(t, first.l.Store().Write(meta.Put("a", []byte("1"))))
	for _, n := range all {
		require.Eventually(t, func() bool {
			m, ok := n.Leader()
			return ok && m.ID == first.node.Self().ID
		}, soon, poll)
	}
	require.Empty(t, wins, "two members lead")
	first.l.Resign()
	first.node.Close()

	second := <-wins
	require.NotEqual(t, first.node.Self().ID, second.node.Self().ID)
	value, err := second.l.Store().Load(context.Background(), "a")
	require.NoError(t, err)
	require.Equal(t, "1", string(value))
	cancel()
	for range 3 {
		<-ended
	}
	second.l.Resign()
	for _, n := range all {
		if n != first.node {
			n.Close()
		}
	}
}

func TestStartReportsABadGroup(t *testing.T) {
	cfg := config(t, &clock{})
	for initial, want := range map[string]string{
		"one":                    `"one" must have the form name=http://host:port`,
		"two=" + cfg.PeerURLs[0]: "does not name this member, one",
		"one=http://127.0.0.1:1,two=http://[::]": "one has the peer URL http://127.0.0.1:1, but advertises " +
			cfg.PeerURLs[0],
	} {
		cfg.InitialCluster = initial
		_, err := meta.Start(context.Background(), cfg)
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, meta.Check(cfg), want)
	}
	require.NoError(t, os.Mkdir(filepath.Join(cfg.DataDir, "join"), 0o700))
	_, err := meta.Start(context.Background(), cfg)
	require.ErrorContains(t, err, "read the group that was joined")
}
