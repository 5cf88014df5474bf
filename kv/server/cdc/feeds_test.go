package cdc

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/feed"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/server/closedts"
	"github.com/shoal-kv/shoal/kv/server/service"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/rpc"
)

// noRegions is the source of feeds that are all refused.
type noRegions struct{ Source }

func (noRegions) View(uint64) *machine.RegionView { return nil }

// A stream ends although its sender is blocked by flow control. Long refusals fill the client's window.
func TestStalledStreamEnds(t *testing.T) {
	limits := feed.DefaultLimits()
	limits.Stall = feedTick
	f := NewFeeds(limits, time.Now, nil, zap.NewNop())
	conn := serve(t, f, noRegions{})
	ctx, cancel := context.WithTimeout(context.Background(), 2*requestTimeout)
	defer cancel()
	stream, err := cdcpb.NewChangeDataClient(conn).EventFeedV2(ctx)
	require.NoError(t, err)
	long := &compatibilityError{strings.Repeat("x", 256<<10)}
	require.Eventually(t, func() bool {
		f.call(func(m *feed.Machine, now time.Duration) { m.Refuse(now, &feed.Request{Stream: 1}, long) })
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.lastID == 1 && len(f.streams) == 0
	}, requestTimeout, 20*time.Millisecond)
	for err == nil {
		_, err = stream.Recv()
	}
	require.Equal(t, codes.DeadlineExceeded, status.Code(err))
	require.ErrorContains(t, err, feed.ErrStalled.Error())
}

// requestTimeout limits every wait in these tests.
const requestTimeout = time.Minute

// serve serves the feeds on the loopback address until the test ends.
func serve(t *testing.T, f *Feeds, source Source) *grpc.ClientConn {
	h := &service.Host{
		Lifecycle: service.NewLifecycle(), Rules: &request.Rules{SafePoint: func() uint64 { return 0 }},
		Gate:   &commands.Gate{},
		Rights: func(context.Context) *access.Rights { return nil }, Grants: func() *access.Rules { return nil },
	}
	g := grpc.NewServer(rpc.ServerOptions(rpc.Security{})...)
	cdcpb.RegisterChangeDataServer(g, New(h, f, source, closedts.New(h, closedts.Options{}, closedts.Server{})))
	listener, err := rpc.Listen("127.0.0.1:0")
	require.NoError(t, err)
	h.Go(func() { _ = g.Serve(listener) })
	conn, err := rpc.Dial(listener.Addr().String(), rpc.Security{})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, conn.Close())
		h.Stop()
		g.Stop()
		h.Wait()
		f.Close()
	})
	return conn
}
