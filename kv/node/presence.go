package node

import (
	"context"
	stderrors "errors"
	"math"
	"net"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
)

// presence is the result of a search for a store's process at its address.
type presence uint8

const (
	// unreachable: the result is unknown.
	unreachable presence = iota
	// present: the process answers there.
	present
	// absent: nothing listens there, or another process does.
	absent
)

// lookFor limits the duration of one search.
const lookFor = 2 * time.Second

// startTrailer is the trailer in which a store that has not registered yet sends the number of its start.
const startTrailer = "shoal-starting"

// look reports whether a registered store still serves at its address. It requests a key from a store id that
// does not exist: stores of every release answer such a request with an error that has their own id.
func (id *identity) look(ctx context.Context, h registration.Holder) presence {
	ctx, cancel := context.WithTimeout(ctx, lookFor)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", h.Address)
	if stderrors.Is(err, syscall.ECONNREFUSED) {
		return absent
	}
	if err != nil {
		return unreachable
	}
	_ = conn.Close() // the connection only shows that there is a listener
	client, err := rpc.Dial(h.Address, id.security)
	if err != nil {
		return unreachable
	}
	defer client.Close() // its only call has ended
	var trailer metadata.MD
	res, err := tikvpb.NewTikvClient(client).RawGet(ctx, &kvrpcpb.RawGetRequest{
		Context: &kvrpcpb.Context{ClusterId: id.ClusterId, Peer: &metapb.Peer{StoreId: math.MaxUint64}},
	}, grpc.Trailer(&trailer))
	if starting := trailer.Get(startTrailer); len(starting) > 0 {
		if starting[0] == strconv.FormatUint(h.Start, 10) {
			return present
		}
		return absent // this store itself, or another one that waits to register
	}
	actual := res.GetRegionError().GetStoreNotMatch()
	switch {
	case status.Code(err) == codes.InvalidArgument:
		return absent // a store of another cluster
	case err != nil || actual == nil:
		return unreachable
	case actual.ActualStoreId == h.ID:
		return present
	}
	return absent
}

// startingServer answers at the store's address before the store serves. It sends the number of the store's
// start. So if a store searches for another process and reaches itself, for instance through a proxy, the
// number shows that the other process does not answer there. Clients receive an error that makes them retry.
type startingServer struct {
	server   *grpc.Server
	ended    chan struct{}
	listener *borrowedListener
}

func (id *identity) serveStarting(l net.Listener, port rpc.Limits) *startingServer {
	opts := rpc.ServerOptions(id.security.Limited(port))
	start := strconv.FormatUint(id.starts.Number(), 10)
	g := &startingServer{ended: make(chan struct{}), listener: &borrowedListener{Listener: l}}
	g.server = grpc.NewServer(append(opts, grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		// If a client only opens a stream and sends nothing, keep the stream open. After an error, the client would
		// at once open another one.
		if err := stream.RecvMsg(new(emptypb.Empty)); err != nil {
			return err
		}
		stream.SetTrailer(metadata.Pairs(startTrailer, start))
		return status.Error(codes.Unavailable, "the store is starting")
	}))...)
	go func() {
		defer close(g.ended)
		_ = g.server.Serve(g.listener) // ends when the listener is given back
	}()
	return g
}

// lingering is how long a startingServer keeps its connections after it has given its listener back. The
// search for another process often takes a few milliseconds. If a connection ends so soon, a client that
// waits for it may not notice that it existed. That client would then wait until its own timeout, and not
// connect again.
const lingering = 100 * time.Millisecond

// leave makes the listener usable again, and ends the server soon, or when the node closes. g may be nil.
func (g *startingServer) leave(id *identity) {
	if g == nil {
		return
	}
	g.giveBack()
	lingers := time.AfterFunc(lingering, g.server.Stop)
	id.stopStarting = func() {
		lingers.Stop()
		g.server.Stop()
	}
}

func (g *startingServer) giveBack() {
	_ = g.listener.Close()
	<-g.ended
	_ = g.listener.setDeadline(time.Time{}) // cannot fail on an open listener
}

// borrowedListener wraps a listener that stays open when the wrapper is closed.
type borrowedListener struct {
	net.Listener
	closed atomic.Bool
}

func (l *borrowedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil && l.closed.Load() {
		return nil, net.ErrClosed // a server tries again after a timeout
	}
	return conn, err
}

// Close ends a waiting Accept.
func (l *borrowedListener) Close() error {
	l.closed.Store(true)
	return l.setDeadline(time.Now())
}

func (l *borrowedListener) setDeadline(t time.Time) error {
	return l.Listener.(*net.TCPListener).SetDeadline(t) // rpc.Listen returns this type
}
