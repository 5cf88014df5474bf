package rpc_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
)

const soon, poll = time.Minute, 5 * time.Millisecond

// side is a process with its log.
type side struct {
	rpc.Security
	lines *observer.ObservedLogs
}

func newSide(t *testing.T, files rpc.Files) side {
	t.Helper()
	core, lines := observer.New(zap.InfoLevel)
	s, err := rpc.NewSecurity(files, zap.New(core))
	require.NoError(t, err)
	return side{s, lines}
}

// said waits until the log has a line with a text.
func (s side) said(t *testing.T, text string) {
	t.Helper()
	require.Eventually(t, func() bool { return strings.Contains(s.log(), text) }, soon, poll, "no line says %q", text)
}

func (s side) log() string {
	var all strings.Builder
	for _, line := range s.lines.All() {
		all.WriteString(line.Message + ": ")
		for _, value := range line.ContextMap() {
			if text, ok := value.(string); ok {
				all.WriteString(text + " ")
			}
		}
		all.WriteString("\n")
	}
	return all.String()
}

func newAuthority(t *testing.T) *authority.Authority {
	t.Helper()
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	return a
}

func init() {
	rpc.IssueForTest = func(t *testing.T) rpc.Files { return issue(t, newAuthority(t), "member") }
}

func issue(t *testing.T, a *authority.Authority, name string) rpc.Files {
	t.Helper()
	f, err := a.Issue(name, "127.0.0.1")
	require.NoError(t, err)
	return f
}

// echo answers every RawPut with an error text that describes the request.
type echo struct{ tikvpb.UnimplementedTikvServer }

func (*echo) RawPut(_ context.Context, req *kvrpcpb.RawPutRequest) (*kvrpcpb.RawPutResponse, error) {
	return &kvrpcpb.RawPutResponse{Error: string(req.Key)}, nil
}

func serveGRPC(t *testing.T, s side) string {
	t.Helper()
	l, err := rpc.Listen("127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer(rpc.ServerOptions(s.Security)...)
	tikvpb.RegisterTikvServer(server, new(echo))
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	t.Cleanup(func() {
		server.Stop()
		require.NoError(t, <-served)
	})
	return l.Addr().String()
}

func put(t *testing.T, addr string, s side) error {
	t.Helper()
	conn, err := rpc.Dial(addr, s.Security)
	require.NoError(t, err)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), soon)
	defer cancel()
	answer, err := tikvpb.NewTikvClient(conn).RawPut(ctx, &kvrpcpb.RawPutRequest{Key: []byte("k")})
	if err == nil {
		require.Equal(t, "k", answer.Error)
	}
	return err
}

func get(t *testing.T, addr string, s side) (string, error) {
	t.Helper()
	transport := s.Transport()
	defer transport.CloseIdleConnections()
	client := http.Client{Transport: transport, Timeout: soon}
	res, err := client.Get(s.URL(addr))
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return string(text), err
}

// Both sides name each mistake, for gRPC and for HTTP.
func TestBothSidesLearnWhyAConnectionIsRefused(t *testing.T) {
	ours, theirs := newAuthority(t), newAuthority(t)
	server := issue(t, ours, "server")
	named := server
	named.AllowedNames = []string{"client", "ctl"}
	expired, err := ours.IssueUntil(time.Now().Add(-time.Minute), "expired", "127.0.0.1")
	require.NoError(t, err)
	elsewhere, err := ours.Issue("elsewhere", "10.9.8.7")
	require.NoError(t, err)
	stranger := issue(t, theirs, "stranger")
	withOurs := stranger // it accepts the server, which rejects it: only its CA file has both
	both, err := os.ReadFile(ours.CA())
	require.NoError(t, err)
	more, err := os.ReadFile(theirs.CA())
	require.NoError(t, err)
	withOurs.CA = filepath.Join(t.TempDir(), "both.pem")
	require.NoError(t, os.WriteFile(withOurs.CA, append(both, more...), 0o600))

	for name, tc := range map[string]struct {
		server, client         rpc.Files
		clientSays, serverSays string
	}{
		"the client speaks plain text": {server, rpc.Files{}, "This port speaks TLS", "the client speaks plain text"},
		"the server speaks plain text": {
			rpc.Files{},
			server, "",
			"the client speaks TLS, and this process has no certificates",
		},
		"the client does not know the authority": {
			server, stranger, `the server's certificate 'server' is refused: x509: certificate signed by unknown authority`,
			`the client refuses this process's certificate 'server'`,
		},
		"the server does not know the authority": {
			server, withOurs, `the server refuses the certificate 'stranger' of this side`,
			`the client's certificate 'stranger' is refused: x509: certificate signed by unknown authority`,
		},
		"the client's certificate has expired": {
			server, expired, "expired certificate",
			`the client's certificate 'expired' is refused: x509: certificate has expired`,
		},
		"the server's certificate has expired": {
			expired, server, `the server's certificate 'expired' is refused: x509: certificate has expired`,
			`the client refuses this process's certificate 'expired'`,
		},
		"the name is not allowed": {
			named, server, `the server refuses the certificate 'server' of this side, or does not allow its name`,
			`the name "server" of the client's certificate is not among the allowed ones`,
		},
		"the server is elsewhere": {
			elsewhere, server, "x509: certificate is valid for 10.9.8.7, not 127.0.0.1",
			`the client refuses this process's certificate 'elsewhere'`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, c := newSide(t, tc.server), newSide(t, tc.client)
			err := put(t, serveGRPC(t, s), c)
			require.Equal(t, codes.Unavailable, status.Code(err), "%v", err)
			if tc.clientSays == "" {
				tc.clientSays = "the server speaks plain text, and this side TLS"
			}
			require.ErrorContains(t, err, tc.clientSays)
			s.said(t, tc.serverSays)

			s = newSide(t, tc.server)
			text, err := get(t, serveHTTP(t, s), c)
			if err != nil {
				text = err.Error()
			}
			require.Contains(t, text, tc.clientSays)
			s.said(t, tc.serverSays)
		})
	}
}

