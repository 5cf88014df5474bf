package rpc

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
)

// IssueForTest makes a certificate. Package rpc_test sets it, because package authority imports this one.
var IssueForTest func(t *testing.T) Files

// holder answers each message of a stream, which stays open.
type holder struct{ echo }

func (*holder) BatchCommands(s tikvpb.Tikv_BatchCommandsServer) error {
	for {
		if _, err := s.Recv(); err != nil {
			return err
		}
		if err := s.Send(&tikvpb.BatchCommandsResponse{}); err != nil {
			return err
		}
	}
}

// eachPort runs a test with a gRPC server on a port of its own and on a shared one, in plain text and with
// TLS.
func eachPort(t *testing.T, l Limits, test func(t *testing.T, addr string, sec Security)) {
	for _, name := range []string{"own", "shared", "own with TLS", "shared with TLS"} {
		t.Run(name, func(t *testing.T) {
			var files Files
			if len(name) > len("shared") {
				files = IssueForTest(t)
			}
			sec, err := NewSecurity(files, zap.NewNop())
			require.NoError(t, err)
			sec = sec.Limited(l)
			listener, err := Listen("127.0.0.1:0")
			require.NoError(t, err)
			opts := ServerOptions(sec)
			if name[0] == 's' {
				var forHTTP net.Listener
				forHTTP, listener = sec.Split(listener)
				t.Cleanup(func() { _ = forHTTP.Close() })
				opts = append(opts, sec.Accepted())
			}
			server := grpc.NewServer(opts...)
			tikvpb.RegisterTikvServer(server, &holder{})
			go func() { _ = server.Serve(listener) }()
			test(t, listener.Addr().String(), sec)
			server.Stop()
			await(t, func() bool {
				sec.limiter.mu.Lock()
				defer sec.limiter.mu.Unlock()
				return len(sec.limiter.slots)+len(sec.limiter.hosts) == 0 && sec.limiter.streams.Load() == 0 &&
					sec.limiter.bytes.Load() == 0
			})
		})
	}
}

func await(t *testing.T, done func() bool) {
	t.Helper()
	require.Eventually(t, done, time.Minute, time.Millisecond)
}

func openStreams(sec Security) (n int64) {
	sec.limiter.mu.Lock()
	defer sec.limiter.mu.Unlock()
	for s := range sec.limiter.slots {
		n += s.streams.Load()
	}
	return n
}

// openStream returns when the server serves a further stream.
func openStream(ctx context.Context, conn *grpc.ClientConn) error {
	s, err := tikvpb.NewTikvClient(conn).BatchCommands(ctx)
	if err == nil {
		_ = s.Send(&tikvpb.BatchCommandsRequest{}) // Recv returns the reason
		_, err = s.Recv()
	}
	return err
}

func TestConnectionsAreLimited(t *testing.T) {
	eachPort(t, Limits{Connections: 3, ConnectionsSetting: "the-key"}, func(t *testing.T, addr string, sec Security) {
		busy := dial(t, addr, sec)
		require.NoError(t, openStream(t.Context(), busy))
		for range 30 {
			idle, err := net.Dial("tcp", addr)
			require.NoError(t, err)
			defer idle.Close()
		}
		for range 2 { // a client that works replaces an idle one
			conn := dial(t, addr, sec)
			await(t, func() bool { return openStream(t.Context(), conn) == nil })
		}
		await(t, func() bool { // a client that needs a second for its request gets no reason
			err := openStream(t.Context(), dial(t, addr, sec))
			return err != nil && bytes.Contains([]byte(err.Error()), []byte("limit of 3 connections (the-key)"))
		})
		require.EqualValues(t, 3, openStreams(sec), "the streams have stayed open")
	})
}

func TestAHostWithManyConnectionsMakesRoom(t *testing.T) {
	l := Security{}.Limited(Limits{Connections: 4}).limiter
	take := func(host byte) *slot {
		a, b := net.Pipe()
		t.Cleanup(func() { _ = b.Close() })
		s := l.take(fromHost{a, host})
		if s != nil {
			s.setStreams(1)
		}
		return s
	}
	for range 4 {
		require.NotNil(t, take(1))
	}
	require.Nil(t, take(1))
	require.NotNil(t, take(2))
	require.NotNil(t, take(2))
	require.Nil(t, take(2), "both have their share")
	require.Nil(t, take(1))
}

