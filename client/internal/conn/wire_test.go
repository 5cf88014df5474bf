package conn

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/rpc"
)

// The generated code reads each request as the command of its type, and writes its response in the same
// field.
func TestTheFieldsAreThoseOfKvproto(t *testing.T) {
	responses := make(map[string]reflect.Type)
	for _, wrapper := range new(tikvpb.BatchCommandsResponse_Response).XXX_OneofWrappers() {
		field := reflect.TypeOf(wrapper).Elem().Field(0)
		responses[field.Name] = field.Type
	}
	carried := 0
	for _, wrapper := range new(tikvpb.BatchCommandsRequest_Request).XXX_OneofWrappers() {
		field := reflect.TypeOf(wrapper).Elem().Field(0)
		req, ok := reflect.New(field.Type.Elem()).Interface().(keyclient.Request)
		if !ok || fieldOf(req) == 0 {
			continue
		}
		carried++
		var m outgoing
		m.add(7, fieldOf(req), req)
		m.add(0, pingField, nil)
		var decoded tikvpb.BatchCommandsRequest
		require.NoError(t, decoded.Unmarshal(m.data))
		require.Equal(t, []uint64{7, 0}, decoded.RequestIds)
		require.IsType(t, wrapper, decoded.Requests[0].Cmd)
		require.NotNil(t, decoded.Requests[1].GetEmpty())
		require.Equal(t, responses[field.Name], reflect.TypeOf(responseTo(req)))
	}
	require.Equal(t, 21, carried)
}

// A message changes its buffer as it grows, and other messages reuse the buffers that it has left.
func TestMessagesKeepTheirRequestsInPooledBuffers(t *testing.T) {
	for _, sizes := range [][]int{
		{1}, {firstBuffer - maxFraming, 1, 5000, 1}, {100, rpc.MaxPooled - maxFraming, 1}, {2 * rpc.MaxPooled, 1},
	} {
		var messages [3]outgoing
		value := func(message, request int) []byte {
			return bytes.Repeat([]byte{byte(10*message + request)}, sizes[request])
		}
		for request := range sizes {
			for message := range messages {
				put := &kvrpcpb.RawPutRequest{Value: value(message, request)}
				messages[message].add(uint64(request), fieldOf(put), put)
			}
		}
		for message := range messages {
			encoded, err := messages[message].Encode()
			require.NoError(t, err)
			var decoded tikvpb.BatchCommandsRequest
			require.NoError(t, decoded.Unmarshal(encoded.Materialize()))
			encoded.Free()
			require.Len(t, decoded.Requests, len(sizes))
			for request, got := range decoded.Requests {
				require.True(t, bytes.Equal(value(message, request), got.GetRawPut().Value), "sizes %v", sizes)
			}
		}
	}
}

func FuzzIncoming(f *testing.F) {
	get := &tikvpb.BatchCommandsResponse_Response{Cmd: &tikvpb.BatchCommandsResponse_Response_Get{
		Get: &kvrpcpb.GetResponse{NotFound: true},
	}}
	frame, err := get.Marshal()
	require.NoError(f, err)
	frame = protowire.AppendVarint(protowire.AppendTag(frame, errcode.Field, protowire.VarintType), uint64(errcode.TooOld))
	sample := protowire.AppendBytes(protowire.AppendTag(nil, commandsField, protowire.BytesType), frame)
	sample = protowire.AppendBytes(protowire.AppendTag(sample, idsField, protowire.BytesType), []byte{9})
	var m incoming
	require.NoError(f, m.decode(sample))
	require.Equal(f, []uint64{9}, m.ids)
	require.Equal(f, errcode.TooOld, m.answers[0].code)
	require.NoError(f, new(tikvpb.BatchCommandsResponse).Unmarshal(sample), "TiKV's clients skip the code")
	f.Add(sample)
	f.Fuzz(func(t *testing.T, data []byte) {
		var m incoming
		if m.decode(data) == nil {
			require.Len(t, m.answers, len(m.ids))
		}
	})
}
