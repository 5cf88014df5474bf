package server_test

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
)

func TestLookUpsDoNotWaitForTheMachine(t *testing.T) {
	r := newRig(t)
	r.bootstrap()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	id := firstRegion().Id
	r.s.WhileTheMachineWorks(func() {
		one, err := r.pd.GetRegion(ctx, &pdpb.GetRegionRequest{Header: r.header()})
		require.NoError(t, err)
		require.Equal(t, id, one.Region.Id)

		all := &pdpb.BatchScanRegionsRequest{Header: r.header(), Ranges: []*pdpb.KeyRange{{}}}
		batch, err := r.pd.BatchScanRegions(ctx, all)
		require.NoError(t, err)
		require.Len(t, batch.Regions, 1)

		stream, err := r.pd.QueryRegion(ctx)
		require.NoError(t, err)
		require.NoError(t, stream.Send(&pdpb.QueryRegionRequest{Header: r.header(), Keys: [][]byte{{'k'}}}))
		queried, err := stream.Recv()
		require.NoError(t, err)
		require.Equal(t, []uint64{id}, queried.KeyIdMap)

		store, err := r.pd.GetStore(ctx, &pdpb.GetStoreRequest{Header: r.header(), StoreId: one.Leader.StoreId})
		require.NoError(t, err)
		require.Equal(t, firstStore().Address, store.Store.Address)
	})
}
