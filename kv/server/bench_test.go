package server

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/storage/standalone"
	"github.com/shoal-kv/shoal/proto/fields"
	"github.com/shoal-kv/shoal/rpc"
)

const (
	benchBatch  = 64 // commands a message
	benchWindow = 4  // messages in flight on a stream
	benchKeys   = 10_000
)

// clientContext returns a Context with the fields that a client sets.
func clientContext(regionID uint64) *kvrpcpb.Context {
	return &kvrpcpb.Context{
		RegionId: regionID, RegionEpoch: &metapb.RegionEpoch{ConfVer: 5, Version: 8}, Peer: &metapb.Peer{Id: 4, StoreId: 1},
		MaxExecutionDurationMs: 20000, RequestSource: "external_default", ClusterId: 7,
		ResourceControlContext: &kvrpcpb.ResourceControlContext{ResourceGroupName: "default"},
	}
}

// benchMessages returns encoded messages of a command for each of many keys.
func benchMessages(b *testing.B, command func(c *kvrpcpb.Context, key string) *streamRequest) [][]byte {
	messages := make([][]byte, 64)
	for m := range messages {
		msg := &tikvpb.BatchCommandsRequest{}
		for i := range benchBatch {
			key := fmt.Sprintf("key%013d", (m*benchBatch+i)*7919%benchKeys)
			msg.Requests = append(msg.Requests, command(clientContext(1), key))
			msg.RequestIds = append(msg.RequestIds, uint64(i+1))
		}
		data, err := msg.Marshal()
		require.NoError(b, err)
		messages[m] = data
	}
	return messages
}

func benchPut(c *kvrpcpb.Context, key string) *streamRequest {
	return putCmd(c, key, string(make([]byte, 128)))
}

// benchVersion is the version at which transactions read. All versions of the keys are below it.
const benchVersion = 1000

func benchKvGet(c *kvrpcpb.Context, key string) *streamRequest {
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Get{
		Get: &kvrpcpb.GetRequest{Context: c, Key: []byte(key), Version: benchVersion},
	}}
}

// answerCodec sends bytes unchanged and counts answers instead of decoding them, so that the client side of a
// benchmark costs as little as possible.
type answerCodec struct{}

func (answerCodec) Name() string { return grpcproto.Name }

