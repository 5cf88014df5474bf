// Package rpc (internal) is the only package in which Shoal's processes dial and listen, so that transport
// security, keepalive, flow control and the codec are the same everywhere.
//
// Flow-control windows are fixed. They limit the memory that this process uses for a peer that does not read,
// and grpc's bandwidth estimator costs more than it gains on a fast network. Both sides ping an idle
// connection, so that they notice a silent loss of the peer within seconds. Servers accept pings as often as
// every five seconds, because TiKV's clients send them. After a connection is lost, the client tries again
// after at most a second.
//
// Security (security.go) contains the process's certificate, reloads it when its files change, and performs
// the handshakes of all connections, including those of HTTP and of embedded libraries. When a connection is
// rejected, both sides learn the reason. It ends the connections whose certificates expire or are revoked
// (tracking.go).
//
// Limits (limits.go) protect a port from clients that open too many connections or streams, and HTTPServer
// (web.go) from foreign web pages.
//
// The callers decide what they send over a connection.
package rpc

import (
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/keepalive"
)

const (
	// MaxMessage is the size in bytes of the largest message, in both directions.
	MaxMessage = 64 << 20

	streamWindow     = 2 << 20
	connectionWindow = 8 << 20

	// writeBuffer is the size up to which grpc collects frames for one system call. Only a write in progress has
	// such a buffer.
	writeBuffer = 256 << 10
	// keptReadBuffer is the size of grpc's reads if each connection keeps its buffer, as with TLS.
	keptReadBuffer = 32 << 10

	pingAfter   = 10 * time.Second
	pingTimeout = 3 * time.Second
	// minPingInterval must be below the ping interval of clients (10 s), with a margin for inexact clocks.
	minPingInterval = 5 * time.Second

	maxBackoff     = time.Second
	connectTimeout = 3 * time.Second

	handshakeTimeout = 10 * time.Second
	answerTimeout    = time.Second // for the answer to a client that speaks another protocol
	acceptRetry      = 10 * time.Millisecond
	idleTimeout      = time.Minute // for connections of HTTP clients
)

// Dial returns a connection to addr, which is host:port with or without a scheme. It connects at the first
// use, and again after each loss. Dial fails only if the address is wrong. The given options override the
// common ones.
func Dial(addr string, sec Security, opts ...grpc.DialOption) (*grpc.ClientConn, error) {
	host, err := hostPort(addr)
	if err != nil {
		return nil, err
	}
	all := []grpc.DialOption{
		grpc.WithTransportCredentials(handshakes{Security: sec}),
		grpc.WithReadBufferSize(readBuffer(sec)),
		grpc.WithWriteBufferSize(writeBuffer),
		grpc.WithNoProxy(),
		experimental.WithBufferPool(buffers),
		grpc.WithStaticStreamWindowSize(streamWindow),
		grpc.WithStaticConnWindowSize(connectionWindow),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: pingAfter, Timeout: pingTimeout,
			PermitWithoutStream: true,
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: maxBackoff / 10, Multiplier: 1.6, Jitter: 0.2, MaxDelay: maxBackoff},
			MinConnectTimeout: connectTimeout,
		}),
		grpc.WithDefaultCallOptions(
			grpc.ForceCodecV2(Codec{}),
			grpc.MaxCallRecvMsgSize(MaxMessage),
			grpc.MaxCallSendMsgSize(MaxMessage),
		),
	}
	// Passthrough resolves the address at every attempt to connect, and not in advance or periodically.
	conn, err := grpc.NewClient("passthrough:///"+host, append(all, opts...)...)
	return conn, errors.Annotatef(err, "dial %s", addr)
}

// DialOwn is Dial for a server with the same certificate as this process. The certificate need not be valid
// for addr.
func DialOwn(addr string, sec Security) (*grpc.ClientConn, error) {
	if !sec.Enabled() {
		return Dial(addr, sec)
	}
	return Dial(addr, sec, grpc.WithTransportCredentials(handshakes{Security: sec, host: sec.current().host()}))
}

// Listen opens a TCP listener at addr, which is host:port with or without a scheme. Port 0 means any free
// port.
func Listen(addr string) (net.Listener, error) {
	host, err := hostPort(addr)
	if err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", host)
	return listener, errors.Annotatef(err, "listen at %s", addr)
}

// ServerOptions returns the options of all our gRPC servers.
func ServerOptions(sec Security) []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.Creds(handshakes{Security: sec}),
		grpc.ConnectionTimeout(handshakeTimeout),
		sec.StreamLimit(),
		grpc.ReadBufferSize(readBuffer(sec)),
		grpc.WriteBufferSize(writeBuffer),
		experimental.BufferPool(buffers),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connectionWindow),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingAfter, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPingInterval, PermitWithoutStream: true}),
		grpc.ForceServerCodecV2(Codec{}),
		grpc.MaxRecvMsgSize(MaxMessage),
		grpc.MaxSendMsgSize(MaxMessage),
	}
}

// ReceiveWindow returns the options, to follow ServerOptions, with which each stream may send size bytes
// that the server has not read yet. A stream moves at most that much in one round trip. A size below the
// usual one has no effect.
func ReceiveWindow(size int) []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.StaticStreamWindowSize(int32(max(size, streamWindow))),
		grpc.StaticConnWindowSize(int32(max(2*size, connectionWindow))),
	}
}

func readBuffer(sec Security) int {
	if sec.Enabled() {
		return keptReadBuffer
	}
	return plainReadBuffer
}

// hostPort removes an address's scheme, because Security has the same information, and checks the rest.
func hostPort(addr string) (string, error) {
	host := addr
	if strings.Contains(addr, "://") {
		u, err := url.Parse(addr)
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || strings.Trim(u.Path, "/") != "" {
			return "", errors.Errorf("address %q: must be host:port, http://host:port or https://host:port", addr)
		}
		host = u.Host
	}
	if _, _, err := net.SplitHostPort(host); err != nil {
		return "", errors.Annotatef(err, "address %q", addr)
	}
	return host, nil
}
