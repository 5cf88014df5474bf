package rpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	stderrors "errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/mem"
)

// The protocols on our connections, by their names in TLS.
const http1, http2 = "http/1.1", "h2"

// tlsRecord is the first byte from a client that uses TLS. No HTTP request begins with it.
const tlsRecord = 0x16

// greeting is the beginning of an HTTP/2 connection.
const greeting = "PRI"

// accept performs a server's handshake, and returns the connection from which the server reads. grpcOnly is
// true if the client supports only gRPC's protocol, HTTP/2. If the connection is rejected, both sides learn
// the reason. The caller limits the time, and closes raw after an error.
func (s Security) accept(raw net.Conn, protocols ...string) (conn net.Conn, grpcOnly bool, err error) {
	begin := make([]byte, len(greeting)) // every client sends more than that without waiting for the server
	if _, err := io.ReadFull(raw, begin); err != nil {
		return nil, false, s.refuse(raw, err)
	}
	conn = begun(raw, begin)
	switch encrypted := begin[0] == tlsRecord; {
	case encrypted && !s.Enabled():
		answer(raw, begin, insecure, "This port speaks plain text, and the client TLS.")
		return nil, false, s.refuse(raw, errors.New("the client speaks TLS, and this process has no certificates"))
	case !encrypted && s.Enabled():
		answer(raw, begin, insecure,
			"This port speaks TLS, and the client plain text: it needs a certificate of the cluster's authority.")
		return nil, false, s.refuse(raw, errors.New("the client speaks plain text, and this port TLS"))
	case !encrypted:
		return conn, string(begin) == greeting, nil
	}
	own, tracked := s.current(), &trackedConn{Conn: conn, source: s.source, accepted: true}
	config := own.serverConfig(protocols, func(c tls.ConnectionState) error {
		tracked.name = own.naming.of(c.PeerCertificates)
		if err := own.checkName(c); err != nil {
			return &refusedError{originOf(tracked.name, c.VerifiedChains), "connect under this name", err}
		}
		if err := tracked.begin(chainsOf(c), time.Time{}); err != nil {
			return &refusedError{
				originOf(tracked.name, c.VerifiedChains), connectRevoked,
				errors.Annotatef(err, "the client's certificate '%s' is refused", tracked.name),
			}
		}
		return nil
	})
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		grpcOnly = slices.Contains(hello.SupportedProtos, http2) && !slices.Contains(hello.SupportedProtos, http1)
		return nil, nil // continue with config
	}
	s.public.adjust(config)
	secure := tls.Server(tracked, config)
	if err := secure.Handshake(); err != nil {
		tracked.forget()
		return nil, false, s.refuse(raw, err)
	}
	return secure, grpcOnly, nil
}

// begunConn is a connection whose first bytes were already read.
type begunConn struct {
	net.Conn
	begin []byte
}

// Read first returns the bytes that were already read.
func (c *begunConn) Read(b []byte) (int, error) {
	if len(c.begin) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.begin)
	c.begin = c.begin[n:]
	return n, nil
}

// CloseWrite lets an answer reach a client whose request is not read to its end.
func (c *begunConn) CloseWrite() error { return closeWrite(c.Conn) }

// readyReader is what grpc looks for in a connection, so that an idle one needs no buffer.
type readyReader interface {
	// ReadOnReady waits for data, and returns them in a buffer of this size from the pool.
	ReadOnReady(size int, pool mem.BufferPool) (buf *[]byte, n int, err error)
}

// begunReadyConn is a begunConn whose connection is a readyReader.
type begunReadyConn struct {
	*begunConn
	below readyReader
}

// ReadOnReady implements readyReader.
func (c begunReadyConn) ReadOnReady(size int, pool mem.BufferPool) (*[]byte, int, error) {
	if len(c.begin) == 0 {
		return c.below.ReadOnReady(size, pool)
	}
	buf := pool.Get(size)
	n, err := c.Read(*buf)
	return buf, n, err
}

// begun returns a connection that reads begin, and then from conn.
func begun(conn net.Conn, begin []byte) net.Conn {
	c := &begunConn{Conn: conn, begin: begin}
	if rest, ok := conn.(readyReader); ok {
		return begunReadyConn{c, rest}
	}
	return c
}

// refuse logs why a client is rejected. It logs nothing for a client that only connects and disconnects.
func (s Security) refuse(raw net.Conn, err error) error {
	var timeout net.Error
	if stderrors.Is(err, io.EOF) || stderrors.Is(err, io.ErrUnexpectedEOF) || stderrors.Is(err, net.ErrClosed) ||
		(stderrors.As(err, &timeout) && timeout.Timeout()) {
		return io.EOF
	}
	var unverified *tls.CertificateVerificationError
	refused := &refusedError{may: "connect without a valid certificate"}
	switch {
	case stderrors.As(err, &refused):
	case stderrors.As(err, &unverified):
		err = errors.Annotatef(unverified.Err, "the client's certificate '%s' is refused",
			s.nameOf(unverified.UnverifiedCertificates))
	case isAlert(err):
		err = errors.Annotatef(err, "the client refuses this process's certificate '%s'", s.current().name())
	}
	if s.Enabled() && !stderrors.Is(err, syscall.ECONNRESET) {
		s.reportRefusal(refused.from, raw, refused.may)
	}
	s.logRefusal(raw, err)
	linger(raw, 64<<10)
	return err
}

