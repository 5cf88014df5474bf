package rpc

import (
	"net"
	"sync"
	"time"
)

// port accepts the connections of a listener, performs their handshakes concurrently, and distributes them by
// their protocol. So a client that hangs does not delay others.
type port struct {
	listener   net.Listener
	security   Security
	http, grpc *protocolListener // grpc is nil if the port has only HTTP

	running sync.WaitGroup
	closing chan struct{} // closed with the last listener
	mu      sync.Mutex
	open    int                   // number of listeners that are not closed
	waiting map[net.Conn]struct{} // connections in their handshake
}

// HTTP returns a listener for an http.Server. It owns l from now on.
func (s Security) HTTP(l net.Listener) net.Listener {
	p := s.newPort(l)
	p.start()
	return p.http
}

// Split returns listeners for an http.Server and for a gRPC server that share a port. They own l, which is
// closed when both are closed. Over TLS, a client that supports both HTTP/1 and HTTP/2 is connected to the
// http.Server, which must forward gRPC requests.
func (s Security) Split(l net.Listener) (http, grpc net.Listener) {
	p := s.newPort(l)
	p.grpc = newProtocolListener(p)
	p.start()
	return p.http, p.grpc
}

func (s Security) newPort(l net.Listener) *port {
	p := &port{listener: l, security: s, closing: make(chan struct{}), waiting: make(map[net.Conn]struct{})}
	p.http = newProtocolListener(p)
	return p
}

func (p *port) start() { p.running.Go(p.accept) }

// accept accepts connections until the listener is closed. It continues after temporary errors, such as a
// lack of file descriptors.
func (p *port) accept() {
	for {
		raw, err := p.listener.Accept()
		if err == nil {
			p.running.Go(func() { p.handshake(raw) })
			continue
		}
		if temporary, ok := err.(interface{ Temporary() bool }); !ok || !temporary.Temporary() {
			p.fail(err)
			return
		}
		select {
		case <-time.After(acceptRetry):
		case <-p.closing:
		}
	}
}

func (p *port) fail(err error) {
	p.http.fail(err)
	if p.grpc != nil {
		p.grpc.fail(err)
	}
}

func (p *port) handshake(raw net.Conn) {
	if !p.enter(raw) {
		_ = raw.Close()
		return
	}
	_ = raw.SetDeadline(time.Now().Add(handshakeTimeout))
	conn, _, grpcOnly, err := p.security.admit(&slottedConn{Conn: raw}, http2, http1)
	p.leave(raw)
	if err != nil {
		_ = raw.Close()
		return
	}
	_ = raw.SetDeadline(time.Time{})
	to := p.http
	if grpcOnly && p.grpc != nil {
		to = p.grpc
	} else {
		conn = limitHeaders(conn)
	}
	select {
	case to.conns <- conn:
	case <-to.closed:
		_ = conn.Close()
	}
}

// enter registers a handshake. It returns false if the port is closed.
func (p *port) enter(raw net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open > 0 {
		p.waiting[raw] = struct{}{}
	}
	return p.open > 0
}

func (p *port) leave(raw net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.waiting, raw)
}

// leaveListener closes the port with its last listener, and waits for the end of its goroutines.
func (p *port) leaveListener() error {
	p.mu.Lock()
	p.open--
	last := p.open == 0
	if last {
		close(p.closing)
		for raw := range p.waiting { // order-free: closes all
			_ = raw.Close()
		}
	}
	p.mu.Unlock()
	if !last {
		return nil
	}
	err := p.listener.Close()
	p.running.Wait()
	return err
}

// protocolListener returns the connections of one protocol.
type protocolListener struct {
	port   *port
	conns  chan net.Conn
	once   sync.Once
	closed chan struct{}
	failed chan error // receives the error that has ended the port
}

func newProtocolListener(p *port) *protocolListener {
	p.open++
	return &protocolListener{
		port: p, conns: make(chan net.Conn), closed: make(chan struct{}), failed: make(chan error, 1),
	}
}

func (l *protocolListener) fail(err error) { l.failed <- err }

// Accept implements net.Listener.
func (l *protocolListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case err := <-l.failed:
		return nil, err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *protocolListener) Close() (err error) {
	l.once.Do(func() {
		close(l.closed)
		err = l.port.leaveListener()
	})
	return err
}

// Addr implements net.Listener.
func (l *protocolListener) Addr() net.Addr { return l.port.listener.Addr() }