func (answerCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

func (answerCodec) Unmarshal(data mem.BufferSlice, v any) error {
	answers := 0
	err := fields.Each(data.Materialize(), func(num protowire.Number, _ protowire.Type, _ []byte, _ uint64) error {
		if num == 1 { // BatchCommandsResponse.responses
			answers++
		}
		return nil
	})
	*v.(*int) = answers
	return err
}

// benchmarkStream stores a raw value for every key, or the given number of versions.
func benchmarkStream(b *testing.B, versions uint64, command func(c *kvrpcpb.Context, key string) *streamRequest) {
	e := memdb.New()
	s := standalone.New(e, standalone.Options{})
	b.Cleanup(func() {
		s.Close()
		require.NoError(b, e.Close())
	})
	batch := e.NewBatch()
	for i := range benchKeys {
		key, value := fmt.Appendf(nil, "key%013d", i), make([]byte, 128)
		if versions == 0 {
			batch.Put(engine.Default, key, value)
		}
		for ts := uint64(1); ts <= versions; ts++ {
			record := keys.Write{Kind: keys.KindPut, StartTS: 2*ts - 1, Value: value}
			batch.Put(engine.Write, keys.Version(keys.EncodeBytes(nil, key), 2*ts), record.AppendTo(nil))
		}
	}
	require.NoError(b, batch.Commit(false))
	benchmarkServer(b, s, command)
}

// benchmarkServer counts each command as one operation.
func benchmarkServer(b *testing.B, s storage.Storage, command func(c *kvrpcpb.Context, key string) *streamRequest) {
	_, conn := startServer(b, s, Dependencies{ClusterID: 7})
	messages := benchMessages(b, command)
	stream, err := conn.NewStream(context.Background(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true},
		"/tikvpb.Tikv/BatchCommands", grpc.ForceCodecV2(answerCodec{}))
	require.NoError(b, err)
	total := (b.N + benchBatch - 1) / benchBatch * benchBatch
	b.ReportAllocs()
	b.ResetTimer()
	began, sent, answers := processorTime(b), 0, 0
	for received := 0; received < total; received += answers {
		for sent < total && sent < received+benchWindow*benchBatch {
			require.NoError(b, stream.SendMsg(messages[sent/benchBatch%len(messages)]))
			sent += benchBatch
		}
		require.NoError(b, stream.RecvMsg(&answers))
	}
	b.StopTimer()
	b.ReportMetric(float64(processorTime(b)-began)/float64(b.N), "cpu-ns/op")
	require.NoError(b, stream.CloseSend())
}

// processorTime returns the processor time of this process, which is hardly affected by other work on the
// machine.
func processorTime(b *testing.B) time.Duration {
	var used syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

func BenchmarkBatchCommandsGet(b *testing.B) { benchmarkStream(b, 0, getCmd) }
func BenchmarkBatchCommandsPut(b *testing.B) { benchmarkStream(b, 0, benchPut) }

// These benchmarks read keys with one version, and with a hundred.
func BenchmarkBatchCommandsKvGet(b *testing.B)    { benchmarkStream(b, 1, benchKvGet) }
func BenchmarkBatchCommandsKvGet100(b *testing.B) { benchmarkStream(b, 100, benchKvGet) }

// nothing is a storage without any cost, so that a benchmark measures only the server.
type nothing struct{ snap storage.Snapshot }

func (n nothing) Read(_ context.Context, _ storage.Target, done func(storage.Snapshot, error)) {
	done(n.snap, nil)
}

func (nothing) Write(_ context.Context, _ storage.Target, _ uint64, _ []storage.Modify, done func(error)) {
	done(nil)
}

func BenchmarkBatchCommandsPutNoStorage(b *testing.B) { benchmarkServer(b, nothing{}, benchPut) }

// BenchmarkDecode compares the decoders for one message of 64 puts.
func BenchmarkDecode(b *testing.B) {
	data := benchMessages(b, benchPut)[0]
	for name, c := range map[string]struct {
		codec interface {
			Unmarshal(mem.BufferSlice, any) error
		}
		into any
	}{
		"grpc":   {encoding.GetCodecV2(grpcproto.Name), &tikvpb.BatchCommandsRequest{}},
		"rpc":    {rpc.Codec{}, &tikvpb.BatchCommandsRequest{}},
		"byhand": {rpc.Codec{}, &batchRequest{}},
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for range b.N {
				require.NoError(b, c.codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, c.into))
			}
		})
	}
}

// BenchmarkEncode compares the encoders for one message of 64 values.
func BenchmarkEncode(b *testing.B) {
	value := make([]byte, 128)
	generated := func() any {
		msg := &tikvpb.BatchCommandsResponse{}
		for id := range uint64(benchBatch) {
			msg.RequestIds = append(msg.RequestIds, id)
			msg.Responses = append(msg.Responses,
				&streamResponse{Cmd: &tikvpb.BatchCommandsResponse_Response_RawGet{RawGet: &kvrpcpb.RawGetResponse{Value: value}}})
		}
		return msg
	}
	own := &batchResponse{}
	byHand := func() any {
		own.Reset()
		for id := range uint64(benchBatch) {
			own.addValue(id, value)
		}
		return own
	}
	for name, c := range map[string]struct {
		codec encoding.CodecV2
		build func() any
	}{
		"grpc":   {encoding.GetCodecV2(grpcproto.Name), generated},
		"rpc":    {rpc.Codec{}, generated},
		"byhand": {rpc.Codec{}, byHand},
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for range b.N {
				out, err := c.codec.Marshal(c.build())
				require.NoError(b, err)
				out.Free()
			}
		})
	}
}
