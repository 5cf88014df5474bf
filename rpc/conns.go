package rpc

import (
	"context"
	"sync"

	"github.com/pingcap/errors"
	"google.golang.org/grpc"
)

// ErrConnsClosed is the error of a pool after its Close.
var ErrConnsClosed = errors.NewNoStackError("the connections are closed")

// Conns is a pool with one connection for each key, such as an address. All requests share that connection.
// The zero value is an empty pool, and its methods are safe for concurrent use.
type Conns[K comparable] struct {
	mu     sync.Mutex
	open   map[K]*grpc.ClientConn
	closed bool
}

// Get returns the connection for a key, and calls dial if there is none. A dial that waits, for example for
// the address of a store, delays no other caller.
func (p *Conns[K]) Get(key K, dial func(K) (*grpc.ClientConn, error)) (*grpc.ClientConn, error) {
	p.mu.Lock()
	conn := p.open[key]
	p.mu.Unlock()
	if conn != nil {
		return conn, nil
	}
	conn, err := dial(key)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.closed:
		_ = conn.Close() // it is unused
		return nil, ErrConnsClosed
	case p.open[key] != nil:
		_ = conn.Close() // another caller was faster
	case p.open == nil:
		p.open = map[K]*grpc.ClientConn{key: conn}
	default:
		p.open[key] = conn
	}
	return p.open[key], nil
}

// Use calls use with the connection of Get. If use fails before ctx has ended, Use drops the connection,
// because the server may have another address now.
func (p *Conns[K]) Use(ctx context.Context, key K, dial func(context.Context, K) (*grpc.ClientConn, error),
	use func(*grpc.ClientConn) error,
) error {
	conn, err := p.Get(key, func(key K) (*grpc.ClientConn, error) { return dial(ctx, key) })
	if err != nil {
		return err
	}
	if err = use(conn); err != nil && ctx.Err() == nil {
		p.Drop(key, conn)
	}
	return err
}

// Drop closes a connection that Get has returned, so that the next Get dials again.
func (p *Conns[K]) Drop(key K, conn *grpc.ClientConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open[key] == conn {
		delete(p.open, key)
		_ = conn.Close() // fails only if it is already closed
	}
}

// Close closes all connections, which ends their requests.
func (p *Conns[K]) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range p.open { // order-free: closes all
		_ = conn.Close() // fails only if it is already closed
	}
	p.open, p.closed = nil, true
}

// Dial is the function Dial without options, in the form that Conns needs.
func (s Security) Dial(addr string) (*grpc.ClientConn, error) { return Dial(addr, s) }
