//go:build e2e

package integration

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/shoaltest"
)

// A client that cannot reach a region's leader asks another store to forward its requests.
func TestAnyStoreForwards(t *testing.T) {
	c := shoaltest.Start(t)
	cli := connect(t, c)
	ctx := context.Background()
	require.NoError(t, cli.Put(ctx, []byte("k"), []byte("v")))
	pd, err := client.New(ctx, []string{c.PD()},
		func(_ context.Context, addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, rpc.Security{}) },
		zap.NewNop())
	require.NoError(t, err)
	defer pd.Close()
	region, leader, err := pd.GetRegion(ctx, []byte("k"))
	require.NoError(t, err)
	stores, err := pd.GetAllStores(ctx)
	require.NoError(t, err)
	require.Len(t, stores, 3)
	target, err := pd.GetStore(ctx, leader.StoreId)
	require.NoError(t, err)
	for _, s := range stores {
		if s.Id == leader.StoreId {
			continue
		}
		conn, err := rpc.Dial(s.Address, rpc.Security{})
		require.NoError(t, err)
		to := metadata.AppendToOutgoingContext(ctx, "tikv-forwarded-host", target.Address)
		got, err := tikvpb.NewTikvClient(conn).RawGet(to, &kvrpcpb.RawGetRequest{
			Context: &kvrpcpb.Context{RegionId: region.Id, RegionEpoch: region.RegionEpoch, Peer: leader}, Key: []byte("k"),
		})
		require.NoError(t, err)
		require.Nil(t, got.RegionError)
		require.Equal(t, "v", string(got.Value))
		require.NoError(t, conn.Close())
	}
}
