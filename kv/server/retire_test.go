package server

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
)

// On open streams, a retired server names a region's new leader, and serves the regions that it still leads.
func TestRetire(t *testing.T) {
	const here, there = 1, 2
	moved, kept := &kvrpcpb.Context{RegionId: 7}, (*kvrpcpb.Context)(nil)
	successor := &metapb.Peer{Id: 70, StoreId: there}
	g, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{
		StoreID: here,
		Leader: func(regionID uint64) *metapb.Peer {
			if regionID == moved.RegionId {
				return successor
			}
			return &metapb.Peer{Id: 80, StoreId: here}
		},
		Connect: nil,
	})
	c := newBatchClient(t, conn)
	require.Nil(t, c.ask(putCmd(moved, "k", "v"))[1].GetRawPut().RegionError.GetNotLeader())

	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	g.server.Retire(ctx)
	got := c.ask(putCmd(moved, "k", "late"), getCmd(moved, "k"), scanCmd(moved, "", 1), putCmd(kept, "k", "new"))
	for _, e := range []*errorpb.Error{
		got[1].GetRawPut().RegionError, got[2].GetRawGet().RegionError, got[3].GetRawScan().RegionError,
	} {
		require.Equal(t, &errorpb.NotLeader{RegionId: 7, Leader: successor}, e.GetNotLeader())
	}
	require.Nil(t, got[4].GetRawPut().RegionError)
	require.Equal(t, "new", string(c.ask(getCmd(kept, "k"))[1].GetRawGet().Value))
	require.EqualValues(t, 3, g.server.retiring.refused.Load())

	g.server.Retire(context.Background()) // returns, because no client sends a request
}
