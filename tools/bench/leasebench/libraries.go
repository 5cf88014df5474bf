package main

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	own "github.com/shoal-kv/shoal"
)

// A library connects as one program would, until ctx ends. Each call of newClient makes a lease, and returns
// the operation that takes the lock with it and releases it.
type library func(ctx context.Context) (newClient func() (operation, error), err error)

func shoalLibrary(pd string) library {
	return func(ctx context.Context) (func() (operation, error), error) {
		db, err := own.Open(ctx, []string{pd}, own.Options{})
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = db.Close() }) // all operations have ended
		return func() (operation, error) {
			lease, err := db.NewLease(ctx, time.Hour)
			return func() error {
				lock, err := lease.Lock(ctx, []byte("mutex"))
				if err != nil {
					return err
				}
				return lock.Unlock(ctx)
			}, err
		}, nil
	}
}

func etcdLibrary(url string) library {
	return func(ctx context.Context) (func() (operation, error), error) {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{url}, Context: ctx})
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = c.Close() }) // all operations have ended
		return func() (operation, error) {
			session, err := concurrency.NewSession(c, concurrency.WithTTL(3600))
			if err != nil {
				return nil, err
			}
			mutex := concurrency.NewMutex(session, "mutex")
			return func() error {
				if err := mutex.Lock(ctx); err != nil {
					return err
				}
				return mutex.Unlock(ctx)
			}, nil
		}, nil
	}
}

// compareLibraries prints the handovers of a lock with each system's library for Go. Goroutines that share a
// DB wait inside their program, so the clients are also spread over four connections, and over one each.
func compareLibraries(libraries [2]library, length time.Duration, turns int) error {
	for _, load := range []struct{ clients, connections int }{{1, 1}, {64, 1}, {64, 4}, {64, 64}} {
		name := fmt.Sprintf("handovers in Go, connections: %d", load.connections)
		err := printRow(name, load.clients, turns, func(system int) (float64, error) {
			return measureLibrary(libraries[system], load.clients, load.connections, length)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func measureLibrary(connect library, clients, connections int, length time.Duration) (float64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), length+2*time.Minute)
	defer cancel()
	var operations []operation
	for range connections {
		newClient, err := connect(ctx)
		if err != nil {
			return 0, err
		}
		for range clients / connections {
			do, err := newClient()
			if err != nil {
				return 0, err
			}
			operations = append(operations, do)
		}
	}
	return repeat(operations, length)
}
