package server_test

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/scheduler/schedulertest"
	"github.com/shoal-kv/shoal/scheduler/server"
)

// trio is a group of three members, one of which leads.
type trio struct {
	t       *testing.T
	ctx     context.Context
	configs []server.Config
	all     []*server.Server
}

func newTrio(t *testing.T, change ...func(*server.Config)) *trio {
	g := &trio{t: t, configs: schedulertest.Group(t, 3)}
	ctx, cancel := context.WithTimeout(context.Background(), 6*soon)
	t.Cleanup(cancel)
	g.ctx = ctx
	for i := range g.configs {
		g.configs[i].Logger = zap.NewNop() // members log warnings about each other while they stop and start
		for _, c := range change {
			c(&g.configs[i])
		}
	}
	g.all = schedulertest.RunGroup(t, g.configs)
	t.Cleanup(func() {
		for _, s := range g.all {
			s.Close()
		}
	})
	return g
}

// roles waits for a leader that both other members know.
func (g *trio) roles() (leader *server.Server, followers []*server.Server) {
	leader = schedulertest.Leader(g.t, g.all...)
	for _, s := range g.all {
		if s != leader {
			followers = append(followers, s)
		}
		require.Eventually(g.t, func() bool {
			res, err := g.connect(s).GetMembers(g.ctx, &pdpb.GetMembersRequest{})
			return err == nil && slices.Contains(res.GetLeader().GetClientUrls(), leader.ClientURL())
		}, soon, poll)
	}
	return leader, followers
}

func dialURL(t *testing.T, url string) *grpc.ClientConn {
	conn, err := grpc.NewClient(strings.TrimPrefix(url, "http://"),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(describeStores))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (g *trio) connect(s *server.Server) pdpb.PDClient {
	return pdpb.NewPDClient(dialURL(g.t, s.ClientURL()))
}

func (g *trio) header() *pdpb.RequestHeader {
	return &pdpb.RequestHeader{ClusterId: g.all[0].ClusterID()}
}

// forwarded returns the context of a request that a member must forward.
func (g *trio) forwarded(to string) context.Context {
	return metadata.AppendToOutgoingContext(g.ctx, "pd-forwarded-host", to)
}

// do sends an HTTP request and returns the answer, unquoted if it is a JSON string.
func do(t *testing.T, method, url string) (int, string) {
	req, err := http.NewRequest(method, url, nil)
	require.NoError(t, err)
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	require.NoError(t, err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	var text string
	if json.Unmarshal(body, &text) == nil {
		return res.StatusCode, text
	}
	return res.StatusCode, string(body)
}

func nameOf(g *trio, s *server.Server) string { return g.configs[slices.Index(g.all, s)].Name }

// wire is a network in which one address can be made unreachable.
type wire struct {
	to    string
	mu    sync.Mutex
	down  bool
	conns []net.Conn
}

func (w *wire) dial(ctx context.Context, addr string) (net.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if addr == w.to && w.down {
		return nil, &net.OpError{Op: "dial", Err: syscall.ENETUNREACH}
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if addr == w.to && err == nil {
		w.conns = append(w.conns, conn)
	}
	return conn, err
}

func (w *wire) cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.down = true
	for _, c := range w.conns {
		_ = c.Close()
	}
}

func (g *trio) leaderName(s *server.Server) string {
	res, err := g.connect(s).GetMembers(g.ctx, &pdpb.GetMembersRequest{})
	require.NoError(g.t, err)
	return res.GetLeader().GetName()
}

// If no scheduler answers, the error of a join names this reason.
func TestJoinWithNobodyThere(t *testing.T) {
	t.Parallel()
	cfg := schedulertest.Config(t)
	cfg.Join = schedulertest.FreeURL(t)
	s, err := server.New(cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(context.Background(), 50*poll)
	defer cancel()
	require.ErrorContains(t, s.Start(ctx), "cannot join the group at "+cfg.Join)
}
