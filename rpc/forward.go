package rpc

import (
	"context"
	stderrors "errors"
	"io"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Forwarder forwards a server's requests to other processes, for clients that cannot reach these. Its methods
// Call and Stream are the server's interceptors. Metadata is not forwarded, in particular not the request to
// forward: the other process serves the request or rejects it. It learns who has sent the request.
type Forwarder struct {
	// Security is that of the server.
	Security Security
	// Target returns the address of the process that must serve a request; "" means this process. The server
	// must not become a proxy to other hosts, so Target returns only processes of the cluster.
	Target func(ctx context.Context, method string) (string, error)
	// Dial returns a connection with the codec of this package.
	Dial func(addr string) (*grpc.ClientConn, error)

	conns     Conns[string]
	mu        sync.Mutex
	closed    bool
	receivers sync.WaitGroup // the goroutines that read clients' streams; they end after the handlers
}

// conn returns the connection for a request; nil if it is served here.
func (f *Forwarder) conn(ctx context.Context, method string) (*grpc.ClientConn, error) {
	addr, err := f.Target(ctx, method)
	if err != nil || addr == "" {
		return nil, err
	}
	return f.Conn(addr)
}

// Conn returns the connection to another process. All requests share it.
func (f *Forwarder) Conn(addr string) (*grpc.ClientConn, error) {
	conn, err := f.conns.Get(addr, f.Dial)
	if err == ErrConnsClosed {
		return nil, errStopping
	}
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "cannot forward to %s: %v", addr, err)
	}
	return conn, nil
}

// Close ends the forwarded requests and rejects further ones.
func (f *Forwarder) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	f.conns.Close()
}

// Wait returns when all goroutines have ended. Call it after Close and the end of the server.
func (f *Forwarder) Wait() { f.receivers.Wait() }

// receive runs fn in a goroutine unless the forwarder is closed.
func (f *Forwarder) receive(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.closed {
		f.receivers.Go(fn)
	}
}

// failure returns the error of a forwarded request. If this process has closed the connection, the status
// must not be that of a cancellation by the client.
func failure(ctx context.Context, err error) error {
	if status.Code(err) == codes.Canceled && ctx.Err() == nil {
		return errStopping
	}
	return err
}

var errStopping = status.Error(codes.Unavailable, "the server is stopping")

// Call is the interceptor for unary calls. It returns the answer without decoding it.
func (f *Forwarder) Call(ctx context.Context, req any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any,
	error,
) {
	conn, err := f.conn(ctx, info.FullMethod)
	if err != nil {
		return nil, err
	}
	if conn == nil {
		return serve(ctx, req)
	}
	var res frame
	if err := conn.Invoke(f.Security.OnBehalf(ctx), info.FullMethod, req, &res); err != nil {
		return nil, failure(ctx, err)
	}
	return &res, nil
}

// Stream is the interceptor for streams. It forwards messages in both directions until one side ends.
func (f *Forwarder) Stream(srv any, from grpc.ServerStream, info *grpc.StreamServerInfo,
	serve grpc.StreamHandler,
) error {
	conn, err := f.conn(from.Context(), info.FullMethod)
	if err != nil {
		return err
	}
	if conn == nil {
		return serve(srv, from)
	}
	to, err := conn.NewStream(f.Security.OnBehalf(from.Context()),
		&grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, info.FullMethod)
	if err != nil {
		return err
	}
	f.receive(func() { passRequests(from, to) })
	for {
		var res frame
		err := to.RecvMsg(&res)
		if stderrors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return failure(from.Context(), err)
		}
		if err := from.SendMsg(&res); err != nil {
			return err
		}
	}
}

// passRequests forwards the client's messages until the client's stream ends, at the latest when the handler
// returns. Stream receives the errors of the other stream.
func passRequests(from grpc.ServerStream, to grpc.ClientStream) {
	for {
		var req frame
		if err := from.RecvMsg(&req); err != nil {
			_ = to.CloseSend()
			return
		}
		if err := to.SendMsg(&req); err != nil {
			return
		}
	}
}

// frame is a message that is forwarded unchanged. It is a Message, and for grpc's own codec a protobuf
// message that encodes itself.
type frame struct{ bytes []byte }

var _ Message = (*frame)(nil)

// Reset empties the frame.
func (f *frame) Reset() { f.bytes = nil }

// String does not show the content.
func (f *frame) String() string { return "frame" }

// ProtoMessage marks it as a message.
func (f *frame) ProtoMessage() {}

// Size returns the length of the received message.
func (f *frame) Size() int { return len(f.bytes) }

// Marshal returns the received bytes.
func (f *frame) Marshal() ([]byte, error) { return f.bytes, nil }

// MarshalToSizedBuffer copies the received bytes to the end of b.
func (f *frame) MarshalToSizedBuffer(b []byte) (int, error) {
	return copy(b[len(b)-len(f.bytes):], f.bytes), nil
}

// Unmarshal keeps a copy of the message.
func (f *frame) Unmarshal(data []byte) error {
	f.bytes = slices.Clone(data)
	return nil
}
