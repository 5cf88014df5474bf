package server

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	brpb "github.com/pingcap/kvproto/pkg/brpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/kv/raftstore/transport"
	"github.com/shoal-kv/shoal/kv/request"
	backups "github.com/shoal-kv/shoal/kv/server/backup"
	"github.com/shoal-kv/shoal/proto/backup"
)

// TestReadRows reads raw rows as a file, and compares the summaries of both methods with these rows.
func TestReadRows(t *testing.T) {
	db := memdb.New()
	_, conn := startServer(t, newStandalone(t, db), Dependencies{})
	batch := db.NewBatch()
	batch.Put(engine.Default, []byte("a"), []byte("1"))
	batch.Put(engine.Default, []byte("b"), make([]byte, 3<<20)) // larger than a message
	batch.Put(engine.Default, []byte("c"), []byte("3"))
	require.NoError(t, batch.Commit(false))
	require.NoError(t, batch.Close())
	ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
	defer cancel()
	req := &brpb.BackupRequest{IsRawKv: true, EndKey: []byte("c"), Context: &kvrpcpb.Context{RegionId: 1}}
	var came backup.Summary
	file := snapfile.NewChecker("file", 1, func(cf engine.CF, key, value []byte) error {
		came.AddRow(byte(cf), key, value, 0)
		return nil
	})
	sent, err := backup.Read(ctx, conn, req, func(s grpc.ClientStream) error {
		return transport.ReceiveFile(s, func(piece []byte) error { _, err := file.Write(piece); return err })
	})
	require.NoError(t, err)
	meta, err := file.Finish()
	require.NoError(t, err)
	require.Equal(t, []byte("c"), meta.Region.EndKey)
	require.EqualValues(t, 2, came.Lasting.Rows)
	require.Equal(t, came, sent)
	sum, err := backup.SumUp(ctx, conn, req)
	require.NoError(t, err)
	require.Equal(t, came, sum)
}

// slowStream takes slightly too long for each message, and does not notice that its request has ended.
type slowStream struct {
	grpc.ServerStream
	ctx  context.Context
	sent int
}

func (s *slowStream) Context() context.Context { return s.ctx }

func (s *slowStream) SendMsg(any) error {
	time.Sleep(backups.StallLimit + time.Second)
	s.sent++
	return nil
}

// A backup whose client has stalled ends, and its remaining work does not harm the store.
func TestBackupStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := memdb.New()
		batch := db.NewBatch()
		value := make([]byte, 3<<20)
		_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
		batch.Put(engine.Default, []byte("a"), value)  // several messages: it cannot be compressed
		require.NoError(t, batch.Commit(false))
		require.NoError(t, batch.Close())
		to := &slowStream{ctx: t.Context()}
		_, err := NewServer(newStandalone(t, db), Dependencies{}).backups().ReadRows(
			&brpb.BackupRequest{IsRawKv: true, Context: &kvrpcpb.Context{RegionId: 1}}, to, false)
		require.Equal(t, backups.ErrStalled, err)
		time.Sleep(10 * backups.StallLimit)
		synctest.Wait()
		require.Greater(t, to.sent, 1)
	})
}

// hookedStream calls a function instead of sending a message.
type hookedStream struct {
	grpc.ServerStream
	ctx  context.Context
	send func()
}

func (s hookedStream) Context() context.Context { return s.ctx }
func (s hookedStream) SendMsg(any) error        { s.send(); return nil }

// Backups and their sums wait for their turn, and occupy no place while they send.
func TestBackupsTakeTurns(t *testing.T) {
	s := newStandalone(t, memdb.New())
	mustPut(t, s, engine.Default, "a", "1")
	for _, c := range []struct{ raw, sum bool }{{true, false}, {true, true}, {false, false}, {false, true}} {
		srv := NewServer(s, Dependencies{})
		leave := crowd(t, srv, "")
		sent, ended := false, make(chan error, 1)
		to := hookedStream{ctx: t.Context(), send: func() {
			srv.timeSlices.mu.Lock()
			defer srv.timeSlices.mu.Unlock()
			sent = true
			assert.Zero(t, srv.timeSlices.machine.Running(), "%+v", c)
		}}
		go func() {
			req := &brpb.BackupRequest{IsRawKv: c.raw, EndVersion: 1, Context: &kvrpcpb.Context{RegionId: 1}}
			_, err := srv.backups().ReadRows(req, to, c.sum)
			ended <- err
		}()
		awaitWaiting(t, srv, 1)
		leave()
		require.NoError(t, <-ended)
		require.Equal(t, !c.sum, sent)
	}
}

func TestBackupRequestsThatAreRefused(t *testing.T) {
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{
		SafePoint:  func() uint64 { return 10 },
		ClusterID:  7,
		MustVerify: func(ts uint64) bool { return ts > 50 },
		Timestamp:  func(context.Context) (uint64, error) { return 60, nil },
	})
	ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
	defer cancel()
	for _, tc := range []struct {
		cluster, since, at uint64
		code               codes.Code
		text               string
	}{
		{8, 0, 20, codes.InvalidArgument, "cluster id mismatch"},
		{7, 0, 0, codes.InvalidArgument, "needs the timestamp"},
		{7, 20, 20, codes.InvalidArgument, "no changes after 20 and up to 20"},
		{7, 0, 9, codes.FailedPrecondition, (&request.SafePointError{Version: 9, SafePoint: 10}).Error()},
		{7, 9, 20, codes.FailedPrecondition, "below the txn safe point"},
		{7, 10, 20, codes.OK, ""},
		{7, 10, 60, codes.OK, ""},
		{7, 10, 3000 << keys.LogicalBits, codes.FailedPrecondition, "from the future"},
	} {
		_, err := backup.SumUp(ctx, conn, &brpb.BackupRequest{
			StartVersion: tc.since, EndVersion: tc.at, Context: &kvrpcpb.Context{ClusterId: tc.cluster, RegionId: 1},
		})
		require.Equal(t, tc.code, status.Code(err), "%v", err)
		if tc.text != "" {
			require.ErrorContains(t, err, tc.text)
		}
	}
}
