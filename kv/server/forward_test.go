package server

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
)

func forwardTo(addr string) context.Context {
	return metadata.AppendToOutgoingContext(context.Background(), forwardKey, addr)
}

// A client that cannot reach a store sends its requests to another one, which forwards them: single calls,
// and streams until either side ends them.
func TestForwardedRequests(t *testing.T) {
	_, far := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	addr := far.CanonicalTarget()[len("passthrough:///"):]
	near := NewGRPC(NewServer(newStandalone(t, memdb.New()), Dependencies{}), GRPCConfig{
		Forwards: func(_ context.Context, to string) bool { return to == addr },
	})
	conn := serve(t, near)

	client := tikvpb.NewTikvClient(conn)
	_, err := client.RawPut(forwardTo(addr), &kvrpcpb.RawPutRequest{Key: []byte("k"), Value: []byte("far")})
	require.NoError(t, err)
	here, err := client.RawGet(context.Background(), &kvrpcpb.RawGetRequest{Key: []byte("k")})
	require.NoError(t, err)
	require.True(t, here.NotFound)

	c := &batchClient{t: t}
	c.stream, err = client.BatchCommands(forwardTo(addr))
	require.NoError(t, err)
	require.Equal(t, "far", string(c.ask(getCmd(nil, "k"))[1].GetRawGet().Value))
	near.Stop(context.Background())
	_, err = c.stream.Recv()
	require.Equal(t, codes.Unavailable, status.Code(err), err)

	there, err := tikvpb.NewTikvClient(far).RawGet(context.Background(), &kvrpcpb.RawGetRequest{Key: []byte("k")})
	require.NoError(t, err)
	require.Equal(t, "far", string(there.Value))
}

// A store does not forward requests to hosts that are not stores of the cluster. The client gets an error,
// and can try another store.
func TestForwardsToStoresOnly(t *testing.T) {
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	ctx := forwardTo("10.0.0.1:20160")
	const want = "no other store of the cluster serves at 10.0.0.1:20160"
	one, err := tikvpb.NewTikvClient(conn).RawGet(ctx, &kvrpcpb.RawGetRequest{Key: []byte("k")})
	require.NoError(t, err)
	require.NotNil(t, one.RegionError.NotLeader)
	require.Contains(t, one.RegionError.Message, want)

	c := &batchClient{t: t}
	c.stream, err = tikvpb.NewTikvClient(conn).BatchCommands(ctx)
	require.NoError(t, err)
	for range 2 {
		require.Contains(t, c.ask(getCmd(nil, "k"))[1].GetRawGet().RegionError.Message, want)
	}
	require.NoError(t, c.stream.CloseSend())
}
