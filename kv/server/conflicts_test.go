package server

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// A transaction cannot lock a key that has a newer version, and waits for a key that another transaction has
// locked.
func TestConflictsAreCounted(t *testing.T) {
	rig, _ := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	s, key := rig.server, []byte("k")
	do := func(r request.Request) request.Response {
		return ask(context.Background(), s, r)
	}
	prewrite := func(start uint64) []*kvrpcpb.KeyError {
		return do(&kvrpcpb.PrewriteRequest{
			StartVersion: start, PrimaryLock: key, LockTtl: 60_000,
			Mutations: []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_Put, Key: key, Value: key}},
		}).(*kvrpcpb.PrewriteResponse).Errors
	}
	require.Empty(t, prewrite(20))
	committed := do(&kvrpcpb.CommitRequest{StartVersion: 20, CommitVersion: 21, Keys: [][]byte{key}})
	require.Nil(t, committed.(*kvrpcpb.CommitResponse).Error)
	require.Zero(t, s.metrics.conflicts.prewrite.Load())
	require.NotNil(t, prewrite(10)[0].Conflict)
	require.EqualValues(t, 1, s.metrics.conflicts.prewrite.Load())
	answer := do(atomicOf(atomicpb.Request{Start: 11, ReadAt: 11, CommitAt: 25, Keys: [][]byte{key}}))
	require.EqualValues(t, 2, s.metrics.conflicts.prewrite.Load(), "a read of Shoal's own client has changed: %v", answer)

	require.NotNil(t, lockKey(s, 10, "k").GetConflict())
	require.EqualValues(t, 1, s.metrics.conflicts.lock.Load())
	require.Nil(t, lockKey(s, 30, "k"))
	waited := make(chan *kvrpcpb.KeyError, 1)
	go func() { waited <- lockKey(s, 40, "k") }()
	require.Eventually(t, func() bool { return s.metrics.conflicts.waiting.Load() == 1 }, requestTimeout, time.Millisecond)
	unlockKey(s, 30, "k")
	<-waited
	require.Zero(t, s.metrics.conflicts.waiting.Load())
}
