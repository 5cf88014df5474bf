package rpc_test

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/rpc"
)

// endless serves an answer without an end.
func endless(t *testing.T, s side) string {
	l, err := rpc.Listen("127.0.0.1:0")
	require.NoError(t, err)
	server := rpc.HTTPServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}), rpc.Hosts{})
	go func() { _ = server.Serve(s.Limited(rpc.SideLimits()).HTTP(l)) }()
	t.Cleanup(func() { _ = server.Close() })
	return l.Addr().String()
}

// listenTo begins to read an endless answer. The channel receives the error that ends it.
func listenTo(t *testing.T, addr string, transport *http.Transport) <-chan error {
	res, err := (&http.Client{Transport: transport}).Get("https://" + addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = res.Body.Close() })
	ended := make(chan error, 1)
	go func() {
		_, err := io.ReadAll(res.Body)
		ended <- err
	}()
	return ended
}

func requireEnd(t *testing.T, ended <-chan error) {
	t.Helper()
	select {
	case err := <-ended:
		require.Error(t, err)
	case <-time.After(time.Minute):
		require.Fail(t, "the connection stays open")
	}
}

func TestARevokedKeyLosesItsConnections(t *testing.T) {
	a := newAuthority(t)
	server, thief := newSide(t, issue(t, a, "store")), newSide(t, issue(t, a, "shop"))
	renewed, err := a.IssueAs("renewed", &x509.Certificate{Subject: pkix.Name{CommonName: "shop"}})
	require.NoError(t, err)
	owner := newSide(t, renewed)
	refusals := make(chan rpc.Origin, 100)
	server.OnRefusal(func(from rpc.Origin, may string) {
		if may == "connect with a revoked key" {
			refusals <- from
		}
	})
	forHTTP, forGRPC := endless(t, server), serveGRPC(t, server)
	stolen, kept := listenTo(t, forHTTP, thief.Transport()), listenTo(t, forHTTP, owner.Transport())
	conn, err := rpc.Dial(forGRPC, thief.Security)
	require.NoError(t, err)
	defer conn.Close()
	call := func() error {
		_, err := tikvpb.NewTikvClient(conn).RawPut(t.Context(), &kvrpcpb.RawPutRequest{})
		return err
	}
	require.NoError(t, call())

	key, err := rpc.FingerprintOf(thief.Files().Cert)
	require.NoError(t, err)
	server.Revoke([]string{key})
	requireEnd(t, stolen)
	require.Error(t, call())
	from := <-refusals
	require.Equal(t, "shop", from.Name)
	require.Equal(t, thief.Keys(), from.Keys)
	_, err = get(t, forHTTP, thief)
	require.Error(t, err)
	server.said(t, "the client's certificate 'shop' is refused: its key, or that of its authority, is revoked")
	require.NoError(t, put(t, forGRPC, owner), "another key with the same name")
	require.Empty(t, kept)

	server.Revoke(nil)
	require.NoError(t, put(t, forGRPC, thief))
	server.Revoke(owner.Keys()[1:]) // the authority
	requireEnd(t, kept)
	require.Error(t, put(t, forGRPC, owner))
}

func TestClientsLeaveAServerWithARevokedKey(t *testing.T) {
	a := newAuthority(t)
	server, client := newSide(t, issue(t, a, "store")), newSide(t, issue(t, a, "scheduler"))
	addr := endless(t, server)
	ended := listenTo(t, addr, client.Transport())
	client.Revoke(server.Keys()[:1])
	requireEnd(t, ended)
	_, err := get(t, addr, client)
	require.ErrorContains(t, err, "the server's certificate 'store' is refused: its key")
	_, err = (&http.Transport{TLSClientConfig: client.ClientConfig()}).RoundTrip(
		&http.Request{URL: &url.URL{Scheme: "https", Host: addr}, Header: http.Header{}})
	require.ErrorContains(t, err, "is revoked")
}

// The server closes the connection of a library that does not look at the time, and a client that of a
// server.
func TestConnectionsEndWithTheirCertificates(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	lasting := newSide(t, issue(t, a, "lasting"))
	files, err := a.IssueUntil(time.Now().Add(4*time.Second), "brief", "127.0.0.1")
	require.NoError(t, err)
	brief := newSide(t, files)
	asClient := listenTo(t, endless(t, lasting), &http.Transport{TLSClientConfig: brief.ClientConfig()})
	asServer := listenTo(t, endless(t, brief), lasting.Transport())
	requireEnd(t, asClient)
	requireEnd(t, asServer)
	require.False(t, time.Now().Before(brief.Expiry().End))
	lasting.said(t, "its certificate has expired")
}

