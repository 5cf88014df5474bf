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
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// scannedRegions is a store whose regions all have the same keys: deleted ones from "a" on, and then "b".
type scannedRegions struct {
	storage.Storage
	server *Server
	client *batchClient
	// Reads of the region with the ID hanging wait in asked. alone counts the snapshots for a single region.
	hanging atomic.Uint64
	asked   chan func()
	alone   atomic.Int64
}

func newScannedRegions(t *testing.T, valueSize int) *scannedRegions {
	db := memdb.New()
	batch, key := db.NewBatch(), keys.EncodeBytes(nil, []byte(txnPrefix+"b"))
	batch.Put(engine.Write, keys.Version(key, 1), (&keys.Write{Kind: keys.KindPut}).AppendTo(nil))
	batch.Put(engine.Default, keys.Version(key, 0), make([]byte, valueSize))
	for i := range request.DeadlineStride {
		deleted := keys.EncodeBytes(nil, fmt.Appendf(nil, "%sa%d", txnPrefix, i))
		batch.Put(engine.Write, keys.Version(deleted, 1), (&keys.Write{Kind: keys.KindDelete}).AppendTo(nil))
	}
	require.NoError(t, batch.Commit(false))
	s := &scannedRegions{Storage: newStandalone(t, db), asked: make(chan func(), 1)}
	s.server = NewServer(s, Dependencies{})
	s.client = newBatchClient(t, serve(t, NewGRPC(s.server, GRPCConfig{})))
	for id := range uint64(3) { // a region's first read notes all its locks
		get := &kvrpcpb.GetRequest{Context: forRegion(id + 1), Key: []byte(txnPrefix + "c"), Version: 1}
		s.client.ask(&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Get{Get: get}})
	}
	s.alone.Store(0)
	return s
}

func forRegion(id uint64) *kvrpcpb.Context {
	return &kvrpcpb.Context{ApiVersion: keyspace.V2, RegionId: id}
}

func (s *scannedRegions) Read(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
	s.alone.Add(1)
	read := func() { s.Storage.Read(ctx, storage.Target{}, done) }
	if at.RegionID == s.hanging.Load() {
		s.asked <- read
		return
	}
	read()
}

func (s *scannedRegions) ReadNow(at []storage.Target) ([]storage.Snapshot, func()) {
	snaps, end := s.Storage.(storage.ManyReader).ReadNow(make([]storage.Target, len(at)))
	for i := range at {
		if at[i].RegionID == s.hanging.Load() {
			snaps[i] = nil
		}
	}
	return snaps, end
}

// scan sends a message with one scan for each of the regions from 1 on.
func (s *scannedRegions) scan(starts ...string) {
	var scans []*streamRequest
	for i, start := range starts {
		scans = append(scans, kvScanCmd(forRegion(uint64(i+1)), txnPrefix+start, 10))
	}
	s.client.send(1, scans...)
}

func (s *scannedRegions) requireRows(t *testing.T, answers, valueSize int) {
	for _, answer := range s.client.receive(answers) {
		require.Len(t, answer.GetScan().Pairs, 1)
		require.Len(t, answer.GetScan().Pairs[0].Value, valueSize)
	}
}

func TestShortScansOfSeveralRegionsRunTogether(t *testing.T) {
	s := newScannedRegions(t, 1)
	leave := crowd(t, s.server, "keyspace 0")
	s.scan("b", "b", "b")
	awaitWaiting(t, s.server, 1)
	leave()
	s.requireRows(t, 3, 1)
	require.Zero(t, s.alone.Load())
	require.EqualValues(t, 1, s.server.timeSlices.waits.Load())
}

func TestWhichShortScansContinueAlone(t *testing.T) {
	t.Run("its region hangs", func(t *testing.T) {
		s := newScannedRegions(t, 1)
		s.hanging.Store(1)
		s.scan("b", "b", "b")
		s.requireRows(t, 2, 1)
		(<-s.asked)()
		s.requireRows(t, 1, 1)
	})
	t.Run("it meets many deleted keys", func(t *testing.T) {
		s := newScannedRegions(t, 1)
		s.scan("", "b", "b")
		s.requireRows(t, 3, 1)
		require.EqualValues(t, 1, s.alone.Load())
	})
	t.Run("none because the earlier answers are large", func(t *testing.T) {
		s := newScannedRegions(t, flushSize/2)
		s.scan("b", "b", "b")
		s.requireRows(t, 3, flushSize/2)
		require.Zero(t, s.alone.Load())
	})
}
