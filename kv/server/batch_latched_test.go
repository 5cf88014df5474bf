package server

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

func commitCmd(key string, start, commit uint64) *streamRequest {
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Commit{Commit: &kvrpcpb.CommitRequest{
		Keys: [][]byte{[]byte(key)}, StartVersion: start, CommitVersion: commit,
	}}}
}

// The short commands of a message share a snapshot and a write, and each has its own answer. Those that must
// wait for the latch of another one run afterwards.
func TestShortCommandsShareAWrite(t *testing.T) {
	under := newStandalone(t, memdb.New())
	s, reads, writes := &hooked{Storage: under}, atomic.Int32{}, atomic.Int32{}
	s.read = func(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
		reads.Add(1)
		under.Read(ctx, at, done)
	}
	s.write = func(ctx context.Context, at storage.Target, batch []storage.Modify, done func(error)) {
		writes.Add(1)
		under.Write(ctx, at, 0, batch, done)
	}
	_, conn := startServer(t, s, Dependencies{})
	c := newBatchClient(t, conn)
	c.ask(prewriteCmd("locked", 5)) // the first command in a region searches for locks, alone
	reads.Store(0)
	writes.Store(0)

	got := c.ask(prewriteCmd("a", 10), prewriteCmd("b", 11), prewriteCmd("locked", 4), commitCmd("locked", 5, 20))
	require.EqualValues(t, 2, reads.Load(), "the commit waits for the prewrite's latch")
	require.EqualValues(t, 2, writes.Load())
	require.Equal(t, &kvrpcpb.PrewriteResponse{}, got[1].GetPrewrite())
	require.Equal(t, &kvrpcpb.PrewriteResponse{}, got[2].GetPrewrite())
	require.EqualValues(t, 5, got[3].GetPrewrite().Errors[0].Locked.LockVersion)
	require.EqualValues(t, 20, got[4].GetCommit().CommitVersion)
	for _, key := range []string{"a", "b"} {
		require.NotNil(t, mustGet(t, under, engine.Lock, string(keys.EncodeBytes(nil, []byte(key)))))
	}
}

// The outcome of a write stays unknown. At its deadline the client gets an answer without a command, or none
// if it has disconnected. The latches are held until the outcome is known.
func TestShortCommandsWithoutAnOutcome(t *testing.T) {
	s, held := &hooked{Storage: newStandalone(t, memdb.New())}, make(chan func(error), 1)
	s.write = func(_ context.Context, _ storage.Target, _ []storage.Modify, done func(error)) { held <- done }
	g, conn := startServer(t, s, Dependencies{})
	c, gone := newBatchClient(t, conn), newBatchClient(t, conn)
	c.ask(kvGetCmd(nil, "a", 5)) // the first command in a region searches for locks, alone
	hurried := prewriteCmd("a", 10)
	for limit := uint64(1); ; limit *= 2 { // a deadline that passes before the write rejects the command
		hurried.GetPrewrite().Context = &kvrpcpb.Context{MaxExecutionDurationMs: limit}
		answer := c.ask(hurried)[1]
		if answer.Cmd == nil {
			break
		}
		require.Equal(t, deadlineMessage, answer.GetPrewrite().GetRegionError().GetMessage())
		require.Empty(t, held)
	}

	c.send(1, prewriteCmd("a", 20))
	c.send(2, emptyCmd(9, 0))
	require.Equal(t, uint64(9), c.receive(1)[2].GetEmpty().GetTestId(), "the prewrite waits")
	(<-held)(region.ErrUndetermined)
	(<-held)(&region.StaleCommandError{RegionID: 1})
	require.NotNil(t, c.receive(1)[1].GetPrewrite().RegionError.StaleCommand)

	gone.send(1, prewriteCmd("a", 30))
	done := <-held
	gone.cancel()
	c.send(1, prewriteCmd("a", 40))
	done(nil)
	(<-held)(nil)
	require.Equal(t, &kvrpcpb.PrewriteResponse{}, c.receive(1)[1].GetPrewrite())
	require.Eventually(t, func() bool { return g.server.metrics.running.Load() == 0 }, requestTimeout, time.Millisecond)
}
