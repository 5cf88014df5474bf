package server

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
)

// T8: a follower serves a reader only after the leader knows the reader's version. From then on, the leader
// chooses no commit timestamp at or below it.
func TestFollowerAnnouncesReaders(t *testing.T) {
	data := newStandalone(t, memdb.New())
	var issued atomic.Uint64
	issued.Store(50)
	now := func(context.Context) (uint64, error) { return issued.Load(), nil }
	_, leader := startServer(t, data, Dependencies{StoreID: 1, Timestamp: now})
	var reachable, replica atomic.Bool
	under := &hooked{Storage: data}
	under.read = func(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
		replica.Store(at.Replica)
		data.Read(ctx, at, done)
	}
	_, follower := startServer(t, under, Dependencies{
		StoreID: 2,
		Leader:  func(uint64) *metapb.Peer { return &metapb.Peer{Id: 11, StoreId: 1} },
		Connect: func(context.Context, uint64) (*grpc.ClientConn, error) {
			if !reachable.Load() {
				return nil, context.DeadlineExceeded
			}
			return rpc.Dial(leader.CanonicalTarget()[len("passthrough:///"):], rpc.Security{})
		},
	})
	commit := func(start uint64) uint64 {
		req := prewriteOf("a", start)
		req.TryOnePc = true
		for {
			resp, err := tikvpb.NewTikvClient(leader).KvPrewrite(t.Context(), req)
			require.NoError(t, err)
			require.Empty(t, resp.Errors)
			if resp.OnePcCommitTs > 0 {
				return resp.OnePcCommitTs
			}
			_, err = tikvpb.NewTikvClient(leader).KvBatchRollback(t.Context(), &kvrpcpb.BatchRollbackRequest{
				StartVersion: req.StartVersion, Keys: [][]byte{[]byte("a")},
			})
			require.NoError(t, err)
			req.StartVersion++
		}
	}
	require.Less(t, commit(1), uint64(100))
	c, at := tikvpb.NewTikvClient(follower), &kvrpcpb.Context{ReplicaRead: true}
	read := func(version uint64) bool {
		got, err := c.KvGet(t.Context(), &kvrpcpb.GetRequest{Context: at, Key: []byte("a"), Version: version})
		require.NoError(t, err)
		require.Equal(t, "v", string(got.Value))
		return replica.Load()
	}
	require.False(t, read(100), "the leader does not answer, and must serve the reader itself")
	reachable.Store(true)
	require.True(t, read(100))
	require.True(t, read(keys.MaxTimestamp))
	issued.Store(200)
	require.Equal(t, uint64(101), commit(90))
}

// A reader that a follower rejects, because the cluster has another kind of data, is not announced to the
// leader.
func TestRefusedReaderAtAFollower(t *testing.T) {
	refused := errors.New("other data")
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{
		Serves: func(context.Context, registration.Data, bool) (registration.Data, error) { return "", refused },
	})
	got, err := tikvpb.NewTikvClient(conn).KvGet(t.Context(), &kvrpcpb.GetRequest{
		Context: &kvrpcpb.Context{ReplicaRead: true}, Key: []byte("a"), Version: 100,
	})
	require.NoError(t, err)
	require.Contains(t, got.Error.Abort, refused.Error())
}