// The reader of an HTTP client closes the connection when it finds a rejection, maybe before the request is
// written.
func TestAWriteAfterARefusalNamesIt(t *testing.T) {
	a := newAuthority(t)
	named := issue(t, a, "server")
	named.AllowedNames = []string{"server"}
	addr := serveHTTP(t, newSide(t, named))
	conn, err := newSide(t, issue(t, a, "guest")).DialTLS(new(net.Dialer).DialContext, "")(t.Context(), "tcp", addr)
	require.NoError(t, err, "the client's part of the handshake succeeds")
	var refusal *rpc.HandshakeError
	_, err = conn.Read(make([]byte, 1))
	require.ErrorAs(t, err, &refusal)
	require.NoError(t, conn.Close())
	_, err = conn.Write([]byte("GET"))
	require.Equal(t, refusal, err)
}

func serveHTTP(t *testing.T, s side) string {
	t.Helper()
	l, err := rpc.Listen("127.0.0.1:0")
	require.NoError(t, err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "hello over "+r.Proto)
	}), ErrorLog: zap.NewStdLog(zap.NewNop())}
	served := make(chan error, 1)
	go func() { served <- server.Serve(s.HTTP(l)) }()
	t.Cleanup(func() {
		require.NoError(t, server.Close())
		require.ErrorIs(t, <-served, http.ErrServerClosed)
	})
	return l.Addr().String()
}

// New files are used as soon as they are complete and belong together; until then the previous ones stay in
// use.
func TestFilesAreReplacedWhileTheProcessRuns(t *testing.T) {
	old, next := newAuthority(t), newAuthority(t)
	files := issue(t, old, "server")
	files.CA = filepath.Join(filepath.Dir(files.CA), "ca-of-server.pem")
	replace(t, old.CA(), files.CA)
	server, before := newSide(t, files), newSide(t, issue(t, old, "before"))
	addr := serveGRPC(t, server)
	require.NoError(t, put(t, addr, before))

	fresh := issue(t, next, "after")
	after := newSide(t, fresh)
	whole, err := os.ReadFile(fresh.Cert)
	require.NoError(t, err)
	for _, step := range []struct {
		do    func()
		wrong string
	}{
		{
			func() { require.NoError(t, os.WriteFile(files.Cert, whole[:len(whole)/2], 0o600)) },
			"it ends in the middle of a certificate",
		},
		{func() { replace(t, fresh.Cert, files.Cert) }, "server.key does not fit"},
		{func() { replace(t, fresh.Key, files.Key) }, "is not signed by an authority in"},
		{func() { require.NoError(t, os.Remove(files.CA)) }, "ca-of-server.pem: no such file"},
	} {
		step.do()
		require.NoError(t, put(t, addr, before))
		require.NoError(t, put(t, addr, before))
		require.Equal(t, 1, strings.Count(server.log(), step.wrong), "one warning: %s", server.log())
		require.Error(t, put(t, addr, after))
	}
	replace(t, next.CA(), files.CA)
	require.NoError(t, put(t, addr, after))
	require.ErrorContains(t, put(t, addr, before), "unknown authority")
	server.said(t, "the certificate files were replaced")
}

func replace(t *testing.T, from, to string) {
	t.Helper()
	text, err := os.ReadFile(from)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(to, text, 0o600))
}

