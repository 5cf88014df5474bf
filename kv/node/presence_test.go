package node

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/datakind"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/server"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
)

// otherStore is the storage of store 1, which rejects requests for other stores.
type otherStore struct{ storage.Storage }

func (otherStore) Read(_ context.Context, at storage.Target, done func(storage.Snapshot, error)) {
	done(nil, &region.StoreNotMatchError{Requested: at.StoreID, Actual: 1})
}

// Store ids are unique within a cluster only, and an address may pass to another cluster's store.
func TestWhoServesAtAnAddress(t *testing.T) {
	listener, err := rpc.Listen("127.0.0.1:0")
	require.NoError(t, err)
	address := listener.Addr().String()
	g := server.NewGRPC(server.NewServer(otherStore{}, server.Dependencies{
		ClusterID: 7,
		StoreID:   1,
		Serves: func(context.Context, registration.Data, bool) (registration.Data, error) {
			return registration.RawData, &datakind.OtherDataError{}
		},
	}),
		server.GRPCConfig{})
	served := make(chan error, 1)
	go func() { served <- g.Serve(listener) }()
	look := func(cluster, store uint64) presence {
		id := &identity{StoreIdent: &raft_serverpb.StoreIdent{ClusterId: cluster}}
		return id.look(t.Context(), registration.Holder{ID: store, Address: address})
	}
	require.Equal(t, present, look(7, 1))
	require.Equal(t, absent, look(7, 2))
	require.Equal(t, absent, look(8, 1), "a store of another cluster")
	g.Stop(t.Context())
	require.NoError(t, <-served)
	require.Equal(t, absent, look(7, 1), "nothing listens there")
}

// Connections to the starting store stay open for a moment after its start, and new ones reach the server
// that follows.
func TestConnectionsOutliveTheStart(t *testing.T) {
	listener, err := rpc.Listen("127.0.0.1:0")
	require.NoError(t, err)
	starts, err := datadir.Directory{RaftLog: logstore.New(memdb.New())}.BeginStart(func() uint64 { return 0 })
	require.NoError(t, err)
	g := (&identity{starts: starts}).serveStarting(listener, server.PortLimits(0, rpc.MaxMessage))
	defer g.server.Stop()
	read := func(conn *grpc.ClientConn) error {
		_, err := tikvpb.NewTikvClient(conn).RawGet(t.Context(), &kvrpcpb.RawGetRequest{})
		return err
	}
	early, err := rpc.Dial(listener.Addr().String(), rpc.Security{})
	require.NoError(t, err)
	defer early.Close()
	require.ErrorContains(t, read(early), "the store is starting")

	g.giveBack()
	next := grpc.NewServer()
	defer next.Stop()
	go func() { _ = next.Serve(listener) }()
	late, err := rpc.Dial(listener.Addr().String(), rpc.Security{})
	require.NoError(t, err)
	defer late.Close()
	require.Equal(t, codes.Unimplemented, status.Code(read(late)))
	require.ErrorContains(t, read(early), "the store is starting", "its connection is still there")
}