func (s Security) logRefusal(raw net.Conn, err error) {
	if s.source != nil {
		s.refusals.Do(func() {
			s.logger.Warn("a connection was refused", zap.Stringer("from", raw.RemoteAddr()),
				zap.Stringer("at", raw.LocalAddr()), zap.Error(err))
		})
	}
}

// linger discards up to n bytes after an answer. If the connection were closed before everything that the
// client has sent is read, the client might not receive the answer.
func linger(conn net.Conn, n int64) {
	_ = conn.SetDeadline(time.Now().Add(answerTimeout))
	_ = closeWrite(conn)
	_, _ = io.CopyN(io.Discard, conn, n)
}

// closeWrite ends the sending half of a connection, if it has one.
func closeWrite(conn net.Conn) error {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// refusedError rejects a client whose certificate is valid.
type refusedError struct {
	from Origin
	// may is what the client may not do.
	may string
	error
}

// OnRefusal sets a function that is called for each client that is refused or disconnected because of its
// certificate. may is one of a few texts, never the client's. The function must not block.
func (s Security) OnRefusal(f func(from Origin, may string)) {
	if s.source != nil {
		s.onRefusal.Store(&f)
	}
}

func (s *source) reportRefusal(from Origin, conn net.Conn, may string) {
	if f := s.onRefusal.Load(); f != nil {
		from.Address = conn.RemoteAddr().String()
		(*f)(from, may)
	}
}

// isAlert reports whether the other side has rejected the certificate.
func isAlert(err error) bool {
	var remote *net.OpError
	return stderrors.As(err, &remote) && remote.Op == "remote error" && strings.Contains(remote.Error(), "certificate")
}

// connect performs a client's handshake. The caller closes raw after an error.
func (s Security) connect(ctx context.Context, raw net.Conn, host string, protocols ...string) (net.Conn, error) {
	if s.files.Client != nil {
		config := s.files.Client.Clone()
		config.ServerName, config.NextProtos = cmp.Or(config.ServerName, host), protocols
		conn := &clientConn{Conn: tls.Client(raw, config), identity: &identity{ownName: "in the tls.Config"}}
		return conn, conn.explain(conn.HandshakeContext(ctx))
	}
	i := s.current()
	tracked := &trackedConn{Conn: raw, source: s.source}
	config := i.clientConfig(host, protocols, func(c tls.ConnectionState) error {
		tracked.name = i.naming.of(c.PeerCertificates)
		if err := tracked.begin(chainsOf(c), i.expiry.End); err != nil {
			return &HandshakeError{fmt.Sprintf("the server's certificate '%s' is refused", tracked.name), err}
		}
		return nil
	})
	conn := &clientConn{Conn: tls.Client(tracked, config), identity: i}
	err := conn.explain(conn.HandshakeContext(ctx))
	if err != nil {
		tracked.forget()
	}
	return conn, err
}

// HandshakeError is the reason why two running processes have no connection over TLS: one of them rejects the
// certificate or the protocol of the other.
type HandshakeError struct {
	why string
	err error // nil if why is the whole reason
}

// Error names the side that rejects the other.
func (e *HandshakeError) Error() string {
	if e.err == nil {
		return e.why
	}
	return e.why + ": " + e.err.Error()
}

// Unwrap returns the error of the TLS library.
func (e *HandshakeError) Unwrap() error { return e.err }

// RefusedByServer reports whether the server has rejected the certificate of this side.
func (e *HandshakeError) RefusedByServer() bool { return isAlert(e.err) }

// clientConn explains the errors of a connection. In TLS 1.3 a server may reject the client's certificate
// after the client's part of the handshake has succeeded.
type clientConn struct {
	*tls.Conn
	identity *identity
	refusal  atomic.Pointer[HandshakeError] // what Read has found
}

// Read returns a *HandshakeError if the server has rejected the certificate.
func (c *clientConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil && isAlert(err) {
		refusal := c.refused(err)
		c.refusal.Store(refusal)
		return n, refusal
	}
	return n, err
}

// Write returns the rejection that Read has found. The reader of an HTTP client then closes the connection,
// and the request would otherwise fail with "use of closed connection".
func (c *clientConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if refusal := c.refusal.Load(); err != nil && refusal != nil {
		err = refusal
	}
	return n, err
}

func (c *clientConn) explain(err error) error {
	var record tls.RecordHeaderError
	var unverified *tls.CertificateVerificationError
	switch {
	case stderrors.As(err, &record):
		return &HandshakeError{why: "the server speaks plain text, and this side TLS"}
	case stderrors.As(err, &unverified):
		name := c.identity.naming.of(unverified.UnverifiedCertificates)
		return &HandshakeError{fmt.Sprintf("the server's certificate '%s' is refused", name), unverified.Err}
	case err != nil && isAlert(err):
		return c.refused(err)
	}
	return err
}

func (c *clientConn) refused(alert error) *HandshakeError {
	const why = "the server refuses the certificate '%s' of this side, or does not allow its name, or its key is revoked"
	return &HandshakeError{fmt.Sprintf(why, c.identity.name()), alert}
}

// refusalKind is the status of a refused connection, in HTTP/1 and as an error code of HTTP/2.
type refusalKind struct {
	status string
	code   uint32
}

var insecure, overloaded = refusalKind{"400 Bad Request", 12}, refusalKind{"503 Service Unavailable", 11}

// answer sends the reason to a client whose connection is refused, in the protocol in which the client has
// begun.
func answer(conn net.Conn, begin []byte, kind refusalKind, text string) {
	if strings.HasPrefix(string(begin), greeting) {
		answerHTTP2(conn, len(begin), kind, text)
	} else {
		answerHTTP1(conn, kind.status, text)
	}
}

func answerHTTP1(conn net.Conn, status, text string) {
	_ = conn.SetDeadline(time.Now().Add(answerTimeout))
	_, _ = fmt.Fprintf(conn, // the client may have disconnected
		"HTTP/1.0 %s\r\nContent-Type: text/plain\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s\n",
		status, len(text)+1, text)
}

// answerHTTP2 waits for a request and ends the connection with a GOAWAY frame.
func answerHTTP2(conn net.Conn, read int, kind refusalKind, text string) {
	_ = conn.SetDeadline(time.Now().Add(answerTimeout))
	_, err := conn.Write([]byte{0, 0, 0, settingsFrame, 0, 0, 0, 0, 0})
	if err == nil {
		_, err = io.CopyN(io.Discard, conn, int64(len(preface)-read))
	}
	for frame := [9]byte{}; err == nil && frame[3] != headersFrame; {
		if _, err = io.ReadFull(conn, frame[:]); err == nil {
			_, err = io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint32(frame[:])>>8))
		}
	}
	if err != nil {
		return // the client has disconnected, or requests nothing
	}
	_, _ = conn.Write(goAway(1, kind, text)) // names the request's stream; the client may have disconnected
}

