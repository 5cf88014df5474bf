package server

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/registration"
)

// fencedServer is a server whose fence and clock a test sets.
type fencedServer struct {
	*Server
	t   *testing.T
	now atomic.Int64
}

func newFencedServer(t *testing.T, s storage.Storage) *fencedServer {
	f := &fencedServer{t: t}
	restrictions := &commands.Restrictions{Now: func() time.Duration { return time.Duration(f.now.Load()) }}
	f.Server = NewServer(s, Dependencies{Restrictions: restrictions})
	serve(t, NewGRPC(f.Server, GRPCConfig{}))
	return f
}

func (f *fencedServer) hear(fence registration.Fence) {
	f.deps.Restrictions.Hear(&registration.Cluster{Fence: &fence})
}

// prewrite returns the text of the refusal, or "".
func (f *fencedServer) prewrite(source, key string, start uint64) string {
	resp, err := f.KvPrewrite(f.t.Context(), &kvrpcpb.PrewriteRequest{
		Context: &kvrpcpb.Context{RequestSource: source}, StartVersion: start, PrimaryLock: []byte(key), LockTtl: 1000,
		Mutations: []*kvrpcpb.Mutation{{Key: []byte(key), Value: []byte("v")}},
	})
	switch {
	case err != nil:
		return err.Error()
	case len(resp.Errors) > 0:
		return resp.Errors[0].Abort
	}
	return resp.RegionError.GetMessage()
}

func TestFenceAdmitsOnlyItsHolder(t *testing.T) {
	f := newFencedServer(t, newStandalone(t, memdb.New()))
	require.Empty(t, f.prewrite("", "open", 5))
	f.hear(registration.Fence{Epoch: 20, StandbyOf: 9})
	f.hear(registration.Fence{Epoch: 10, StandbyOf: 9}) // a delayed answer
	holder, predecessor := registration.FenceHolder(20), registration.FenceHolder(10)

	refusal := f.prewrite("", "a", 21)
	require.Contains(t, refusal, "this is a standby of cluster 9")
	require.Equal(t, errcode.Disabled, errcode.OfText(refusal))
	require.Contains(t, f.prewrite(predecessor, "a", 21), "no longer holds it")
	require.Empty(t, f.prewrite(holder, "a", 21))
	commit := &kvrpcpb.CommitRequest{Keys: [][]byte{[]byte("open")}, StartVersion: 5, CommitVersion: 6}
	committed, err := f.KvCommit(t.Context(), commit)
	require.NoError(t, err)
	require.Equal(t, &kvrpcpb.CommitResponse{CommitVersion: 6}, committed, "transactions can end")

	f.now.Add(int64(registration.FenceLease + time.Second))
	require.Contains(t, f.prewrite(holder, "b", 22), "does not know who holds")

	f.hear(registration.Fence{Epoch: 30, StandbyOf: 9, Lifted: true})
	require.Contains(t, f.prewrite(holder, "b", 31), "no longer holds it")
	require.Contains(t, f.prewrite("", "b", 25), "began before the standby was promoted")
	require.Empty(t, f.prewrite("", "b", 31))
}

// A write that was admitted before the fence either precedes the confirmation, or fails.
func TestFenceIsConfirmedAfterEarlierWrites(t *testing.T) {
	inner, stalled := newStandalone(t, memdb.New()), make(chan func(), 1)
	s := &hooked{Storage: inner}
	f, answers := newFencedServer(t, s), make(chan string)

	s.write = func(ctx context.Context, at storage.Target, batch []storage.Modify, done func(error)) {
		stalled <- func() { inner.Write(ctx, at, 0, batch, done) }
	}
	go func() { answers <- f.prewrite("", "a", 5) }()
	resume := <-stalled
	f.hear(registration.Fence{Epoch: 10})
	require.Zero(t, f.ConfirmedFence())
	resume()
	require.Empty(t, <-answers)
	require.Eventually(t, func() bool { return f.ConfirmedFence() == 10 }, requestTimeout, time.Millisecond)

	s = &hooked{Storage: inner, read: func(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
		stalled <- func() { inner.Read(ctx, at, done) }
	}}
	f = newFencedServer(t, s)
	go func() { answers <- f.prewrite("", "b", 5) }()
	resume = <-stalled
	f.hear(registration.Fence{Epoch: 10})
	resume()
	require.Contains(t, <-answers, "fence has changed")
}