type fromHost struct {
	net.Conn
	host byte
}

func (c fromHost) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, c.host), Port: 1}
}

func TestStreamsAreLimited(t *testing.T) {
	eachPort(t, Limits{Connections: 9, Streams: 20}, func(t *testing.T, addr string, sec Security) {
		greedy := dial(t, addr, sec)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range 20 + ownStreams {
			require.NoError(t, openStream(ctx, greedy))
		}
		require.ErrorContains(t, openStream(ctx, greedy), "limit of 20 calls and streams")
		_, err := put(t, dial(t, addr, sec), "another client")
		require.NoError(t, err)
		cancel()
		await(t, func() bool { return openStreams(sec) == 0 })
		require.NoError(t, openStream(t.Context(), greedy))
	})
}

func TestIncompleteMessagesAreLimited(t *testing.T) {
	limits := Limits{Connections: 9, Bytes: 1 << 20, BytesSetting: "the-key"}
	eachPort(t, limits, func(t *testing.T, addr string, sec Security) {
		other := dial(t, addr, sec)
		require.NoError(t, openStream(t.Context(), other))
		for range 5 {
			_, err := put(t, other, string(make([]byte, 900<<10)))
			require.NoError(t, err, "complete messages do not count")
		}
		_, err := put(t, dial(t, addr, sec), string(make([]byte, 10<<20)))
		require.ErrorContains(t, err, "limit of 1048576 bytes of incomplete messages (the-key)")
		await(t, func() bool { return openStreams(sec) == 1 && sec.limiter.bytes.Load() == 0 })
	})
}

func TestFieldsAreCountedBeforeDecoding(t *testing.T) {
	keys := func(n int) mem.BufferSlice {
		return mem.BufferSlice{mem.SliceBuffer(bytes.Repeat([]byte{2<<3 | 2, 0}, n))}
	}
	var req kvrpcpb.RawBatchGetRequest
	require.ErrorContains(t, Codec{LimitFields: true}.Unmarshal(keys(MaxFields+1), &req), "500001 keys")
	require.Empty(t, req.Keys)
	require.NoError(t, Codec{LimitFields: true}.Unmarshal(keys(MaxFields), &req))
}

func http2Frame(kind, flags byte, stream uint32, content ...byte) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(content))<<8|uint32(kind))
	return append(binary.BigEndian.AppendUint32(append(b, flags), stream), content...)
}

// followed returns the bytes that each stream's incomplete message lacks, after a client's bytes in pieces.
func followed(b []byte, piece int) map[uint32]int64 {
	conn, _ := net.Pipe()
	c := Security{}.Limited(Limits{Connections: 1}).limiter.take(conn).follow(conn).(*followedConn)
	for part := range slices.Chunk(append([]byte(preface), b...), piece) {
		c.followClient(part)
	}
	lacking := make(map[uint32]int64)
	for id, m := range c.streams {
		lacking[id] = m.missing
	}
	return lacking
}

var someFrames = slices.Concat(
	http2Frame(headersFrame, 0, 1, 7, 7), http2Frame(headersFrame, 0, 3), http2Frame(headersFrame, 0, 5),
	http2Frame(dataFrame, 0, 1, 0, 0, 0, 0, 1, 'a', 0, 0, 0, 0, 0, 0, 0), // two messages and the beginning of a third
	http2Frame(dataFrame, padded, 3, 2, 0, 0, 0, 0, 9, 'a', 0, 0),
	http2Frame(dataFrame, 0, 1, 0, 1, 0, 'a', 'b'),
	http2Frame(dataFrame, 0, 5, 0, 0, 0, 0, 9), http2Frame(resetFrame, 0, 5, 0, 0, 0, 8), http2Frame(dataFrame, 0, 5, 'a'),
)

func TestFramesAreFollowed(t *testing.T) {
	require.Equal(t, map[uint32]int64{1: 254, 3: 8}, followed(someFrames, 1000))
}

// The state does not depend on how the bytes are divided among reads.
func FuzzFrames(f *testing.F) {
	f.Add(someFrames, uint8(0))
	f.Add(someFrames, uint8(6))
	f.Fuzz(func(t *testing.T, b []byte, piece uint8) {
		require.Equal(t, followed(b, 1<<30), followed(b, int(piece)+1))
	})
}
