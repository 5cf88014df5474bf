package server

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/feed"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// noRegions is the source of feeds that are all refused.
type noRegions struct{ FeedSource }

func (noRegions) View(uint64) *machine.RegionView { return nil }

// A stream ends although its sender is blocked by flow control. Long refusals fill the client's window.
func TestStalledStreamEnds(t *testing.T) {
	limits := feed.DefaultLimits()
	limits.Stall = feedTick
	f := NewFeeds(limits, zap.NewNop())
	s := NewServer(newStandalone(t, memdb.New()), WithFeeds(f), WithClosed(ClosedOptions{}),
		WithSafePoint(func() uint64 { return 0 }))
	s.StartFeeds(noRegions{})
	t.Cleanup(f.Close)
	ctx, cancel := context.WithTimeout(context.Background(), 2*requestTimeout)
	defer cancel()
	stream, err := cdcpb.NewChangeDataClient(serve(t, NewGRPC(s, GRPCConfig{}))).EventFeedV2(ctx)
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
