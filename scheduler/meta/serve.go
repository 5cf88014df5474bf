package meta

import (
	"context"
	stderrors "errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/pkg/v3/runtime"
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
	headerTimeout    = 10 * time.Second
	peerReadTimeout  = 5 * time.Minute
	closeClientsBy   = 2 * time.Second
	closePeersBy     = time.Second
	// reservedFiles is the number of file descriptors that clients must leave to etcd.
	reservedFiles = 150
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
		if files, err := runtime.FDLimit(); err == nil && files > 2*reservedFiles {
			l = transport.LimitListener(l, int(min(files-reservedFiles, 1<<20)))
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
	n.ports.raft = &http.Server{
		Handler:     handler,
		ReadTimeout: peerReadTimeout,
		ErrorLog:    zap.NewStdLog(zap.NewNop()), // members often break connections
	}
	for i, l := range n.ports.peers {
		n.ports.peers[i] = n.cfg.Security.HTTP(l)
		n.run(n.ports.raft.Serve, n.ports.peers[i])
	}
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
	g := v3rpc.Server(n.etcd.Server, nil, nil, append([]grpc.ServerOption{
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: clientPingsEvery, PermitWithoutStream: true}),
		grpc.WaitForHandlers(true),
		n.cfg.Security.Accepted(),
		grpc.ChainUnaryInterceptor(n.refuseWhenFull),
	}, n.cfg.GRPC...)...)
	v3electionpb.RegisterElectionServer(g, v3election.NewElectionServer(n.client))
	v3lockpb.RegisterLockServer(g, v3lock.NewLockServer(n.client))
	if n.cfg.Register != nil {
		n.cfg.Register(g)
	}
	n.ports.grpc = g
	n.ports.http = &http.Server{
		Handler: n.handler(g), ReadHeaderTimeout: headerTimeout, ErrorLog: zap.NewStdLog(zap.NewNop()),
	}
	for i, l := range n.ports.clients {
		forHTTP, forGRPC := n.cfg.Security.Split(l)
		n.ports.clients[i] = forHTTP
		n.run(n.ports.http.Serve, forHTTP)
		n.run(g.Serve, forGRPC)
	}
}

// handler serves the configured handlers, and etcd's own pages. Pages of other sites cannot read the answers,
// because no header permits it.
func (n *Member) handler(g *grpc.Server) http.Handler {
	mux, own := http.NewServeMux(), http.NewServeMux()
	for path, h := range n.cfg.Handlers { // order-free: fills a map
		mux.Handle(path, ownPagesOnly(h))
	}
	etcdhttp.HandleDebug(own)
	etcdhttp.HandleVersion(own, n.etcd.Server)
	etcdhttp.HandleMetrics(own)
	etcdhttp.HandleHealth(n.etcd.GetLogger(), own, n.etcd.Server)
	mux.Handle("/", own)
	pages := guarded(n.cfg.GuardClients, mux)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc"):
			g.ServeHTTP(w, r)
		case r.Method == http.MethodOptions:
			w.WriteHeader(http.StatusOK)
		default:
			pages.ServeHTTP(w, r)
		}
	})
}

// ownPagesOnly rejects changes that a page of another site requests. The handler may forward a request to
// another member, which would take this member's own pages for another site, so the header Origin is removed.
func ownPagesOnly(h http.Handler) http.Handler {
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Origin")
		h.ServeHTTP(w, r)
	}))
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
