package rpc

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
)

// Limits are what all clients of a port may use together. If a port only refused whoever comes last, one
// client could shut out all others. So at each limit, the port refuses or closes the connection that uses too
// much.
type Limits struct {
	// Connections limits the open connections. A further one replaces an idle one, or else one of a host that
	// has more. Otherwise it is refused.
	Connections int
	// Streams limits the gRPC calls and streams in progress. The first ownStreams of each connection do not
	// count, so thousands of ordinary clients leave it untouched.
	Streams int
	// Bytes limits the gRPC messages that have arrived in part. Beyond it, the connection is closed that is
	// expected to hold the most for the longest time.
	Bytes int64
	// ConnectionsSetting and BytesSetting name the origin of these limits in errors.
	ConnectionsSetting, BytesSetting string
}

const (
	// MaxStreams is the usual Limits.Streams.
	MaxStreams = 4096
	// ownStreams is more than a connection of a TiKV client or of a store keeps open.
	ownStreams = 8
	// candidates is the number of connections among which a full port selects one to close.
	candidates = 64
)

// ClientConnections returns the default limit of a process's main port. It leaves half of the file
// descriptors to the rest of the process, and fits the process's memory limit.
func ClientConnections() int {
	const memoryEach, least, most = 256 << 10, 1024, 20_000
	return min(OpenFiles()/2, int(min(max(debug.SetMemoryLimit(-1)/memoryEach, least), most)))
}

// SideLimits returns the limits of an HTTP port that only administrators and members use.
func SideLimits() Limits {
	return Limits{Connections: min(max(OpenFiles()/16, 16), 256), ConnectionsSetting: "fewer with a low ulimit -n"}
}

// Limited returns a Security whose servers and listeners share the limits.
func (s Security) Limited(l Limits) Security {
	s.limiter = &limiter{
		Limits: l, logger: zap.NewNop(), warnings: rate.Sometimes{Interval: 10 * time.Second},
		slots: make(map[*slot]struct{}), hosts: make(map[string]int),
	}
	if s.source != nil && s.logger != nil {
		s.limiter.logger = s.logger
	}
	return s
}

// limiter enforces the Limits of a port.
type limiter struct {
	Limits
	logger   *zap.Logger
	warnings rate.Sometimes

	streams, bytes atomic.Int64
	refused        refusedQueue

	mu    sync.Mutex // taken before that of a followedConn
	slots map[*slot]struct{}
	hosts map[string]int // the number of slots of each
}

// slot is a connection's place in a limiter.
type slot struct {
	limiter *limiter
	raw     net.Conn
	host    string
	// followed is set once gRPC serves the connection.
	followed *followedConn // guarded by the limiter's mu
	// streams is the number of requests in progress, and idleSince the time at which the last one ended.
	streams, idleSince atomic.Int64
	// evicted is the reason why the port closes the connection.
	evicted atomic.Pointer[string]
	// progress is the function of OnProgress, or nil.
	progress atomic.Pointer[func()]
}

func (s *slot) setStreams(n int) {
	if s.streams.Swap(int64(n)) > 0 && n == 0 {
		s.idleSince.Store(time.Now().UnixNano())
	}
}

// admit is accept within the limit of connections. The caller must release the slot, which is nil without a
// limit and after an error.
func (s Security) admit(raw net.Conn, protocols ...string) (_ net.Conn, _ *slot, grpcOnly bool, _ error) {
	var taken *slot
	if s.limiter != nil {
		if taken = s.limiter.take(raw); taken == nil {
			return nil, nil, false, s.turnAway(raw, protocols)
		}
	}
	conn, grpcOnly, err := s.accept(raw, protocols...)
	if err != nil {
		taken.release()
		return nil, nil, false, err
	}
	return conn, taken, grpcOnly, nil
}

func (l *limiter) full() string {
	return fmt.Sprintf("this port has reached its limit of %d connections (%s)", l.Connections, l.ConnectionsSetting)
}

// take returns a slot for a new connection, or nil.
func (l *limiter) take(raw net.Conn) *slot {
	s := &slot{limiter: l, raw: raw, host: hostOf(raw.RemoteAddr().String())}
	if slotted, ok := raw.(*slottedConn); ok {
		s.raw, slotted.slot = slotted.Conn, s // an eviction closes raw while it holds mu
	}
	s.idleSince.Store(time.Now().UnixNano())
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.slots) >= l.Connections {
		victim := l.dispensable(s.host)
		if victim == nil {
			return nil
		}
		l.evict(victim, l.full())
	}
	l.slots[s] = struct{}{}
	l.hosts[s.host]++
	return s
}

