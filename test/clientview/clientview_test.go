//go:build e2e

// Package clientview tests what the users of TiKV's client library see when a store rejects a request. One
// server with a storage that the test controls replaces the cluster.
package clientview

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/server"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/storage/standalone"
	"github.com/shoal-kv/shoal/proto/region"
)

// patience is far more than a working client needs, and less than the client's first two waits after
// ServerIsBusy.
const patience = 3 * time.Second

// errHang makes a storage never answer a request.
var errHang = errors.New("never answered")

// refusing is a storage that rejects requests with the error that refuse returns; nil serves them.
type refusing struct {
	storage.Storage
	refuse func(at storage.Target) error
}

func (s *refusing) Read(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
	if err := s.refuse(at); err != nil {
		done(nil, err)
		return
	}
	s.Storage.Read(ctx, storage.Target{}, done)
}

func (s *refusing) Write(ctx context.Context, at storage.Target, term uint64, batch []storage.Modify,
	done func(error),
) {
	if err := s.refuse(at); err != nil {
		if !errors.Is(err, errHang) {
			done(err)
		}
		return
	}
	s.Storage.Write(ctx, storage.Target{}, term, batch, done)
}

// start serves a storage that rejects requests with the given function, and returns a client for it. The
// regions begin at the given keys.
func start(t *testing.T, refuse func(at storage.Target) error, limits server.Limits, splits ...string) *rawkv.Client {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()}) // the client's logger is global
	below := standalone.New(memdb.New(), standalone.Options{})
	srv := server.NewServer(&refusing{below, refuse}, server.Dependencies{Limits: limits})
	g := server.NewGRPC(srv, server.GRPCConfig{})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	served := make(chan error, 1)
	go func() { served <- g.Serve(listener) }()

	pd := &scheduler{address: listener.Addr().String(), starts: splits}
	probe := rawkv.ClientProbe{Client: &rawkv.Client{}}
	probe.SetPDClient(pd)
	probe.SetRegionCache(tikv.NewRegionCache(pd))
	probe.SetRPCClient(tikv.NewRPCClient())
	t.Cleanup(func() {
		require.NoError(t, probe.Close())
		g.Stop(context.Background())
		require.NoError(t, <-served)
		below.Close()
	})
	return probe.Client
}

func never(storage.Target) error { return nil }

func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	return ctx
}

// An error that a repeated request would get again ends the client's call at once, with its text.
func TestFinalErrorsKeepTheirText(t *testing.T) {
	small := server.Limits{Limits: request.Limits{MaxEntrySize: 2000, MaxResponseSize: 1000, MaxKeySize: 10}}
	c, value := start(t, never, small), make([]byte, 600)
	require.NoError(t, c.BatchPut(within(t), [][]byte{[]byte("a"), []byte("b")}, [][]byte{value, value}))
	inRaftCF := rawkv.SetColumnFamily("raft")
	for want, call := range map[string]func(context.Context) error{
		"max response size exceeded, size: 1202, limit: 1000 (server.max-response-size)": func(ctx context.Context) error {
			_, _, err := c.Scan(ctx, nil, nil, 10)
			return err
		},
		"size: 1202, limit: 1000 (server.max-response-size)": func(ctx context.Context) error {
			_, err := c.BatchGet(ctx, [][]byte{[]byte("a"), []byte("b")})
			return err
		},
		`unknown column family \"raft\"`: func(ctx context.Context) error {
			_, _, err := c.ReverseScan(ctx, []byte("x"), nil, 10, inRaftCF)
			return err
		},
		`unknown column family "raft"`: func(ctx context.Context) error {
			_, err := c.Get(ctx, []byte("a"), inRaftCF)
			return err
		},
		"max key size exceeded, size: 11, limit: 10 (storage.max-key-size)": func(ctx context.Context) error {
			return c.Put(ctx, make([]byte, 11), value)
		},
		"max entry size exceeded, size: 3005, limit: 2000 (raftstore.raft-entry-max-size)": func(ctx context.Context) error {
			return c.Put(ctx, []byte("c"), make([]byte, 3000))
		},
	} {
		require.ErrorContains(t, call(within(t)), want)
	}
}

// The same holds for an error of the engine. No call returns the zeros of the response as a result.
func TestEngineErrorsKeepTheirText(t *testing.T) {
	c := start(t, func(storage.Target) error { return errors.New("disk on fire") }, server.Limits{})
	_, _, scan := c.Scan(within(t), nil, nil, 10)
	_, batchGet := c.BatchGet(within(t), [][]byte{[]byte("a")})
	_, checksum := c.Checksum(within(t), nil, nil)
	for _, err := range []error{scan, batchGet, checksum, c.Put(within(t), nil, nil), c.DeleteRange(within(t), nil, nil)} {
		require.ErrorContains(t, err, "disk on fire")
	}
}

// A region that hangs does not delay the client's other regions, although all share the client's streams.
func TestOtherRegionsGoOn(t *testing.T) {
	const hangs = 1
	var arrived atomic.Int32
	c := start(t, func(at storage.Target) error {
		if at.RegionID == hangs {
			arrived.Add(1)
			return errHang
		}
		return nil
	}, server.Limits{MaxStreamBytes: 100 << 10, DrainTimeout: time.Millisecond}, "m")
	ctx, cancel := context.WithCancel(context.Background())
	var stuck sync.WaitGroup
	for range 200 {
		stuck.Go(func() { _ = c.Put(ctx, []byte("a"), make([]byte, 10<<10)) })
	}
	// A stream has as many requests of the region as are allowed. The following puts are distributed over all
	// streams.
	require.Eventually(t, func() bool { return arrived.Load() > 0 }, patience, time.Millisecond)
	for range 100 {
		require.NoError(t, c.Put(within(t), []byte("x"), []byte("v")))
	}
	cancel()
	stuck.Wait()
}

// A full queue delays the client only by milliseconds: it repeats the request by itself, after between 2 and
// 500 ms.
func TestFullQueuesAreTriedAgainSoon(t *testing.T) {
	for _, busy := range []error{
		&region.ServerIsBusyError{Reason: "full"}, &region.ReadIndexNotReadyError{Reason: "full"},
		&region.MergingError{}, context.Canceled,
	} {
		var asked atomic.Int32
		c := start(t, func(storage.Target) error {
			if asked.Add(1)%6 != 0 {
				return busy
			}
			return nil
		}, server.Limits{})
		require.NoError(t, c.Put(within(t), []byte("k"), []byte("v")), busy)
		got, err := c.Get(within(t), []byte("k"))
		require.NoError(t, err, busy)
		require.Equal(t, "v", string(got))
		_, _, err = c.Scan(within(t), nil, nil, 10)
		require.NoError(t, err, busy)
		require.EqualValues(t, 18, asked.Load(), strings.TrimSpace(busy.Error()))
	}
}
