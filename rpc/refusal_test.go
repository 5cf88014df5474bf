package rpc

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// httpPort has room for one connection. It answers with the length of the body, and whether there is TLS.
type httpPort struct {
	Security
	addr string
	logs *observer.ObservedLogs
}

func startHTTPPort(t *testing.T, secure bool) httpPort {
	var files Files
	if secure {
		files = IssueForTest(t)
	}
	core, logs := observer.New(zap.WarnLevel)
	sec, err := NewSecurity(files, zap.New(core))
	require.NoError(t, err)
	sec = sec.Limited(Limits{Connections: 1, ConnectionsSetting: "the-key"})
	listener, err := Listen("127.0.0.1:0")
	require.NoError(t, err)
	server := HTTPServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		_, _ = fmt.Fprint(w, n, r.TLS != nil && len(r.TLS.VerifiedChains) > 0)
	}), Hosts{})
	go func() { _ = server.Serve(sec.HTTP(listener)) }()
	t.Cleanup(func() { _ = server.Close() })
	return httpPort{sec, listener.Addr().String(), logs}
}

// connect returns a connection that has sent nothing.
func (p httpPort) connect(t *testing.T, protocols ...string) net.Conn {
	conn, err := net.Dial("tcp", p.addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	if !p.Enabled() {
		return conn
	}
	config := p.ClientConfig()
	config.ServerName, config.NextProtos = "127.0.0.1", protocols
	return tls.Client(conn, config)
}

// occupy returns a connection whose request lacks one byte.
func (p httpPort) occupy(t *testing.T) net.Conn {
	conn := p.connect(t)
	require.Equal(t, "100 ", exchange(conn, "PUT / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n"))
	return conn
}

// exchange returns the status and the text of an answer, or the error.
func exchange(conn net.Conn, request string) string {
	_, _ = io.WriteString(conn, request) // the port may have answered and closed the connection
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return fmt.Sprintf("%d %s", res.StatusCode, strings.TrimSpace(string(text)))
}

// sized returns a request whose header and body have these sizes.
func sized(header, body int) string {
	begin := fmt.Sprintf("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\nLong: ", body)
	return begin + strings.Repeat("x", header-len(begin)-4) + "\r\n\r\n" + strings.Repeat("x", body)
}

const namesTheLimit = "503 this port has reached its limit of 1 connections (the-key)"

func TestALongHeaderIsRefusedByName(t *testing.T) {
	const refusal = "431 the request's URL and header exceed the limit of 64 KiB"
	for _, secure := range []bool{false, true} {
		conn := startHTTPPort(t, secure).connect(t)
		for range 3 { // neither a body nor an earlier header counts
			require.Equal(t, fmt.Sprint("200 ", 2*maxHeader, " ", secure), exchange(conn, sized(maxHeader, 2*maxHeader)))
		}
		require.Equal(t, refusal, exchange(conn, sized(maxHeader+4096, 0)))
		rest, _ := io.ReadAll(conn)
		require.Empty(t, rest, "a second answer")

		conn = startHTTPPort(t, secure).connect(t)
		require.Equal(t, refusal, exchange(conn, "GET /"+strings.Repeat("x", 10*maxHeader)))
	}
}

func TestHTTP2AnnouncesTheLimitOfHeaders(t *testing.T) {
	conn := startHTTPPort(t, true).connect(t, http2, http1)
	_, err := io.WriteString(conn, preface)
	require.NoError(t, err)
	settings := make([]byte, 1024)
	n, err := conn.Read(settings)
	require.NoError(t, err)
	// SETTINGS_MAX_HEADER_LIST_SIZE is 6. net/http adds 320 bytes for the overhead of ten fields.
	require.Contains(t, string(settings[:n]), "\x00\x06\x00\x01\x01\x40")
}

func TestAFullHTTPPortNamesItsLimit(t *testing.T) {
	p := startHTTPPort(t, false)
	busy := p.occupy(t)
	silent := make([]net.Conn, 50) // more than may wait for their answer
	for i := range silent {
		silent[i] = p.connect(t)
	}
	for _, conn := range silent {
		require.Equal(t, namesTheLimit, exchange(conn, sized(100, 0)))
	}
	require.Equal(t, "200 1 false", exchange(busy, "x"))
	await(t, func() bool { return exchange(p.connect(t), sized(100, 0)) == "200 0 false" }) // it replaces the idle one
}

func TestAFullPortWithTLSNamesItsLimit(t *testing.T) {
	p := startHTTPPort(t, true)
	p.occupy(t)
	p.connect(t) // without a handshake, only the log can name the limit
	await(t, func() bool { return p.logs.FilterMessage("a connection was refused").Len() > 0 })
	require.Contains(t, p.logs.All()[0].ContextMap()["error"], "limit of 1 connections (the-key)")
	await(t, func() bool { // a client that needs a second for its request gets no reason
		conn := p.connect(t)
		defer conn.Close()
		return exchange(conn, sized(100, 0)) == namesTheLimit
	})
	await(t, func() bool { // only the busy connection remains
		p.tracker.mu.Lock()
		defer p.tracker.mu.Unlock()
		return len(p.tracker.open) == 1
	})
}

func TestTheOldestRefusedConnectionMakesRoom(t *testing.T) {
	var q refusedQueue
	var ended []int
	add := func(i int) func() { return q.add(func() { ended = append(ended, i) }, 2) }
	first := add(1)
	add(2)()
	add(3)
	require.Empty(t, ended)
	add(4)
	first()
	add(5)
	require.Equal(t, []int{1, 3}, ended)
}
