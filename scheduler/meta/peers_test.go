//go:build e2e

package meta_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/scheduler/meta"
)

// withPeers returns the configurations of n members, beginning with the one that may found the group.
func withPeers(t *testing.T, n int) []meta.Config {
	cfgs, peers := make([]meta.Config, n), make([]string, n)
	for i := range cfgs {
		cfgs[i] = config(t, &clock{})
		cfgs[i].Name, cfgs[i].Peers, peers[i] = fmt.Sprintf("m%d", i), peers, cfgs[i].PeerURLs[0]
	}
	slices.SortFunc(cfgs, func(a, b meta.Config) int { return strings.Compare(a.PeerURLs[0], b.PeerURLs[0]) })
	return cfgs
}

// starting is a member whose start may wait.
type starting struct {
	t      *testing.T
	log    *observer.ObservedLogs
	ended  chan struct{}
	member *meta.Member
	err    error
}

func begin(t *testing.T, cfg meta.Config) *starting {
	core, log := observer.New(zap.InfoLevel)
	cfg.Logger = zap.New(core)
	s := &starting{t: t, log: log, ended: make(chan struct{})}
	ctx, cancel := context.WithTimeout(context.Background(), 4*soon)
	go func() {
		defer close(s.ended)
		s.member, s.err = meta.Start(ctx, cfg)
	}()
	t.Cleanup(func() { cancel(); s.stop() })
	return s
}

func (s *starting) runs() *meta.Member {
	<-s.ended
	require.NoError(s.t, s.err)
	return s.member
}

func (s *starting) stop() {
	if <-s.ended; s.member != nil {
		s.member.Close()
		s.member = nil
	}
}

// waits waits until the member logs a reason for waiting that contains text.
func (s *starting) waits(text string) {
	s.t.Helper()
	require.Eventually(s.t, func() bool {
		return slices.ContainsFunc(s.log.FilterMessageSnippet("and waits").All(), func(e observer.LoggedEntry) bool {
			return strings.Contains(fmt.Sprint(e.ContextMap()["reason"]), text)
		})
	}, soon, poll, text)
}

// Members with one configuration found a group only when all are there. The founder then loses its data while
// the others are down: it founds no second group, and later replaces its former self.
func TestPeersFoundOneGroup(t *testing.T) {
	t.Parallel()
	cfgs := withPeers(t, 3)
	all := []*starting{begin(t, cfgs[0]), begin(t, cfgs[1])}
	all[0].waits("start them: " + cfgs[2].PeerURLs[0] + " does not answer")
	all = append(all, begin(t, cfgs[2]))
	cluster, former := all[0].runs().ClusterID(), all[0].runs().Self().ID
	for _, s := range all {
		require.Equal(t, cluster, s.runs().ClusterID())
	}
	require.Len(t, all[0].runs().Members(), 3)
	for _, s := range all {
		s.stop()
	}

	cfgs[0].DataDir = t.TempDir()
	all[0] = begin(t, cfgs[0])
	all[0].waits(cfgs[1].PeerURLs[0] + " does not answer")
	all[1], all[2] = begin(t, cfgs[1]), begin(t, cfgs[2])
	back := all[0].runs()
	require.Equal(t, cluster, back.ClusterID())
	require.NotEqual(t, former, back.Self().ID)
	require.Len(t, back.Members(), 3)
	require.False(t, back.Self().Learner)

	// A copy of a running member's configuration does not replace that member.
	twin := config(t, &clock{})
	twin.Name, twin.Peers, twin.AdvertisePeerURLs = cfgs[1].Name, cfgs[1].Peers, cfgs[1].AdvertisePeerURLs
	begin(t, twin).waits("another scheduler with data runs at this one's peer URL")
}

// A founder that led alone could lose its volume with the only copy of a cluster that stores have joined.
func TestFounderLeadsOnlyWithASecondVoter(t *testing.T) {
	t.Parallel()
	cfgs := withPeers(t, 2)
	// The peer answers that it is empty, and then fails before it has joined.
	l, err := net.Listen("tcp", strings.TrimPrefix(cfgs[1].PeerURLs[0], "http://"))
	require.NoError(t, err)
	empty := &httptest.Server{Listener: l, Config: &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Shoal-Empty-Member-Of", cfgs[0].PeerURLs[0]+","+cfgs[1].PeerURLs[0])
		}),
	}}
	empty.Start()
	founder := begin(t, cfgs[0])
	founder.runs()
	empty.Close()
	founder.stop()

	alone := begin(t, cfgs[0]).runs() // a restart does not end the wait
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, err = alone.Campaign(ctx)
	require.ErrorIs(t, err, context.DeadlineExceeded)

	begin(t, cfgs[1]).runs()
	campaign(t, alone).Resign()
	require.NoFileExists(t, filepath.Join(cfgs[0].DataDir, "founding"))
}

// If lists differ, each of two members may have the lowest URL of its own.
func TestPeersMustHaveTheSameList(t *testing.T) {
	cfgs := withPeers(t, 3)
	cfgs[1].Peers = []string{cfgs[1].PeerURLs[0], cfgs[2].PeerURLs[0]}
	first, second := begin(t, cfgs[0]), begin(t, cfgs[1])
	begin(t, cfgs[2])
	first.waits(cfgs[1].PeerURLs[0] + " has other peers")
	second.waits(cfgs[2].PeerURLs[0] + " has other peers")

	cfgs[0].Peers = cfgs[1].Peers
	require.ErrorContains(t, meta.Check(cfgs[0]), "must have exactly one of this scheduler's advertised peer URLs")
}
