package rpc

import (
	"context"
	"net"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

// gRPC shows only whole messages. On a slow link, a client therefore cannot distinguish a large message from
// a server that hangs. So a client counts the bytes that it receives, and asks the server to report when
// bytes arrive there. A count of the written bytes would prove nothing, because buffers accept megabytes.

const progressMetadata = "shoal-progress"

// WithProgress returns the context for a stream whose server should report the progress of large messages.
func WithProgress(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, progressMetadata, "1")
}

// OnProgress calls report whenever a part of a message has arrived on the connection of a gRPC call, if its
// client has used WithProgress. report runs on the goroutine that reads the connection, and must not block.
// It replaces the function of an earlier call on the same connection.
func OnProgress(ctx context.Context, report func()) {
	from, ok := peer.FromContext(ctx)
	if !ok || len(metadata.ValueFromIncomingContext(ctx, progressMetadata)) == 0 {
		return
	}
	if info, _ := from.AuthInfo.(authInfo); info.slot != nil {
		info.slot.progress.Store(&report)
	}
}

// DialCounting is Dial for a connection that adds the bytes that it receives to a counter.
func (s Security) DialCounting(addr string, received *atomic.Uint64) (*grpc.ClientConn, error) {
	return Dial(addr, s, grpc.WithTransportCredentials(handshakes{Security: s, received: received}))
}

// countReceived returns the connection to use instead of conn. received may be nil.
func countReceived(conn net.Conn, received *atomic.Uint64) net.Conn {
	if received == nil {
		return conn
	}
	if ready, ok := conn.(readyReader); ok {
		return meteredReadyConn{meteredConn{conn, received}, ready}
	}
	return meteredConn{conn, received}
}

type meteredConn struct {
	net.Conn
	received *atomic.Uint64
}

// Read implements net.Conn.
func (c meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(uint64(n))
	return n, err
}

// meteredReadyConn is a meteredConn whose connection is a readyReader.
type meteredReadyConn struct {
	meteredConn
	ready readyReader
}

// ReadOnReady implements readyReader.
func (c meteredReadyConn) ReadOnReady(size int, pool mem.BufferPool) (*[]byte, int, error) {
	buf, n, err := c.ready.ReadOnReady(size, pool)
	c.received.Add(uint64(n))
	return buf, n, err
}