// One port serves HTTP and gRPC, in plain text and over TLS.
func TestSplitPort(t *testing.T) {
	a := newAuthority(t)
	for name, files := range map[string]rpc.Files{"plain text": {}, "TLS": issue(t, a, "one")} {
		t.Run(name, func(t *testing.T) {
			s := newSide(t, files)
			l, err := rpc.Listen("127.0.0.1:0")
			require.NoError(t, err)
			forHTTP, forGRPC := s.Split(l)
			g := grpc.NewServer()
			tikvpb.RegisterTikvServer(g, new(echo))
			h := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.WriteString(w, "hello over "+r.Proto)
			})}
			served := make(chan error, 2)
			go func() { served <- g.Serve(forGRPC) }()
			go func() { served <- h.Serve(forHTTP) }()
			idle, err := net.Dial("tcp", l.Addr().String()) // it sends nothing, and delays no other connection
			require.NoError(t, err)
			defer idle.Close()

			require.NoError(t, put(t, l.Addr().String(), s))
			text, err := get(t, l.Addr().String(), s)
			require.NoError(t, err)
			require.Equal(t, "hello over HTTP/1.1", text)

			g.Stop()
			require.NoError(t, <-served)
			text, err = get(t, l.Addr().String(), s)
			require.NoError(t, err, "the other protocol goes on")
			require.Equal(t, "hello over HTTP/1.1", text)
			require.NoError(t, h.Close())
			require.ErrorIs(t, <-served, http.ErrServerClosed)
			_, err = get(t, l.Addr().String(), s)
			require.ErrorContains(t, err, "connection refused")
		})
	}
}

// A process reaches a server with its own certificate at any address.
func TestDialOwn(t *testing.T) {
	files, err := newAuthority(t).Issue("one", "one.example")
	require.NoError(t, err)
	for _, s := range []side{newSide(t, files), newSide(t, rpc.Files{})} {
		conn, err := rpc.DialOwn(serveGRPC(t, s), s.Security)
		require.NoError(t, err)
		answer, err := tikvpb.NewTikvClient(conn).RawPut(t.Context(), &kvrpcpb.RawPutRequest{Key: []byte("k")})
		require.NoError(t, err)
		require.Equal(t, "k", answer.Error)
		require.NoError(t, conn.Close())
	}
}

// A process reaches itself at any address.
func TestOwnTransport(t *testing.T) {
	files, err := newAuthority(t).Issue("one", "one.example")
	require.NoError(t, err)
	s := newSide(t, files)
	transport := s.OwnTransport()
	defer transport.CloseIdleConnections()
	req, err := http.NewRequest(http.MethodGet, s.URL(serveHTTP(t, s)), nil)
	require.NoError(t, err)
	res, err := transport.RoundTrip(req)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	_, err = get(t, req.URL.Host, s)
	require.ErrorContains(t, err, "127.0.0.1")
}

func TestFilesAreChecked(t *testing.T) {
	a := newAuthority(t)
	good, other := issue(t, a, "a"), issue(t, newAuthority(t), "b")
	empty := filepath.Join(t.TempDir(), "empty")
	require.NoError(t, os.WriteFile(empty, nil, 0o600))
	require.NoError(t, good.Check("ca", "cert", "key"))
	require.NoError(t, rpc.Files{}.Check("ca", "cert", "key"))
	for want, files := range map[string]rpc.Files{
		`cert is "" and key is ""; either all three are set or none`: {CA: good.CA},
		"ca: open " + empty + ".none":                                {CA: empty + ".none", Cert: good.Cert, Key: good.Key},
		"ca: " + empty + ": it holds no certificate":                 {CA: empty, Cert: good.Cert, Key: good.Key},
		"cert: " + good.Key + ": it holds no certificate":            {CA: good.CA, Cert: good.Key, Key: good.Key},
		"key: " + other.Key + " does not fit " + good.Cert:           {CA: good.CA, Cert: good.Cert, Key: other.Key},
		"cert: " + other.Cert + " is not signed by an authority in":  {CA: good.CA, Cert: other.Cert, Key: other.Key},
	} {
		require.ErrorContains(t, files.Check("ca", "cert", "key"), want)
		_, err := rpc.NewSecurity(files, zap.NewNop())
		require.Error(t, err, want)
	}
}

// Open returns an existing authority again.
func TestAuthorityIsKept(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "tls")
	first, err := authority.Open(dir)
	require.NoError(t, err)
	again, err := authority.Open(dir)
	require.NoError(t, err)
	one, other := newSide(t, issue(t, first, "one")), newSide(t, issue(t, again, "other"))
	require.NoError(t, put(t, serveGRPC(t, one), other))
}
