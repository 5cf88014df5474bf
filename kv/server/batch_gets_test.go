package server

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
)

func kvGetCmd(c *kvrpcpb.Context, key string, version uint64) *streamRequest {
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Get{
		Get: &kvrpcpb.GetRequest{Context: c, Key: []byte(key), Version: version},
	}}
}

// commitDirectly stores a committed value without the server.
func commitDirectly(t *testing.T, s storage.Storage, key, value string, ts uint64) {
	record := keys.Write{Kind: keys.KindPut, StartTS: ts - 1, Value: []byte(value)}
	mustPut(t, s, engine.Write, string(keys.Version(keys.EncodeBytes(nil, []byte(key)), ts)), string(record.AppendTo(nil)))
}

// The gets of a message share one snapshot per region, and each has its own answer.
func TestGetsOfTransactionsShareASnapshot(t *testing.T) {
	under := newStandalone(t, memdb.New())
	s, reads := &hooked{Storage: under}, atomic.Int32{}
	s.read = func(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
		reads.Add(1)
		under.Read(ctx, at, done)
	}
	_, conn := startServer(t, s, Dependencies{})
	c := newBatchClient(t, conn)
	require.Equal(t, &kvrpcpb.PrewriteResponse{}, c.ask(prewriteCmd("locked", 5))[1].GetPrewrite())
	commitDirectly(t, under, "a", "old", 10)
	commitDirectly(t, under, "a", "new", 20)
	here, elsewhere := clientContext(1), clientContext(9)
	c.ask(kvGetCmd(here, "a", 15), kvGetCmd(elsewhere, "a", 15)) // the first gets search for locks, alone
	reads.Store(0)

	got := c.ask(kvGetCmd(here, "a", 15), kvGetCmd(elsewhere, "a", 15), kvGetCmd(here, "a", 25), kvGetCmd(here, "b", 15),
		kvGetCmd(here, "locked", 15), kvGetCmd(elsewhere, "b", 15))
	require.EqualValues(t, 2, reads.Load())
	require.Equal(t, "old", string(got[1].GetGet().Value))
	require.Equal(t, "new", string(got[3].GetGet().Value))
	require.True(t, got[4].GetGet().NotFound)
	require.EqualValues(t, 5, got[5].GetGet().Error.Locked.LockVersion)
	for _, id := range []uint64{2, 6} {
		require.NotNil(t, got[id].GetGet().RegionError.RegionNotFound)
	}
}

// Large answers are sent one after the other, and none is lost.
func TestLargeGetsOfTransactions(t *testing.T) {
	s := newStandalone(t, memdb.New())
	const many = 20
	var ask []*streamRequest
	for i := range many {
		key := fmt.Sprint("key", i)
		commitDirectly(t, s, key, key+string(make([]byte, flushSize/3)), 10)
		ask = append(ask, kvGetCmd(clientContext(1), key, 15))
	}
	_, conn := startServer(t, s, Dependencies{})
	got := newBatchClient(t, conn).ask(ask...)
	for i := range many {
		value := got[uint64(i+1)].GetGet().Value
		require.Equal(t, fmt.Sprint("key", i), string(value[:len(value)-flushSize/3]))
	}
}

// T7: a get waits for a write in progress whose transaction may be committed below its version. The other
// gets of the message do not wait.
func TestGetsWaitForAWriteInProgress(t *testing.T) {
	under := newStandalone(t, memdb.New())
	s, held := &hooked{Storage: under}, make(chan func(), 1)
	s.write = func(_ context.Context, at storage.Target, batch []storage.Modify, done func(error)) {
		held <- func() { under.Write(context.Background(), at, 0, batch, done) }
	}
	_, conn := startServer(t, s, Dependencies{
		Timestamp: func(context.Context) (uint64, error) { return 7, nil },
	})
	c := newBatchClient(t, conn)
	commitDirectly(t, under, "b", "there", 10)
	prewrite := prewriteOf("a", 5)
	prewrite.UseAsyncCommit = true
	c.send(1, &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Prewrite{Prewrite: prewrite}})
	release := <-held
	c.send(2, kvGetCmd(clientContext(1), "a", 15), kvGetCmd(clientContext(1), "b", 15))
	require.Equal(t, "there", string(c.receive(1)[3].GetGet().Value))
	release()
	require.EqualValues(t, 5, c.receive(2)[2].GetGet().Error.Locked.LockVersion)
}