// handshakes are the credentials of all gRPC connections.
type handshakes struct {
	Security
	// host is the host for which the server's certificate must be valid; "" means the host of the address.
	host string
	// received, unless nil, counts the bytes that a client reads.
	received *atomic.Uint64
}

// ClientHandshake implements credentials.TransportCredentials.
func (h handshakes) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn,
	credentials.AuthInfo, error,
) {
	if raw = countReceived(newSocket(raw), h.received); !h.Enabled() {
		return raw, h.info(), nil
	}
	host := h.host
	if host == "" {
		host = hostOf(authority)
	}
	conn, err := h.connect(ctx, raw, host, http2)
	if err != nil {
		return nil, nil, err
	}
	return conn, h.info(), nil
}

// ServerHandshake implements credentials.TransportCredentials.
func (h handshakes) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, slot, _, err := h.admit(newSocket(raw), http2)
	if err != nil {
		return nil, nil, err
	}
	return slot.follow(conn), h.infoOf(conn, slot), nil
}

// authInfo describes the security of a connection.
type authInfo struct {
	credentials.CommonAuthInfo
	kind string
	// name is that of the client's certificate, and chains lead from it to an authority. Only servers set them.
	name   string
	chains [][]*x509.Certificate
	// slot is that of an accepted connection, or nil.
	slot *slot
}

// AuthType implements credentials.AuthInfo.
func (i authInfo) AuthType() string { return i.kind }

func (h handshakes) info() authInfo {
	level := credentials.NoSecurity
	if h.Enabled() {
		level = credentials.PrivacyAndIntegrity
	}
	return authInfo{CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: level}, kind: h.Info().SecurityProtocol}
}

// Info implements credentials.TransportCredentials.
func (h handshakes) Info() credentials.ProtocolInfo {
	if h.Enabled() {
		return credentials.ProtocolInfo{SecurityProtocol: "tls"}
	}
	return credentials.ProtocolInfo{SecurityProtocol: "insecure"}
}

// Clone implements credentials.TransportCredentials.
func (h handshakes) Clone() credentials.TransportCredentials { return h }

// OverrideServerName implements credentials.TransportCredentials.
func (h handshakes) OverrideServerName(string) error {
	return errors.New("the server's name is its host")
}