// dispensable returns the connection that makes room for one of a host, or nil. The caller holds mu.
func (l *limiter) dispensable(host string) *slot {
	var idle, crowded *slot
	seen, most := 0, l.hosts[host]+1
	for s := range l.slots { // order-free: any sample will do
		if s.streams.Load() == 0 && (idle == nil || s.idleSince.Load() < idle.idleSince.Load()) {
			idle = s
		}
		if n := l.hosts[s.host]; n > most {
			crowded, most = s, n
		}
		if seen++; seen == candidates {
			break
		}
	}
	if idle != nil {
		return idle
	}
	return crowded
}

// shed closes connections until the incomplete messages are within their limit.
func (l *limiter) shed() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for now := time.Now(); l.bytes.Load() > l.Bytes; {
		var victim *slot
		most := 0.0
		for s := range l.slots { // order-free: finds a maximum
			if burden := s.followed.burden(now); burden > most {
				victim, most = s, burden
			}
		}
		if victim == nil {
			return
		}
		l.evict(victim, fmt.Sprintf("this port has reached its limit of %d bytes of incomplete messages (%s)", l.Bytes,
			l.BytesSetting))
	}
}

// evict ends a connection. It does not wait for the client. The caller holds mu.
func (l *limiter) evict(s *slot, why string) {
	l.warn("a connection is closed", s, why)
	s.evicted.Store(&why)
	l.remove(s)
	if s.followed == nil {
		_ = s.raw.Close()
		return
	}
	// The connection's reader wakes up, sends the reason and closes it. If the client reads nothing, gRPC may
	// have stopped that reader.
	_ = s.raw.SetWriteDeadline(time.Now().Add(answerTimeout))
	_ = s.raw.SetReadDeadline(time.Now())
	time.AfterFunc(answerTimeout, func() { _ = s.raw.Close() })
}

func (l *limiter) warn(what string, s *slot, why string) {
	l.warnings.Do(func() {
		l.logger.Warn(what, zap.Stringer("from", s.raw.RemoteAddr()), zap.Stringer("at", s.raw.LocalAddr()),
			zap.String("reason", why))
	})
}

// remove frees a slot and all that its connection counts for. The caller holds mu.
func (l *limiter) remove(s *slot) {
	if _, taken := l.slots[s]; !taken {
		return
	}
	delete(l.slots, s)
	if l.hosts[s.host]--; l.hosts[s.host] == 0 {
		delete(l.hosts, s.host)
	}
	s.followed.forget()
}

// release frees the slot. It may be called again, and s may be nil.
func (s *slot) release() {
	if s == nil {
		return
	}
	s.limiter.mu.Lock()
	defer s.limiter.mu.Unlock()
	s.limiter.remove(s)
}

// slottedConn is a connection of a port, below TLS. It releases its slot when it is closed.
type slottedConn struct {
	net.Conn
	slot *slot
}

func (c *slottedConn) Close() error {
	c.slot.release()
	return c.Conn.Close()
}

// CloseWrite lets an answer reach a client whose request is not read to its end.
func (c *slottedConn) CloseWrite() error { return closeWrite(c.Conn) }

// slotOf returns the slot of a connection that a port has accepted, or nil.
func slotOf(conn net.Conn) *slot {
	for {
		switch c := conn.(type) {
		case http1Conn:
			conn = c.counted().Conn
		case *tls.Conn:
			conn = c.NetConn()
		case *trackedConn:
			conn = c.Conn
		case *begunConn:
			conn = c.Conn
		case *slottedConn:
			return c.slot
		default:
			return nil
		}
	}
}

// StreamLimit returns the option with which a gRPC server refuses streams beyond the limit, before it starts
// a goroutine for them. ServerOptions includes it.
func (s Security) StreamLimit() grpc.ServerOption {
	l := s.limiter
	if l == nil || l.Streams == 0 {
		return grpc.EmptyServerOption{}
	}
	why := fmt.Sprintf("this port has reached its limit of %d calls and streams in progress", l.Streams)
	return grpc.InTapHandle(func(ctx context.Context, _ *tap.Info) (context.Context, error) {
		if l.streams.Load() <= int64(l.Streams) {
			return ctx, nil
		}
		if from, ok := peer.FromContext(ctx); ok {
			if info, _ := from.AuthInfo.(authInfo); info.slot != nil && info.slot.streams.Load() > ownStreams {
				l.warn("a stream is refused", info.slot, why)
				return ctx, status.Error(codes.ResourceExhausted, why)
			}
		}
		return ctx, nil
	})
}
