//go:build e2e

package changes

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/rpc"
)

// feedStream is a client of change feeds that fails the test at the first breach of the protocol, where TiCDC
// ends its process.
type feedStream struct {
	t      testing.TB
	addr   string
	stream cdcpb.ChangeData_EventFeedV2Client
	feeds  map[feedKey]*feed
	// waiting is the number of feeds without a resolved timestamp. ended are the feeds that have ended.
	waiting int
	ended   []feedKey
	// dropsValues makes the feeds keep their rows without values.
	dropsValues bool
}

type feedKey struct{ region, request uint64 }

// feed is what a client knows of one feed.
type feed struct {
	checkpoint, resolved uint64
	initialized          bool
	rows                 []*cdcpb.Event_Row
	// ended is the last event.
	ended *cdcpb.Error
}

// openStream opens a stream to the store at an address.
func openStream(t testing.TB, addr string, features ...string) *feedStream {
	conn, err := rpc.Dial(addr, rpc.Security{})
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(context.Background(), 10*testTimeout)
	t.Cleanup(func() {
		cancel()
		require.NoError(t, conn.Close())
	})
	ctx = metadata.AppendToOutgoingContext(ctx, "features", strings.Join(append(features, "stream-multiplexing"), ","))
	stream, err := cdcpb.NewChangeDataClient(conn).EventFeedV2(ctx)
	require.NoError(t, err)
	return &feedStream{t: t, addr: addr, stream: stream, feeds: make(map[feedKey]*feed)}
}

// register requests a feed with old values. start and end are stored keys.
func (s *feedStream) register(r *metapb.Region, request, checkpoint uint64, start, end []byte) *feed {
	s.t.Helper()
	f := &feed{checkpoint: checkpoint}
	s.feeds[feedKey{r.Id, request}] = f
	s.waiting++
	require.NoError(s.t, s.stream.Send(&cdcpb.ChangeDataRequest{
		RegionId: r.Id, RegionEpoch: r.RegionEpoch, RequestId: request, CheckpointTs: checkpoint,
		StartKey: start, EndKey: end, ExtraOp: kvrpcpb.ExtraOp_ReadOldValue,
		Request: &cdcpb.ChangeDataRequest_Register_{Register: &cdcpb.ChangeDataRequest_Register{}},
	}))
	return f
}

// receive receives messages until done.
func (s *feedStream) receive(done func() bool) {
	s.t.Helper()
	for !done() {
		msg, err := s.stream.Recv()
		require.NoError(s.t, err)
		s.check(msg)
	}
}

func (s *feedStream) check(msg *cdcpb.ChangeDataEvent) {
	t := s.t
	t.Helper()
	require.LessOrEqual(t, len(msg.Events), 64)
	require.True(t, len(msg.Events) == 0 || msg.ResolvedTs == nil, "a message with events and a resolved timestamp")
	for _, e := range msg.Events {
		f := s.feeds[feedKey{e.RegionId, e.RequestId}]
		require.NotNil(t, f, "event of a feed that nobody wants: %v", e)
		require.Nil(t, f.ended, "event after the error: %v", e)
		if f.ended = e.GetError(); f.ended != nil {
			s.ended = append(s.ended, feedKey{e.RegionId, e.RequestId})
			s.resolved(f)
		}
		rows := e.GetEntries().GetEntries()
		require.True(t, len(rows) > 0 || f.ended != nil, "%v", e)
		require.True(t, len(rows) <= 1 || e.Size() <= 64<<10, "event of %d bytes", e.Size())
		for _, row := range rows {
			f.check(t, row)
			if s.dropsValues {
				row.Value, row.OldValue = nil, nil
			}
		}
	}
	if r := msg.ResolvedTs; r != nil {
		require.NotEmpty(t, r.Regions)
		for _, id := range r.Regions {
			f := s.feeds[feedKey{id, r.RequestId}]
			require.NotNil(t, f)
			require.Nil(t, f.ended, "resolved after the error")
			require.True(t, f.initialized, "resolved before INITIALIZED")
			require.GreaterOrEqual(t, r.Ts, max(f.resolved, f.checkpoint))
			s.resolved(f)
			f.resolved = r.Ts
		}
	}
}

// resolved counts the first resolved timestamp of a feed, or its end.
func (s *feedStream) resolved(f *feed) {
	if f.resolved == 0 {
		s.waiting--
	}
}

func (f *feed) check(t testing.TB, row *cdcpb.Event_Row) {
	t.Helper()
	if row.Type == cdcpb.Event_INITIALIZED {
		require.False(t, f.initialized, "INITIALIZED twice")
		f.initialized = true
		return
	}
	require.Equal(t, cdcpb.Event_COMMITTED, row.Type)
	require.Greater(t, row.CommitTs, f.checkpoint, "%v", row)
	require.Greater(t, row.CommitTs, f.resolved, "%v", row)
	require.Less(t, row.StartTs, row.CommitTs)
	require.NotEqual(t, cdcpb.Event_Row_UNKNOWN, row.OpType)
	f.rows = append(f.rows, row)
}

// end closes the client's side, after which the store must end the stream without an error.
func (s *feedStream) end() {
	require.NoError(s.t, s.stream.CloseSend())
	for {
		if _, err := s.stream.Recv(); err != nil {
			require.ErrorIs(s.t, err, io.EOF)
			return
		}
	}
}

// of returns the rows of a key.
func (f *feed) of(key string) (rows []*cdcpb.Event_Row) {
	for _, r := range f.rows {
		if string(r.Key) == key {
			rows = append(rows, r)
		}
	}
	return rows
}
