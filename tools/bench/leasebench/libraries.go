package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	own "github.com/shoal-kv/shoal"
)

// A library connects as one program would, until ctx ends. Each call of newClient makes a lease.
type library func(ctx context.Context) (newClient func() (contender, error), err error)

// A contender takes the lock with its lease, calls held, and releases the lock.
type contender func(held func()) error

func shoalLibrary(pd string) library {
	return func(ctx context.Context) (func() (contender, error), error) {
		db, err := own.Open(ctx, []string{pd}, own.Options{})
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = db.Close() }) // all operations have ended
		return func() (contender, error) {
			lease, err := db.NewLease(ctx, time.Hour)
			return func(held func()) error {
				lock, err := lease.Lock(ctx, []byte("mutex"))
				if err != nil {
					return err
				}
				held()
				return lock.Unlock(ctx)
			}, err
		}, nil
	}
}

func etcdLibrary(url string) library {
	return func(ctx context.Context) (func() (contender, error), error) {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{url}, Context: ctx})
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = c.Close() }) // all operations have ended
		return func() (contender, error) {
			session, err := concurrency.NewSession(c, concurrency.WithTTL(3600))
			if err != nil {
				return nil, err
			}
			mutex := concurrency.NewMutex(session, "mutex")
			return func(held func()) error {
				if err := mutex.Lock(ctx); err != nil {
					return err
				}
				held()
				return mutex.Unlock(ctx)
			}, nil
		}, nil
	}
}

// A load is a number of clients, which are spread over connections. Goroutines that share a DB wait inside
// their program, so only the last load makes each waiter wait in the cluster.
type load struct{ clients, connections int }

var loads = []load{{1, 1}, {64, 1}, {64, 4}, {64, 64}}

// compareLibraries prints the handovers of a lock with each system's library for Go.
func compareLibraries(out table, libraries [2]library, loads []load, length time.Duration) error {
	for _, load := range loads {
		name := fmt.Sprintf("handovers in Go, connections: %d", load.connections)
		err := out.printRow(name, load.clients, func(system int) (result, error) {
			return measureLibrary(libraries[system], load, length)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// measureLibrary counts only the acquisitions whose previous holder was another client, unless the load has
// only one client. A lock that its holder takes again and again is fast, and starves the others.
func measureLibrary(connect library, load load, length time.Duration) (result, error) {
	ctx, cancel := context.WithTimeout(context.Background(), length+2*time.Minute)
	defer cancel()
	var operations []operation
	var holder atomic.Int64
	for range load.connections {
		newClient, err := connect(ctx)
		if err != nil {
			return result{}, err
		}
		for range load.clients / load.connections {
			contend, err := newClient()
			if err != nil {
				return result{}, err
			}
			id := int64(len(operations) + 1)
			operations = append(operations, func() (counts bool, err error) {
				err = contend(func() { counts = holder.Swap(id) != id || load.clients == 1 })
				return counts, err
			})
		}
	}
	return repeat(operations, length)
}
