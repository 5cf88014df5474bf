package rpc

import (
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
)

// net/http refuses a long header with a constant text that does not name the limit, and calls no handler. A
// larger MaxHeaderBytes with a check in the handler would only move that limit, and let each connection hold
// more memory. So a connection counts what the server reads between two requests, and refuses first.

// http1Conn is a connection on which an http.Server speaks HTTP/1.
type http1Conn interface{ counted() *countedConn }

// limitHeaders returns the connection for an http.Server. HTTP/2 needs the *tls.Conn itself, and announces
// the limit to each client as SETTINGS_MAX_HEADER_LIST_SIZE.
func limitHeaders(conn net.Conn) net.Conn {
	secure, ok := conn.(*tls.Conn)
	switch {
	case !ok:
		return &countedConn{Conn: conn}
	case secure.ConnectionState().NegotiatedProtocol == http2:
		return conn
	}
	return countedTLSConn{&countedConn{Conn: conn}, secure}
}

// countedConn refuses a request whose header is incomplete after maxHeader bytes.
type countedConn struct {
	net.Conn
	// inHeader is set while the server waits for a header, of which it has read the given number of bytes.
	inHeader atomic.Bool
	read     atomic.Int64
	refused  sync.Once
}

func (c *countedConn) counted() *countedConn { return c }

// awaitHeader records whether the next bytes belong to a new header.
func (c *countedConn) awaitHeader(awaited bool) {
	c.inHeader.Store(awaited)
	c.read.Store(0)
}

// Read implements net.Conn.
func (c *countedConn) Read(b []byte) (int, error) {
	if c.read.Load() >= maxHeader {
		c.refused.Do(c.refuse)
		return 0, net.ErrClosed
	}
	n, err := c.Conn.Read(b)
	if c.inHeader.Load() {
		c.read.Add(int64(n))
	}
	return n, err
}

func (c *countedConn) refuse() {
	answerHTTP1(c.Conn, "431 Request Header Fields Too Large",
		fmt.Sprintf("the request's URL and header exceed the limit of %d KiB", maxHeader>>10))
	linger(c.Conn, 16*maxHeader)
	_ = c.Close() // the server must not add an answer of its own
}

// CloseWrite lets an answer reach a client whose request is not read to its end.
func (c *countedConn) CloseWrite() error { return closeWrite(c.Conn) }

// countedTLSConn is a countedConn above TLS.
type countedTLSConn struct {
	*countedConn
	secure *tls.Conn
}

// ConnectionState is the source of Request.TLS, by which handlers identify the client.
func (c countedTLSConn) ConnectionState() tls.ConnectionState { return c.secure.ConnectionState() }