func TestNamesOfCertificates(t *testing.T) {
	a := newAuthority(t)
	spiffe := func(path string) *url.URL { return &url.URL{Scheme: "spiffe", Host: "example.org", Path: path} }
	kinds := []string{"uri-san", "dns-san", "cn"}
	files, err := a.IssueAs("store", &x509.Certificate{
		URIs: []*url.URL{spiffe("/store")}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	})
	require.NoError(t, err)
	files.NameKinds = kinds
	strict, usual := newSide(t, files), newSide(t, issue(t, a, "usual"))
	strictAddr, usualAddr := serveWhoami(t, strict.Security), serveWhoami(t, usual.Security)
	require.Equal(t, "{uri:spiffe://example.org/store true}", ask(t, t.Context(), strictAddr, strict.Security))
	ann, host := pkix.Name{CommonName: "ann"}, []string{"A.example.org"}
	for _, tc := range []struct {
		has                    x509.Certificate
		strict, refusal, usual string
	}{
		{x509.Certificate{Subject: ann, DNSNames: host, URIs: []*url.URL{spiffe("/a")}}, "uri:spiffe://example.org/a", "", "ann"},
		{x509.Certificate{Subject: ann, DNSNames: host}, "dns:a.example.org", "", "ann"},
		{x509.Certificate{Subject: ann}, "ann", "", "ann"},
		{x509.Certificate{}, "", "it has no name of the kinds", ""},
		{x509.Certificate{Subject: ann, URIs: []*url.URL{spiffe("/store"), spiffe("/a")}}, "", "it has 2 names", "ann"},
		{x509.Certificate{DNSNames: []string{"*.example.org"}}, "", "is a wildcard", ""},
		{x509.Certificate{Subject: pkix.Name{CommonName: "uri:spiffe://example.org/store"}}, "", "begins like", ""},
	} {
		files, err := a.IssueAs("client", &tc.has)
		require.NoError(t, err)
		client := newSide(t, files)
		require.Equal(t, "{"+tc.usual+" false}", ask(t, t.Context(), usualAddr, client.Security))
		if tc.refusal == "" {
			require.Equal(t, "{"+tc.strict+" false}", ask(t, t.Context(), strictAddr, client.Security))
			continue
		}
		require.Error(t, put(t, strictAddr, client))
		strict.said(t, tc.refusal)
		files.NameKinds = kinds
		require.ErrorContains(t, files.Check("ca", "cert", "key"), tc.refusal, "a process cannot start with it")
	}
	require.ErrorContains(t, rpc.Files{NameKinds: []string{"email"}}.Check("", "", ""), "security.cert-name")
}

func TestOriginsSurviveForwarding(t *testing.T) {
	a := newAuthority(t)
	store, client := newSide(t, issue(t, a, "store")).Security, newSide(t, issue(t, a, "ann")).Security
	seen := make(chan rpc.Origin, 1)
	addr := serveWhoami(t, store, grpc.UnaryInterceptor(rpc.Guard(func(ctx context.Context, _ string, _ any) error {
		seen <- store.OriginOf(ctx)
		return nil
	}).Call))
	through := &rpc.Forwarder{
		Security: store,
		Target:   func(context.Context, string) (string, error) { return addr, nil },
		Dial:     func(addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, store) },
	}
	defer through.Close()
	claims := metadata.AppendToOutgoingContext(t.Context(), "shoal-origin", "192.0.2.1:1 00")
	for _, to := range []string{addr, serveWhoami(t, store, grpc.UnaryInterceptor(through.Call))} {
		ask(t, claims, to, client)
		from := <-seen
		require.Equal(t, "ann", from.Name)
		require.Equal(t, client.Keys(), from.Keys)
		require.Contains(t, from.Address, "127.0.0.1:", "a client cannot claim another origin")
		require.Equal(t, to != addr, from.Via != "")
	}

	var plain rpc.Security
	received, forwarded := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRequest(http.MethodGet, "/", nil)
	received.RemoteAddr, forwarded.RemoteAddr = "client:1", "member:2"
	plain.NameCaller(received, forwarded)
	from := plain.HTTPOrigin(forwarded)
	require.Equal(t, []string{"client:1", "member:2"}, []string{from.Address, from.Via})
}
