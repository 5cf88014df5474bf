// Package memnet is a network inside one process. A goroutine that waits for it is durably blocked in the
// sense of testing/synctest, so the virtual time of a bubble advances. A wait for a socket would stop that
// time.
package memnet

import (
	"context"
	"net"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/pingcap/errors"
	"google.golang.org/grpc/test/bufconn"
)

// connectionBuffer is the number of bytes that a connection holds in each direction.
const connectionBuffer = 256 << 10

// Network connects dialers to listeners by their addresses, which can be any names. The zero value is a
// network without listeners.
type Network struct {
	mu        sync.Mutex
	listeners map[string]*listener
	lastPort  int
}

// Listen opens a listener at addr. Port 0 means any free port.
func (n *Network) Listen(addr string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if host, anyPort := strings.CutSuffix(addr, ":0"); anyPort {
		addr = n.freeAddress(host)
	}
	if n.listeners[addr] != nil {
		return nil, errors.Errorf("the address %s is in use", addr)
	}
	if n.listeners == nil {
		n.listeners = make(map[string]*listener)
	}
	l := &listener{bufconn.Listen(connectionBuffer), n, addr}
	n.listeners[addr] = l
	return l, nil
}

func (n *Network) freeAddress(host string) string {
	for {
		n.lastPort++
		if addr := host + ":" + strconv.Itoa(n.lastPort); n.listeners[addr] == nil {
			return addr
		}
	}
}

// Dial waits until the listener at addr accepts a connection. Without a listener, the error is
// syscall.ECONNREFUSED, as with TCP.
func (n *Network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[addr]
	n.mu.Unlock()
	if l == nil {
		return nil, errors.Annotatef(syscall.ECONNREFUSED, "no host listens at %s", addr)
	}
	return l.DialContext(ctx)
}

// listener frees its address when it is closed.
type listener struct {
	*bufconn.Listener
	n    *Network
	addr string
}

func (l *listener) Addr() net.Addr { return address(l.addr) }

func (l *listener) Close() error {
	l.n.mu.Lock()
	if l.n.listeners[l.addr] == l {
		delete(l.n.listeners, l.addr)
	}
	l.n.mu.Unlock()
	return l.Listener.Close()
}

type address string

func (address) Network() string  { return "memory" }
func (a address) String() string { return string(a) }
