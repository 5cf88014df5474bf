package server

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

func prewriteOf(key string, startTS uint64) *kvrpcpb.PrewriteRequest {
	return &kvrpcpb.PrewriteRequest{
		PrimaryLock: []byte(key), StartVersion: startTS, LockTtl: 1000,
		Mutations: []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_Put, Key: []byte(key), Value: []byte("v")}},
	}
}

func prewriteCmd(key string, startTS uint64) *streamRequest {
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Prewrite{Prewrite: prewriteOf(key, startTS)}}
}

// T10: after an unknown outcome, the client of a transaction gets no answer, which it treats like a broken
// connection. Then it repeats the command. After a region error, it might report a failure although the write
// was applied.
func TestTransactionWithUnknownOutcome(t *testing.T) {
	s := &hooked{Storage: newStandalone(t, memdb.New())}
	s.write = func(_ context.Context, _ storage.Target, _ []storage.Modify, done func(error)) {
		done(region.ErrUndetermined)
	}
	_, conn := startServer(t, s, Dependencies{})
	got := newBatchClient(t, conn).ask(prewriteCmd("a", 1))
	require.Nil(t, got[1].Cmd)
	_, err := tikvpb.NewTikvClient(conn).KvPrewrite(context.Background(), prewriteOf("a", 1))
	require.Equal(t, codes.Unavailable, status.Code(err), "%v", err)

	s.write = nil
	got = newBatchClient(t, conn).ask(prewriteCmd("a", 1))
	require.Equal(t, &kvrpcpb.PrewriteResponse{}, got[1].GetPrewrite())
}

// Commands that wait for the latch of a key do not delay a later command for another key.
func TestWaitingTransactionsLetOthersPass(t *testing.T) {
	under := newStandalone(t, memdb.New())
	s, held, once := &hooked{Storage: under}, make(chan func(), 1), sync.Once{}
	s.write = func(_ context.Context, at storage.Target, batch []storage.Modify, done func(error)) {
		write := func() { under.Write(context.Background(), at, 0, batch, done) }
		first := false
		if once.Do(func() { first = true }); first {
			held <- write
			return
		}
		write()
	}
	_, conn := startServer(t, s, Dependencies{})
	c := newBatchClient(t, conn)
	c.send(1, prewriteCmd("a", 1))
	release := <-held
	const waiting = 3 * maxLongReads
	for id := uint64(2); id < 2+waiting; id++ {
		c.send(id, prewriteCmd("a", id))
	}
	c.send(100, prewriteCmd("b", 1))
	require.Equal(t, &kvrpcpb.PrewriteResponse{}, c.receive(1)[100].GetPrewrite())
	release()
	got := c.receive(1 + waiting)
	require.Equal(t, &kvrpcpb.PrewriteResponse{}, got[1].GetPrewrite())
	require.Equal(t, uint64(1), got[2].GetPrewrite().Errors[0].Locked.LockVersion)
}

// A store whose raw values have an expiry rejects transactions with an error that names the reason, and does
// not claim the cluster for transactions.
func TestNoTransactionsBesideTTL(t *testing.T) {
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{
		TTL: true, Wall: time.Now,
		Serves: func(_ context.Context, _ registration.Data, write bool) (registration.Data, error) {
			if write {
				t.Error("claimed")
			}
			return "", nil
		},
	})
	got := newBatchClient(t, conn).ask(prewriteCmd("a", 1))
	require.Contains(t, got[1].GetPrewrite().Errors[0].Abort, "storage.enable-ttl")
}

// A region's locks are resolved in many steps, which alternate between reading and writing. They must not use
// up the stream's places for long reads.
func TestResolvingARegionLeavesItsPlace(t *testing.T) {
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	c := newBatchClient(t, conn)
	resolve := &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_ResolveLock{
		ResolveLock: &kvrpcpb.ResolveLockRequest{Context: prewriteOf("a", 1).Context, StartVersion: 1},
	}}
	for range 2 * maxLongReads {
		c.ask(prewriteCmd("a", 1))
		require.Nil(t, c.ask(resolve)[1].GetResolveLock().Error)
	}
}

// The first write to an unused cluster determines its kind of data, and asks the scheduler once. Reads do not
// determine it.
func TestTheFirstWriteClaimsTheCluster(t *testing.T) {
	var asked []bool
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{
		Serves: func(_ context.Context, kind registration.Data, write bool) (held registration.Data, _ error) {
			require.Equal(t, registration.RawData, kind)
			if asked = append(asked, write); write {
				held = kind
			}
			return held, nil
		},
	})
	c := newBatchClient(t, conn)
	client := tikvpb.NewTikvClient(conn)
	c.ask(getCmd(nil, "a"))
	_, err := client.RawGet(t.Context(), &kvrpcpb.RawGetRequest{Key: []byte("a")})
	require.NoError(t, err)
	_, err = client.RawPut(t.Context(), &kvrpcpb.RawPutRequest{Key: []byte("a"), Value: []byte("1")})
	require.NoError(t, err)
	c.ask(getCmd(nil, "a"))
	require.Equal(t, []bool{false, false, true}, asked)
}
