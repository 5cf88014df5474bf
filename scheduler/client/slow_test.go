package client_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/internal/memnet"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/scheduler/client"
)

var fakeAddresses = []string{"a:1", "b:1", "c:1"}

// fakeMember is a scheduler in virtual time.
type fakeMember struct {
	pdpb.UnimplementedPDServer
	addr string
	// names is the address of the leader that this member knows, and delay the duration of each answer.
	names atomic.Value
	delay atomic.Int64

	asked, streams atomic.Int64
}

func (m *fakeMember) GetMembers(ctx context.Context, _ *pdpb.GetMembersRequest) (*pdpb.GetMembersResponse, error) {
	m.asked.Add(1)
	wait.Sleep(ctx, time.Duration(m.delay.Load()))
	return &pdpb.GetMembersResponse{
		Header: &pdpb.ResponseHeader{ClusterId: 7}, Leader: &pdpb.Member{ClientUrls: []string{m.names.Load().(string)}},
		Members: []*pdpb.Member{{ClientUrls: fakeAddresses}},
	}, nil
}

func (m *fakeMember) Tso(stream pdpb.PD_TsoServer) error {
	for {
		req, err := stream.Recv()
		if err != nil {
			return err
		}
		wait.Sleep(stream.Context(), time.Duration(m.delay.Load()))
		if m.names.Load() != m.addr {
			return status.Error(codes.Unavailable, errtext.NotLeader)
		}
		if err := stream.Send(&pdpb.TsoResponse{Count: req.Count, Timestamp: &pdpb.Timestamp{Physical: 1}}); err != nil {
			return err
		}
	}
}

func (m *fakeMember) RegionHeartbeat(stream pdpb.PD_RegionHeartbeatServer) error {
	m.streams.Add(1)
	<-stream.Context().Done()
	return nil
}

// fakeGroup has three members, which all name a.
type fakeGroup struct {
	t       *testing.T
	network memnet.Network
	a, b, c fakeMember
}

func inFakeGroup(t *testing.T, test func(*testing.T, *fakeGroup)) {
	synctest.Test(t, func(t *testing.T) {
		g := &fakeGroup{t: t}
		var serving sync.WaitGroup
		t.Cleanup(serving.Wait)
		for i, m := range []*fakeMember{&g.a, &g.b, &g.c} {
			m.addr = fakeAddresses[i]
			m.names.Store(g.a.addr)
			l, err := g.network.Listen(m.addr)
			require.NoError(t, err)
			s := grpc.NewServer()
			pdpb.RegisterPDServer(s, m)
			serving.Go(func() { _ = s.Serve(l) })
			t.Cleanup(s.Stop)
		}
		test(t, g)
	})
}

func (g *fakeGroup) connect() *client.Client {
	c, err := client.New(g.t.Context(), fakeAddresses, func(_ context.Context, addr string) (*grpc.ClientConn, error) {
		return grpc.NewClient("passthrough:///"+addr, grpc.WithContextDialer(g.network.Dial),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
	}, zap.NewNop())
	require.NoError(g.t, err)
	g.t.Cleanup(c.Close)
	return c
}

// timestamp returns how long a request has taken.
func (g *fakeGroup) timestamp(c *client.Client) time.Duration {
	began := time.Now()
	_, err := c.NextTimestamp(withDeadline(g.t))
	require.NoError(g.t, err)
	return time.Since(began)
}

func TestCallsAndHeartbeatsLeaveALeaderThatHangs(t *testing.T) {
	inFakeGroup(t, func(t *testing.T, g *fakeGroup) {
		c := g.connect()
		c.Start(func(*pdpb.RegionHeartbeatResponse) {}, func() {})
		require.Zero(t, g.timestamp(c))
		g.a.delay.Store(int64(time.Hour))
		g.b.delay.Store(int64(time.Hour)) // one silent member must not hide another's answer
		const elected = 1750 * time.Millisecond
		time.AfterFunc(elected, func() { g.c.names.Store(g.c.addr) })
		require.Less(t, g.timestamp(c), elected+150*time.Millisecond)
		require.Eventually(t, func() bool { return g.c.streams.Load() == 1 }, time.Second, poll)
	})
}

func TestASlowLeaderKeepsItsCalls(t *testing.T) {
	inFakeGroup(t, func(t *testing.T, g *fakeGroup) {
		c := g.connect()
		g.timestamp(c)
		require.Zero(t, g.b.asked.Load()+g.c.asked.Load(), "quick calls cause no other requests")

		const slow = 3 * time.Second
		g.a.delay.Store(int64(slow))
		g.b.names.Store(g.c.addr) // b is cut off, and names a former leader
		require.Equal(t, slow, g.timestamp(c))
		synctest.Wait()
		asked := g.c.asked.Load()
		require.Positive(t, asked)
		wait.Sleep(t.Context(), time.Second)
		require.Equal(t, asked, g.c.asked.Load(), "the requests end with the slow attempt")
	})
}

func TestASearchPassesAMemberThatHangs(t *testing.T) {
	inFakeGroup(t, func(t *testing.T, g *fakeGroup) {
		g.a.delay.Store(int64(time.Hour))
		g.b.names.Store("")
		g.c.names.Store("")
		began := time.Now()
		const elected = 750 * time.Millisecond
		time.AfterFunc(elected, func() { g.b.names.Store(g.b.addr) })
		g.timestamp(g.connect())
		require.Less(t, time.Since(began), elected+500*time.Millisecond)
	})
}

func TestACallFindsTheNextLeaderSoonAfterALongElection(t *testing.T) {
	inFakeGroup(t, func(t *testing.T, g *fakeGroup) {
		c := g.connect()
		for _, m := range []*fakeMember{&g.a, &g.b, &g.c} {
			m.names.Store("")
		}
		const elected = 700 * time.Millisecond
		time.AfterFunc(elected, func() { g.b.names.Store(g.b.addr) })
		require.LessOrEqual(t, g.timestamp(c), elected+100*time.Millisecond)
	})
}
