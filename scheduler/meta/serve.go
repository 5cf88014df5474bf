package meta

import (
	"cmp"
	"context"
	stderrors "errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/etcdserver/api/etcdhttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/shoal-kv/shoal/rpc"
)

// etcd could listen itself, but it reads the authority's certificate only once, and over TLS it serves gRPC
// through net/http, which is slow. Therefore the member serves etcd's services and handlers here.

const (
	clientPingsEvery = 5 * time.Second // clients ping every 10 s; connections that ping more often are closed
	greetingTimeout  = 10 * time.Second
	closeClientsBy   = 2 * time.Second
	closePeersBy     = time.Second
	// maxMessage limits a client's gRPC message, and maxIncomplete all that have arrived in part.
	maxMessage, maxIncomplete = 16 << 20, 64 << 20
)

// ports are the member's listeners and the servers on them.
type ports struct {
	clients, peers []net.Listener
	grpc           *grpc.Server
	http, raft     *http.Server
	running        sync.WaitGroup
	members        []*http.Transport // connections to other members
}

// listen opens all ports, so that other members can already connect while etcd starts.
func (n *Member) listen() (err error) {
	defer func() {
		if err != nil {
			n.ports.close()
		}
	}()
	clients, err := parseURLs(n.cfg.ClientURLs)
	if err != nil {
		return err
	}
	peers, err := parseURLs(n.cfg.PeerURLs)
	if err != nil {
		return err
	}
	for _, u := range clients {
		l, err := rpc.Listen(u.Host)
		if err != nil {
			return err
		}
		n.ports.clients = append(n.ports.clients, l)
	}
	for _, u := range peers {
		l, err := transport.NewTimeoutListener(u.Host, "http", nil, rafthttp.ConnReadTimeout, rafthttp.ConnWriteTimeout)
		if err != nil {
			return errors.Annotatef(err, "listen at %s", u.Host)
		}
		n.ports.peers = append(n.ports.peers, l)
	}
	return nil
}

// run runs a server on a listener until the server is stopped.
func (n *Member) run(serve func(net.Listener) error, l net.Listener) {
	n.ports.running.Go(func() {
		err := serve(l)
		if err != nil && !stderrors.Is(err, http.ErrServerClosed) && !n.closing.Load() {
			n.fail(errors.Annotatef(err, "serve at %s", l.Addr()))
		}
	})
}

// servePeers serves the other members.
func (n *Member) servePeers() {
	handler := etcdhttp.NewPeerHandler(n.etcd.GetLogger(), n.etcd.Server)
	if n.cfg.GuardPeers != nil {
		handler = n.cfg.GuardPeers(handler, n.readWhileStarting)
	}
	n.ports.raft = n.httpServer(handler)
	limited := n.cfg.Security.Limited(rpc.SideLimits())
	for i, l := range n.ports.peers {
		n.ports.peers[i] = limited.HTTP(l)
		n.run(n.ports.raft.Serve, n.ports.peers[i])
	}
}

// httpServer returns a server that logs nothing, because members and clients often break connections.
func (n *Member) httpServer(h http.Handler) *http.Server {
	s := rpc.HTTPServer(h, rpc.Hosts{
		Names: slices.Concat(n.cfg.ClientURLs, n.cfg.AdvertiseClientURLs, n.cfg.AllowedHosts), Setting: "security.allowed-hosts",
	})
	s.ErrorLog = zap.NewStdLog(zap.NewNop())
	return s
}

// guarded returns a handler behind its guard, if there is one.
func guarded(by func(http.Handler) http.Handler, h http.Handler) http.Handler {
	if by == nil {
		return h
	}
	return by(h)
}

// serveClients serves clients and stores: gRPC and HTTP on the same ports.
func (n *Member) serveClients() {
	limited := n.cfg.Security.Limited(rpc.Limits{
		Connections: cmp.Or(n.cfg.MaxConnections, rpc.ClientConnections()), ConnectionsSetting: "max-connections",
		Streams: rpc.MaxStreams, Bytes: maxIncomplete, BytesSetting: "fixed for a scheduler",
	})
	g := v3rpc.Server(n.etcd.Server, nil, nil, slices.Concat([]grpc.ServerOption{
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: clientPingsEvery, PermitWithoutStream: true}),
		grpc.WaitForHandlers(true),
		limited.Accepted(), limited.StreamLimit(),
		grpc.ConnectionTimeout(greetingTimeout),
		grpc.MaxRecvMsgSize(maxMessage),
		grpc.ForceServerCodecV2(newClientCodec()),
		grpc.ChainUnaryInterceptor(n.refuseWhenFull),
	}, n.cfg.GRPC, []grpc.ServerOption{ // last, so that the audit trail records their refusals
		grpc.ChainUnaryInterceptor(n.protect), grpc.ChainStreamInterceptor(n.protectStream),
	})...)
	v3electionpb.RegisterElectionServer(g, v3election.NewElectionServer(n.client))
	v3lockpb.RegisterLockServer(g, v3lock.NewLockServer(n.client))
	if n.cfg.Register != nil {
		n.cfg.Register(g)
	}
	n.ports.grpc = g
	n.ports.http = n.httpServer(n.handler(g))
	for i, l := range n.ports.clients {
		forHTTP, forGRPC := limited.Split(l)
		n.ports.clients[i] = forHTTP
		n.run(n.ports.http.Serve, forHTTP)
		n.run(g.Serve, forGRPC)
	}
}

// handler serves the configured handlers, and etcd's own pages.
func (n *Member) handler(g *grpc.Server) http.Handler {
	mux, own := http.NewServeMux(), http.NewServeMux()
	for path, h := range n.cfg.Handlers { // order-free: fills a map
		mux.Handle(path, h)
	}
	etcdhttp.HandleDebug(own)
	etcdhttp.HandleVersion(own, n.etcd.Server)
	etcdhttp.HandleMetrics(own)
	etcdhttp.HandleHealth(n.etcd.GetLogger(), own, n.etcd.Server)
	mux.Handle("/", own)
	pages := rpc.NoGateway("a scheduler", guarded(n.cfg.GuardClients, mux))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc"):
			_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // a stream has no end; HTTP/2 supports this
			g.ServeHTTP(w, r)
		case r.Method == http.MethodOptions:
			w.WriteHeader(http.StatusOK)
		default:
			pages.ServeHTTP(w, r)
		}
	})
}

// stopClients ends the clients' streams and answers their other requests.
func (p *ports) stopClients() {
	if p.grpc == nil {
		return
	}
	p.grpc.Stop()
	shutDown(p.http, closeClientsBy)
}

// close stops the server for other members, closes all listeners and idle connections, and waits until the
// servers have stopped.
func (p *ports) close() {
	if p.raft != nil {
		shutDown(p.raft, closePeersBy)
	}
	for _, l := range append(p.clients, p.peers...) {
		_ = l.Close() // a server may have closed it
	}
	for _, t := range p.members {
		t.CloseIdleConnections()
	}
	p.running.Wait()
}

func shutDown(s *http.Server, within time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	if s.Shutdown(ctx) != nil {
		_ = s.Close()
	}
}

// Services describes all gRPC services of the client port, including etcd's.
func (n *Member) Services() map[string]grpc.ServiceInfo { return n.ports.grpc.GetServiceInfo() }
