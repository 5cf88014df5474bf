package server

import (
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/rpc"
)

func manyKeys(n int) *kvrpcpb.RawBatchGetRequest {
	return &kvrpcpb.RawBatchGetRequest{Keys: slices.Repeat([][]byte{[]byte("k")}, n)}
}

func manyKeysCmd(n int) *streamRequest {
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawBatchGet{RawBatchGet: manyKeys(n)}}
}

func TestKeysOfARequestAreLimited(t *testing.T) {
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	got := newBatchClient(t, conn).ask(manyKeysCmd(rpc.MaxFields+1), manyKeysCmd(2), manyKeysCmd(rpc.MaxFields-1))
	final := got[1].GetRawBatchGet().RegionError
	require.NotNil(t, final.GetRaftEntryTooLarge())
	require.Contains(t, final.Message, "500001 keys and other fields, and the limit is 500000")
	require.Nil(t, got[2].GetRawBatchGet().RegionError)
	temporary := got[3].GetRawBatchGet().RegionError
	require.Nil(t, temporary.GetRaftEntryTooLarge())
	require.Contains(t, temporary.String(), "too many keys together")

	_, err := tikvpb.NewTikvClient(conn).RawBatchGet(t.Context(), manyKeys(rpc.MaxFields+1))
	require.ErrorContains(t, err, "the limit is 500000")
}

func TestMessagesThatEndAStream(t *testing.T) {
	s, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	delayed := &streamRequest{
		Cmd: &tikvpb.BatchCommandsRequest_Request_Empty{Empty: &tikvpb.BatchCommandsEmptyRequest{DelayTime: 3_600_000}},
	}
	long := &kvrpcpb.Context{ResolvedLocks: make([]uint64, maxContext)}
	for want, requests := range map[string][]*streamRequest{
		"more than 16384 commands":     slices.Repeat([]*streamRequest{{}}, maxCommands+1),
		"1024 delayed Empty commands":  slices.Repeat([]*streamRequest{delayed}, maxDelayed+1),
		"context has more than":        {getCmd(long, "k")},
		"context has more than 104857": {scanCmd(long, "k", 1)},
	} {
		stream, err := tikvpb.NewTikvClient(conn).BatchCommands(t.Context())
		require.NoError(t, err)
		ids := make([]uint64, len(requests))
		require.NoError(t, stream.Send(&tikvpb.BatchCommandsRequest{Requests: requests, RequestIds: ids}))
		_, err = stream.Recv()
		require.ErrorContains(t, err, want)
	}
	require.Eventually(t, func() bool { return s.server.delayed.Load() == 0 }, time.Minute, time.Millisecond)
}
