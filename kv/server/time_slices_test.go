package server

import (
	"context"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// crowd occupies all places of a new server with reads of an owner, until leave is called. It stops the clock
// of the turns, so the owner gets no further free time.
func crowd(t *testing.T, s *Server, owner string) (leave func()) {
	var clock atomic.Int64
	s.timeSlices.now = func() time.Duration { return time.Duration(clock.Load()) }
	var reads []*longRead
	for range runtime.GOMAXPROCS(0) {
		reads = append(reads, s.timeSlices.begin(t.Context(), owner))
	}
	clock.Store(int64(2 * time.Millisecond))
	for _, r := range reads {
		require.NoError(t, r.Checkpoint())
	}
	return func() {
		s.timeSlices.mu.Lock() // all end before a waiting read continues
		defer s.timeSlices.mu.Unlock()
		for _, r := range reads {
			s.timeSlices.machine.End(&r.state, s.timeSlices.now())
		}
	}
}

// awaitWaiting returns when n reads wait for their turn.
func awaitWaiting(t *testing.T, s *Server, n int) {
	require.Eventually(t, func() bool {
		s.timeSlices.mu.Lock()
		defer s.timeSlices.mu.Unlock()
		return s.timeSlices.machine.Waiting() == n
	}, requestTimeout, time.Millisecond)
}

func kvScanCmd(c *kvrpcpb.Context, start string, limit uint32) *streamRequest {
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Scan{
		Scan: &kvrpcpb.ScanRequest{Context: c, StartKey: []byte(start), EndKey: []byte(start + "z"), Limit: limit, Version: 1},
	}}
}

// batchGetCmds returns a raw and a transactional batch get of n keys in the keyspace DEFAULT.
func batchGetCmds(c *kvrpcpb.Context, n int) []*streamRequest {
	users := func(prefix string) [][]byte { return slices.Repeat([][]byte{[]byte(prefix + "k")}, n) }
	return []*streamRequest{
		{Cmd: &tikvpb.BatchCommandsRequest_Request_RawBatchGet{
			RawBatchGet: &kvrpcpb.RawBatchGetRequest{Context: c, Keys: users(rawPrefix)},
		}},
		{Cmd: &tikvpb.BatchCommandsRequest_Request_BatchGet{
			BatchGet: &kvrpcpb.BatchGetRequest{Context: c, Keys: users(txnPrefix), Version: 1},
		}},
	}
}

// When a keyspace has used its free time, even its smallest pages wait for their turn, on any connection.
// Those of another keyspace do not.
func TestSmallPagesOfAKeyspaceTakeTurns(t *testing.T) {
	srv := NewServer(newStandalone(t, memdb.New()), Dependencies{})
	leave := crowd(t, srv, "keyspace 0")
	c, v2 := newBatchClient(t, serve(t, NewGRPC(srv, GRPCConfig{}))), &kvrpcpb.Context{ApiVersion: keyspace.V2}
	raw := scanCmd(v2, rawPrefix, 1)
	raw.GetRawScan().EndKey = []byte(rawPrefix + "z")
	pages := append(batchGetCmds(v2, request.FewKeys+1), raw, kvScanCmd(v2, txnPrefix, 1))
	c.send(100, pages...)
	awaitWaiting(t, srv, len(pages))
	require.Equal(t, &kvrpcpb.ScanResponse{}, c.ask(kvScanCmd(v2, "x\x00\x00\x01", 1))[1].GetScan())
	leave()
	require.Equal(t, &kvrpcpb.RawScanResponse{}, c.receive(len(pages))[102].GetRawScan())
}

// The short scans of a message wait for one turn together. Their answers are complete, and no place stays
// occupied, also if the answers are so large that they are sent in parts.
func TestShortScansShareATurn(t *testing.T) {
	db, value := memdb.New(), make([]byte, 600<<10)
	batch, key := db.NewBatch(), keys.EncodeBytes(nil, []byte(txnPrefix+"k"))
	batch.Put(engine.Write, keys.Version(key, 1), (&keys.Write{Kind: keys.KindPut}).AppendTo(nil))
	batch.Put(engine.Default, keys.Version(key, 0), value)
	require.NoError(t, batch.Commit(false))
	srv := NewServer(newStandalone(t, db), Dependencies{})
	c, v2 := newBatchClient(t, serve(t, NewGRPC(srv, GRPCConfig{}))), &kvrpcpb.Context{ApiVersion: keyspace.V2}
	leave := crowd(t, srv, "keyspace 0")
	get := &kvrpcpb.GetRequest{Context: v2, Key: []byte(txnPrefix + "j"), Version: 1}
	c.ask(&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Get{Get: get}}) // it notes all locks
	const scans = 5
	c.send(100, slices.Repeat([]*streamRequest{kvScanCmd(v2, txnPrefix, 10)}, scans)...)
	awaitWaiting(t, srv, 1)
	leave()
	for _, answer := range c.receive(scans) {
		require.Len(t, answer.GetScan().Pairs[0].Value, len(value))
	}
	require.EqualValues(t, 1, srv.timeSlices.waits.Load())
	srv.timeSlices.mu.Lock()
	defer srv.timeSlices.mu.Unlock()
	require.Zero(t, srv.timeSlices.machine.Running())
}

// Point requests pass the scans that wait in their stream, also if they must wait for their snapshot.
func TestPointRequestsPassWaitingScans(t *testing.T) {
	under := newStandalone(t, memdb.New())
	s, asked, late := &hooked{Storage: under}, make(chan func(), 1), atomic.Bool{}
	s.read = func(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
		if late.Load() {
			asked <- func() { under.Read(ctx, at, done) }
			return
		}
		under.Read(ctx, at, done)
	}
	srv := NewServer(s, Dependencies{})
	leave := crowd(t, srv, "keyspace 0")
	conn, v2 := serve(t, NewGRPC(srv, GRPCConfig{})), &kvrpcpb.Context{ApiVersion: keyspace.V2}
	c := newBatchClient(t, conn)
	c.send(100, slices.Repeat([]*streamRequest{kvScanCmd(v2, txnPrefix, request.FewRows+1)}, maxLongReads)...)
	awaitWaiting(t, srv, maxLongReads)

	got := c.ask(append(batchGetCmds(v2, request.FewKeys), kvScanCmd(v2, txnPrefix, 0))...)
	require.Equal(t, &kvrpcpb.BatchGetResponse{}, got[2].GetBatchGet())
	get := &kvrpcpb.GetRequest{Context: v2, Key: []byte(txnPrefix + "k"), Version: 1}
	single, err := tikvpb.NewTikvClient(conn).KvGet(t.Context(), get)
	require.NoError(t, err)
	require.True(t, single.NotFound)

	late.Store(true)
	c.send(1, &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Get{Get: get}})
	c.send(2, emptyCmd(1, 0))
	c.receive(1) // so the receiver has left the get to another goroutine
	(<-asked)()
	require.True(t, c.receive(1)[1].GetGet().NotFound)
	leave()
	c.receive(maxLongReads)
}
