package rpc_test

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/rpc"
)

// whoami answers every RawPut with the caller.
type whoami struct {
	tikvpb.UnimplementedTikvServer
	rpc.Security
}

func (w *whoami) RawPut(ctx context.Context, _ *kvrpcpb.RawPutRequest) (*kvrpcpb.RawPutResponse, error) {
	return &kvrpcpb.RawPutResponse{Error: fmt.Sprint(w.CallerOf(ctx))}, nil
}

func serveWhoami(t *testing.T, s rpc.Security, opts ...grpc.ServerOption) string {
	l, err := rpc.Listen("127.0.0.1:0")
	require.NoError(t, err)
	forHTTP, forGRPC := s.Split(l)
	server := grpc.NewServer(append(append(rpc.ServerOptions(s), s.Accepted()), opts...)...)
	tikvpb.RegisterTikvServer(server, &whoami{Security: s})
	served := make(chan error, 1)
	go func() { served <- server.Serve(forGRPC) }()
	t.Cleanup(func() {
		server.Stop()
		require.NoError(t, forHTTP.Close())
		require.NoError(t, <-served)
	})
	return l.Addr().String()
}

func ask(t *testing.T, ctx context.Context, addr string, s rpc.Security) string {
	t.Helper()
	conn, err := rpc.Dial(addr, s)
	require.NoError(t, err)
	defer conn.Close()
	answer, err := tikvpb.NewTikvClient(conn).RawPut(ctx, &kvrpcpb.RawPutRequest{Key: []byte("k")})
	require.NoError(t, err)
	return answer.Error
}

// A server knows the sender of a request by its certificate, also if another member forwards the request.
// Only members can name another sender.
func TestCallers(t *testing.T) {
	a := newAuthority(t)
	security := func(name string) rpc.Security {
		files := issue(t, a, name)
		files.MemberNames = []string{"scheduler"}
		return newSide(t, files).Security
	}
	store, scheduler, client := security("store"), security("scheduler"), security("Käufer 7")
	addr := serveWhoami(t, store)
	require.Equal(t, "{Käufer 7 false}", ask(t, t.Context(), addr, client))
	require.Equal(t, "{store true}", ask(t, t.Context(), addr, store))
	require.Equal(t, "{scheduler true}", ask(t, t.Context(), addr, scheduler))

	claims := metadata.AppendToOutgoingContext(t.Context(), "shoal-caller-bin", "store")
	require.Equal(t, "{Käufer 7 false}", ask(t, claims, addr, client), "a client cannot claim to be a member")

	through := &rpc.Forwarder{
		Security: scheduler,
		Target:   func(context.Context, string) (string, error) { return addr, nil },
		Dial:     func(addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, scheduler) },
	}
	defer through.Close()
	near := serveWhoami(t, scheduler, grpc.UnaryInterceptor(through.Call))
	require.Equal(t, "{Käufer 7 false}", ask(t, claims, near, client), "a forwarded request keeps its sender")
	require.Equal(t, "{store true}", ask(t, t.Context(), near, store))
}

// The same holds for HTTP.
func TestHTTPCallers(t *testing.T) {
	a := newAuthority(t)
	store, client := newSide(t, issue(t, a, "store")).Security, newSide(t, issue(t, a, "Käufer 7")).Security
	l, err := rpc.Listen("127.0.0.1:0")
	require.NoError(t, err)
	forwarded := httptest.NewRequest(http.MethodGet, "/", nil)
	var seen []rpc.Caller
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		seen = append(seen, store.HTTPCaller(r))
		store.NameCaller(r, forwarded)
	})}
	served := make(chan error, 1)
	go func() { served <- server.Serve(store.HTTP(l)) }()
	t.Cleanup(func() {
		require.NoError(t, server.Close())
		require.ErrorIs(t, <-served, http.ErrServerClosed)
	})
	send := func(s rpc.Security, caller string) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL(l.Addr().String()), nil)
		require.NoError(t, err)
		req.Header.Set("Shoal-Caller", caller)
		client := s.HTTPClient()
		defer client.CloseIdleConnections()
		res, err := client.Do(req)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
	}
	send(client, "store")
	require.Equal(t, []rpc.Caller{{Name: "Käufer 7"}}, seen)
	send(store, forwarded.Header.Get("Shoal-Caller"))
	require.Equal(t, rpc.Caller{Name: "Käufer 7"}, seen[1])
	send(store, "")
	require.Equal(t, rpc.Caller{Name: "store", Member: true}, seen[2])
}

// A certificate without a common name is no member: not after a member has forwarded its request, and not for
// a process whose own certificate has no name either.
func TestACertificateWithoutANameIsNoMember(t *testing.T) {
	a := newAuthority(t)
	files := issue(t, a, "")
	store, nameless := newSide(t, issue(t, a, "store")).Security, newSide(t, files).Security
	addr := serveWhoami(t, store)
	through := &rpc.Forwarder{
		Security: store,
		Target:   func(context.Context, string) (string, error) { return addr, nil },
		Dial:     func(addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, store) },
	}
	defer through.Close()
	near := serveWhoami(t, store, grpc.UnaryInterceptor(through.Call))
	require.Equal(t, "{ false}", ask(t, t.Context(), addr, nameless))
	require.Equal(t, "{ false}", ask(t, t.Context(), near, nameless))
	require.Equal(t, "{ false}", ask(t, t.Context(), serveWhoami(t, nameless), nameless))

	from := func(name string) *http.Request {
		r := httptest.NewRequest(http.MethodGet, "https://store/", nil)
		r.TLS.PeerCertificates = []*x509.Certificate{{Subject: pkix.Name{CommonName: name}}}
		return r
	}
	forwarded := from("store")
	store.NameCaller(from(""), forwarded)
	require.Equal(t, rpc.Caller{}, store.HTTPCaller(forwarded))

	files.MemberNames = []string{"store"}
	require.ErrorContains(t, files.Check("ca", "cert", "key"), "has no common name")
}
