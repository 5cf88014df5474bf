package server

import (
	"cmp"
	"context"
	stderrors "errors"
	"math"
	"net"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/deadlock"
	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/gc"
	"github.com/shoal-kv/shoal/rpc"
)

// GRPCConfig configures a store's gRPC server.
type GRPCConfig struct {
	// Security protects the connections. The zero value means plain text.
	Security rpc.Security
	// MaxRecvSize limits the size of a received message in bytes. By default, the largest possible message of a
	// client is accepted: clients put up to 128 commands into one, of any size, and a message that is too large
	// makes all commands of its stream fail.
	MaxRecvSize int
	// ReceiveWindow is the flow-control window of each stream in bytes. The default is that of package rpc.
	ReceiveWindow int
	// MaxConnections limits the connections. The default is rpc.ClientConnections.
	MaxConnections int
	// Forwards reports whether an address belongs to another store of the cluster. Requests that a client sends
	// here for that store are forwarded. Without Forwards they are rejected.
	Forwards func(ctx context.Context, addr string) bool
	// RequestHeartbeat makes the store send a heartbeat soon. It may be nil.
	RequestHeartbeat func()
	// StopTimeout is how long Stop waits for requests in progress. The default is 10 s.
	StopTimeout time.Duration
	// Missing describes what the store lacks to have caught up, and returns "" once it has. It may be nil.
	Missing func() string
}

// maxMessage returns the size of a message with as many write commands of the largest size as clients put
// into one. It is at most 2 GiB, because no larger message can be sent.
func maxMessage(entry int) int {
	const commands, envelope = 128, 64 << 10 // the context of a command, and the lengths of its fields
	return min(commands*(entry+envelope), math.MaxInt32)
}

// maxStreams limits the streams and unary requests in progress on one connection.
const maxStreams = 1024

// PortLimits returns the limits of a store's gRPC port. connections may be 0 for the default.
func PortLimits(connections, message int) rpc.Limits {
	return rpc.Limits{
		Connections: cmp.Or(connections, rpc.ClientConnections()), ConnectionsSetting: "server.max-connections",
		Streams: rpc.MaxStreams, Bytes: 2 * int64(message), BytesSetting: "twice server.max-message-size",
	}
}

// GRPC is a store's gRPC server: the Tikv service, health checks, and the services that the caller registers.
// Clients use the health of the service "" to check whether a store is reachable. It is SERVING until Stop.
type GRPC struct {
	server *Server
	grpc   *grpc.Server
	health *health.Server
	config GRPCConfig
	// forwarder forwards requests to other stores.
	forwarder *rpc.Forwarder
}

// NewGRPC returns a gRPC server for s.
func NewGRPC(s *Server, config GRPCConfig) *GRPC {
	if config.MaxRecvSize <= 0 {
		config.MaxRecvSize = maxMessage(s.limits.MaxEntrySize)
	}
	if config.StopTimeout <= 0 {
		config.StopTimeout = 10 * time.Second
	}
	s.access.Security = config.Security
	forwarder, guard, recorded := newForwarder(config), rpc.Guard(s.access.check), s.access.recordedCalls()
	options := rpc.ServerOptions(config.Security.Limited(PortLimits(config.MaxConnections, config.MaxRecvSize)))
	options = append(options, rpc.ReceiveWindow(config.ReceiveWindow)...)
	g := &GRPC{
		server: s, forwarder: forwarder,
		grpc: grpc.NewServer(append(options,
			grpc.ForceServerCodecV2(rpc.Codec{LimitFields: true}),
			grpc.MaxRecvMsgSize(config.MaxRecvSize),
			grpc.MaxSendMsgSize(math.MaxInt32), // Limits.MaxResponseSize limits it with an error, which keeps the stream
			grpc.MaxConcurrentStreams(maxStreams),
			grpc.WaitForHandlers(true),
			grpc.ChainUnaryInterceptor(guard.Call, forwarder.Call, recorded.Call),
			grpc.ChainStreamInterceptor(guard.Stream(s.access.mayLoseGrant), forwarder.Stream, recorded.Stream),
		)...),
		health: health.NewServer(),
		config: config,
	}
	tikvpb.RegisterTikvServer(g.grpc, s)
	import_sstpb.RegisterImportSSTServer(g.grpc, s.ingests())
	deadlock.RegisterDeadlockServer(g.grpc, &deadlockService{deadlocks: s.deadlocks})
	backup.Register(g.grpc, s.backups())
	backup.RegisterHeartbeat(g.grpc, config.RequestHeartbeat)
	gc.Register(g.grpc, s)
	cdcpb.RegisterChangeDataServer(g.grpc, s.changes)
	grpc_health_v1.RegisterHealthServer(g.grpc, healthService{g.health, config.Missing, s})
	return g
}

// Serve accepts connections until Stop, and then returns nil. It closes the listener.
func (g *GRPC) Serve(listener net.Listener) error {
	err := g.grpc.Serve(listener)
	if err == nil || stderrors.Is(err, grpc.ErrServerStopped) {
		return nil
	}
	return errors.Annotate(err, "serve gRPC")
}

// Stop ends the service. Its health becomes NOT_SERVING, and requests in progress are answered. After the
// timeout, or when ctx ends, the remaining ones are aborted. When Stop returns, all handlers and goroutines
// of the server have ended.
func (g *GRPC) Stop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, g.config.StopTimeout)
	defer cancel()
	g.health.Shutdown()
	g.server.Drain()
	g.forwarder.Close()
	graceful := make(chan struct{})
	go func() {
		defer close(graceful)
		g.grpc.GracefulStop()
	}()
	g.server.lifecycle.EndLate() // clients cannot open new streams, because the connections are closing
	select {
	case <-graceful:
	case <-ctx.Done():
	}
	g.grpc.Stop()
	<-graceful
	g.server.Wait()
	g.server.lifecycle.Late.Wait()
	g.forwarder.Wait()
}

// Services describes all services of the server.
func (g *GRPC) Services() map[string]grpc.ServiceInfo { return g.grpc.GetServiceInfo() }
