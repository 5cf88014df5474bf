package tester

import (
	"context"
	"fmt"
	"time"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/rpc"
)

// Access describes how programs reach a cluster.
type Access struct {
	// PD is the scheduler's host:port, and HTTP the gateway's URL.
	PD       string `json:"pd"`
	HTTP     string `json:"http"`
	Keyspace string `json:"keyspace,omitempty"`
	// Proxy is the URL of a proxy before the gateway, for the clients in sdk/.
	Proxy string `json:"proxy,omitempty"`
	// TLS names the files of the programs' certificate.
	TLS struct{ CA, Cert, Key string } `json:"tls,omitzero"`
}

func (a Access) files() rpc.Files { return rpc.Files{CA: a.TLS.CA, Cert: a.TLS.Cert, Key: a.TLS.Key} }

func (a Access) connect() (*client.Cluster, error) {
	return client.New(client.Options{PD: a.PD, Files: a.files()})
}

// driver is a client of Shoal, in the terms of a Program. It passes calls on, and judges nothing.
type driver interface {
	// transact runs an update or a view. at is the timestamp of a view, or 0. It returns the timestamp of the
	// commit, if the client knows it.
	transact(ctx context.Context, c *Call, at uint64, fn func(transaction) error) (uint64, error)
	promise(c *Call) Promise
	get(ctx context.Context, key Key) ([]byte, error)
	// set puts or deletes one key, or adds to it with a TTL.
	set(ctx context.Context, c *Call, w write) (uint64, error)
	// watch returns nil after yield has returned false.
	watch(ctx context.Context, c *Call, after uint64, yield func(Batch) bool) error
	newLease(ctx context.Context, ttl time.Duration) (lease, error)
	kindOf(err error) Kind
	close()
}

type transaction interface {
	// buffers reports whether reads see the transaction's writes. If not, write gets each key's whole change.
	buffers() bool
	timestamp() (uint64, error)
	// get returns nil for an absent key.
	get(keys []Key, many bool) ([][]byte, error)
	scan(s *Step, yield func(key Key, value []byte) bool) error
	write(w write) error
	fence(l lock) error
}

// rangeDriver is a driver that can delete any number of keys.
type rangeDriver interface {
	deleteRange(ctx context.Context, s *Step) error
}

// richTransaction is a transaction of one of Shoal's own clients.
type richTransaction interface {
	// reader returns the transaction for a step with Peek or Versions. It adds its rows' versions to a map.
	reader(s *Step, versions map[Key]uint64) transaction
	deleteRange(s *Step) error
}

type lease interface {
	id() string
	lock(ctx context.Context, key Key, waits bool) (lock, error)
	revoke(ctx context.Context) error
}

type lock interface {
	token() uint64
	unlock(ctx context.Context) error
}

// write is a Write with what a client needs for it. data is nil unless it is a put.
type write struct {
	Write
	data  []byte
	lease lease
}

// brokenPromise is a driver's error for a result that is wrong by itself.
type brokenPromise string

func (b brokenPromise) Error() string { return string(b) }

func broken(format string, args ...any) error { return brokenPromise(fmt.Sprintf(format, args...)) }

func openDriver(ctx context.Context, name string, a Access) (driver, error) {
	switch name {
	case goClient:
		return openGo(ctx, a)
	case httpClient:
		return openHTTP(a)
	case tikvClient:
		return openTiKV(ctx, a)
	case pythonClient, asyncioClient, typescriptClient:
		return openSDK(ctx, name, a)
	}
	return nil, fmt.Errorf("there is no client %q", name)
}
