package server

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
)

func getOf(c *kvrpcpb.Context, key string) *streamRequest {
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Get{Get: &kvrpcpb.GetRequest{
		Context: c, Key: []byte(key), Version: 100,
	}}}
}

// A response contains the parts of its time if the client requests them, or uses a resource group.
func TestDetails(t *testing.T) {
	g, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	for ts := uint64(10); ts < 40; ts += 10 {
		require.Empty(t, ask(t.Context(), g.server, prewriteOf("a", ts)).(*kvrpcpb.PrewriteResponse).Errors)
		commit := &kvrpcpb.CommitRequest{StartVersion: ts, CommitVersion: ts + 1, Keys: [][]byte{[]byte("a")}}
		require.Nil(t, ask(t.Context(), g.server, commit).(*kvrpcpb.CommitResponse).Error)
	}
	group := &kvrpcpb.ResourceControlContext{ResourceGroupName: "default"}
	got := newBatchClient(t, conn).ask(getOf(nil, "a"), getOf(&kvrpcpb.Context{RecordTimeStat: true}, "a"),
		getOf(&kvrpcpb.Context{ResourceControlContext: group}, "b"))
	require.Nil(t, got[1].GetGet().ExecDetailsV2)
	d := got[2].GetGet().ExecDetailsV2
	spent := d.TimeDetailV2
	require.Positive(t, spent.KvReadWallTimeNs)
	require.LessOrEqual(t, spent.WaitWallTimeNs+spent.ProcessWallTimeNs, spent.TotalRpcWallTimeNs)
	require.Equal(t, &kvrpcpb.ScanDetailV2{
		ProcessedVersions: 1, ProcessedVersionsSize: 2, TotalVersions: 1, GetSnapshotNanos: d.ScanDetailV2.GetSnapshotNanos,
	}, d.ScanDetailV2)
	require.Zero(t, got[3].GetGet().ExecDetailsV2.ScanDetailV2.ProcessedVersions)
}

// The log has the parts of a slow request's time, and the lock for which it waited.
func TestSlowLog(t *testing.T) {
	core, lines := observer.New(zap.InfoLevel)
	s := NewServer(newStandalone(t, memdb.New()), Dependencies{
		Logger:  zap.New(core),
		LogTime: func() time.Duration { return 0 },
	})
	defer s.Wait()
	defer s.Drain()
	require.Nil(t, lockKey(s, 10, "a"))
	require.Zero(t, lines.Len())

	s.SetSlow(time.Nanosecond)
	end := make(chan *kvrpcpb.KeyError, 1)
	go func() { end <- lockKey(s, 20, "a") }() // a conflict, or the lock
	require.Eventually(t, func() bool {
		s.executor.mu.Lock()
		defer s.executor.mu.Unlock()
		return s.executor.machine.Blocked() == 1
	}, requestTimeout, time.Millisecond)
	unlockKey(s, 10, "a")
	<-end
	waited := lines.FilterFieldKey("waited for").All()
	require.NotEmpty(t, waited)
	fields := waited[0].ContextMap()
	require.Equal(t, "transaction 10, which had locked key 61", fields["waited for"])
	require.Positive(t, fields["waiting"])
	require.LessOrEqual(t, fields["waiting"], fields["took"])

	for range 3 * slowLines { // an overloaded store must not fill its disk with lines
		ask(context.Background(), s, &kvrpcpb.GetRequest{Key: []byte("b"), Version: 1})
	}
	require.Less(t, lines.Len(), 3*slowLines)
	// If the last request gets a line, that line reports the count and resets it.
	reported := lines.FilterFieldKey("slow requests without a line").Len() > 0
	require.True(t, reported || s.slow.dropped.Load() > 0, "requests without a line are counted")
}

// The line of a slow raw put has the time that the store spent on its own log meanwhile.
func TestSlowRawPut(t *testing.T) {
	core, lines := observer.New(zap.InfoLevel)
	var spent atomic.Int64
	logTime := func() time.Duration { return time.Duration(spent.Add(int64(time.Hour))) }
	g, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{Logger: zap.New(core), LogTime: logTime})
	g.server.SetSlow(time.Nanosecond)
	newBatchClient(t, conn).ask(&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawPut{
		RawPut: &kvrpcpb.RawPutRequest{Key: []byte("a"), Value: []byte("1")},
	}})
	require.Eventually(t, func() bool { return lines.Len() == 1 }, requestTimeout, time.Millisecond)
	fields := lines.All()[0].ContextMap()
	require.Equal(t, "raw_put", fields["type"])
	require.Equal(t, fields["took"], fields["syncing"], "the log needed at least the whole time")
}
