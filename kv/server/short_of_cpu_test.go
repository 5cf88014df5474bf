package server

import (
	"sync/atomic"
	"testing"

	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// encodedBatch is sent as it is.
type encodedBatch []byte

func (b encodedBatch) Encode() (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(b)}, nil
}

func TestAServerNotesWaves(t *testing.T) {
	var waves atomic.Int32
	s := NewServer(newStandalone(t, memdb.New()), Dependencies{})
	s.WhenAWaveArrives(func() { waves.Add(1) })
	c := newBatchClient(t, serve(t, NewGRPC(s, GRPCConfig{})))
	ping := &tikvpb.BatchCommandsRequest{Requests: []*streamRequest{emptyCmd(1, 0)}, RequestIds: []uint64{1}}
	plain, err := ping.Marshal()
	require.NoError(t, err)
	wave := append(append(protowire.AppendTag(nil, atomicpb.WaveField, protowire.VarintType), 1), plain...)
	for _, msg := range []encodedBatch{wave, plain} {
		require.NoError(t, c.stream.SendMsg(msg))
		_, err := c.stream.Recv()
		require.NoError(t, err)
		require.EqualValues(t, 1, waves.Load())
	}
}
