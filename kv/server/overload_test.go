package server

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/storage"
)

// For each stream and region, a store that lacks memory handles one request at a time, so that each client
// makes progress. It rejects the other requests with an error that makes clients repeat them.
func TestLackOfMemory(t *testing.T) {
	var lacks atomic.Bool
	held := make(chan func(error), 2)
	s := &hooked{Storage: newStandalone(t, memdb.New())}
	s.write = func(_ context.Context, _ storage.Target, _ []storage.Modify, done func(error)) { held <- done }
	_, conn := startServer(t, s, Dependencies{Overloaded: lacks.Load})
	c, at := newBatchClient(t, conn), &kvrpcpb.Context{RegionId: 7}
	lacks.Store(true)
	c.send(100, putCmd(at, "k", "v"))
	done := <-held // a single request is not rejected
	got := c.ask(putCmd(at, "k", "w"), scanCmd(at, "", 1))
	require.NotNil(t, got[1].GetRawPut().GetRegionError().GetProposalInMergingMode())
	require.NotNil(t, got[2].GetRawScan().GetRegionError().GetProposalInMergingMode())
	require.Empty(t, held)
	done(nil)
	require.Equal(t, &kvrpcpb.RawPutResponse{}, c.receive(1)[100].GetRawPut())

	srv := NewServer(s, Dependencies{Overloaded: lacks.Load})
	get, err := srv.RawGet(context.Background(), &kvrpcpb.RawGetRequest{Context: at, Key: []byte("k")})
	require.NoError(t, err)
	require.Contains(t, get.GetRegionError().GetMessage(), "memory-usage-limit")
	lacks.Store(false)
	get, err = srv.RawGet(context.Background(), &kvrpcpb.RawGetRequest{Context: at, Key: []byte("k")})
	require.NoError(t, err)
	require.NotContains(t, get.GetRegionError().GetMessage(), "memory-usage-limit")
}
