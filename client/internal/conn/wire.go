package conn

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/fields"
	"github.com/shoal-kv/shoal/rpc"
)

// The messages of a stream are encoded by hand. The generated code would allocate three wrappers for each
// request, and would drop the code of an error (errcode.Field).

// The fields of tikvpb.BatchCommandsRequest and BatchCommandsResponse. pingField is the command Empty.
const commandsField, idsField, pingField protowire.Number = 1, 2, 255

// fieldOf returns the number of a request in tikvpb.BatchCommandsRequest_Request, which is also that of its
// response. It returns 0 if streams do not carry the request.
func fieldOf(req keyclient.Request) protowire.Number {
	field, _ := method(req)
	return field
}

// responseTo returns an empty response for a request of a stream.
func responseTo(req keyclient.Request) response {
	_, empty := method(req)
	return empty()
}

type response interface {
	keyclient.Response
	Unmarshal(data []byte) error
}

func as[T any, R interface {
	*T
	response
}]() response {
	return R(new(T))
}

func method(req keyclient.Request) (protowire.Number, func() response) {
	switch req.(type) {
	case *kvrpcpb.GetRequest:
		return 1, as[kvrpcpb.GetResponse]
	case *kvrpcpb.ScanRequest:
		return 2, as[kvrpcpb.ScanResponse]
	case *kvrpcpb.PrewriteRequest:
		return 3, as[kvrpcpb.PrewriteResponse]
	case *kvrpcpb.CommitRequest:
		return 4, as[kvrpcpb.CommitResponse]
	case *kvrpcpb.CleanupRequest:
		return 6, as[kvrpcpb.CleanupResponse]
	case *kvrpcpb.BatchGetRequest:
		return 7, as[kvrpcpb.BatchGetResponse]
	case *kvrpcpb.BatchRollbackRequest:
		return 8, as[kvrpcpb.BatchRollbackResponse]
	case *kvrpcpb.ScanLockRequest:
		return 9, as[kvrpcpb.ScanLockResponse]
	case *kvrpcpb.ResolveLockRequest:
		return 10, as[kvrpcpb.ResolveLockResponse]
	case *kvrpcpb.RawGetRequest:
		return 13, as[kvrpcpb.RawGetResponse]
	case *kvrpcpb.RawPutRequest:
		return 15, as[kvrpcpb.RawPutResponse]
	case *kvrpcpb.RawBatchPutRequest:
		return 16, as[kvrpcpb.RawBatchPutResponse]
	case *kvrpcpb.RawDeleteRequest:
		return 17, as[kvrpcpb.RawDeleteResponse]
	case *kvrpcpb.RawBatchDeleteRequest:
		return 18, as[kvrpcpb.RawBatchDeleteResponse]
	case *kvrpcpb.RawScanRequest:
		return 19, as[kvrpcpb.RawScanResponse]
	case *kvrpcpb.RawDeleteRangeRequest:
		return 20, as[kvrpcpb.RawDeleteRangeResponse]
	case *kvrpcpb.PessimisticRollbackRequest:
		return 24, as[kvrpcpb.PessimisticRollbackResponse]
	case *kvrpcpb.CheckTxnStatusRequest:
		return 25, as[kvrpcpb.CheckTxnStatusResponse]
	case *kvrpcpb.TxnHeartBeatRequest:
		return 26, as[kvrpcpb.TxnHeartBeatResponse]
	case *kvrpcpb.CheckSecondaryLocksRequest:
		return 33, as[kvrpcpb.CheckSecondaryLocksResponse]
	case *kvrpcpb.RawCoprocessorRequest:
		return 34, as[kvrpcpb.RawCoprocessorResponse]
	}
	return 0, nil
}

// outgoing is an encoded tikvpb.BatchCommandsRequest.
type outgoing struct {
	data     []byte
	commands int
	// pooled is the buffer that data has last taken from the pool, or nil. A large request replaces data without
	// the pool.
	pooled *[]byte
}

// firstBuffer is the least size of a message's buffer. gRPC returns no buffer of 1 KiB or less to the pool.
const firstBuffer = 2 << 10

// add appends a request, which is nil for a ping. It returns the number of bytes.
func (m *outgoing) add(id uint64, field protowire.Number, req keyclient.Request) int {
	size, before := 0, len(m.data)
	if req != nil {
		size = req.Size()
	}
	m.grow(size + maxFraming)
	b := protowire.AppendTag(m.data, commandsField, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(protowire.SizeTag(field)+protowire.SizeBytes(size)))
	b = protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(size))
	if b = append(b, make([]byte, size)...); req != nil {
		_, _ = req.MarshalToSizedBuffer(b[len(b)-size:]) // the generated code has no errors
	}
	m.data = protowire.AppendVarint(protowire.AppendTag(b, idsField, protowire.VarintType), id)
	m.commands++
	return len(m.data) - before
}

// maxFraming exceeds the tags, lengths and the ID of a request.
const maxFraming = 64

// grow makes room for n more bytes. Small messages would be a third of a client's garbage, so their buffers
// come from the pool.
func (m *outgoing) grow(n int) {
	size := max(len(m.data)+n, firstBuffer)
	if size <= cap(m.data) || size > rpc.MaxPooled {
		return
	}
	larger := rpc.Buffers().Get(size)
	m.data = append((*larger)[:0], m.data...)
	if m.pooled != nil {
		rpc.Buffers().Put(m.pooled)
	}
	m.pooled = larger
}

// absorb appends the requests of another message, which must not be used again.
func (m *outgoing) absorb(other *outgoing) {
	m.grow(len(other.data))
	m.data, m.commands = append(m.data, other.data...), m.commands+other.commands
	if other.pooled != nil {
		rpc.Buffers().Put(other.pooled)
	}
}

// Encode implements rpc.Encoder. It passes the buffer to gRPC, so it must be the last use of the message.
func (m *outgoing) Encode() (mem.BufferSlice, error) {
	if m.pooled == nil || cap(m.data) > rpc.MaxPooled {
		return mem.BufferSlice{mem.SliceBuffer(m.data)}, nil
	}
	*m.pooled = m.data
	return mem.BufferSlice{mem.NewBuffer(m.pooled, rpc.Buffers())}, nil
}

// answer is a tikvpb.BatchCommandsResponse_Response. field is 0 if the store does not know the outcome.
type answer struct {
	field protowire.Number
	body  []byte
	code  errcode.Code
	// pooled is nil unless body lies in a buffer of the pool. The answer then holds a reference to that buffer.
	pooled mem.Buffer
}

// incoming is a tikvpb.BatchCommandsResponse. Its answers refer to one copy of the message.
type incoming struct {
	answers []answer
	ids     []uint64
}

// pooledMessage is the size from which on a message is copied to a buffer of the pool. A new buffer for each
// would cost a long scan as much as its rows.
const pooledMessage = 32 << 10

// Decode implements rpc.Decoder.
func (m *incoming) Decode(data mem.BufferSlice) error {
	if data.Len() < pooledMessage {
		return m.decode(data.Materialize())
	}
	pooled := data.MaterializeToBuffer(rpc.Buffers())
	defer pooled.Free()
	err := m.decode(pooled.ReadOnlyData())
	for i := range m.answers {
		pooled.Ref()
		m.answers[i].pooled = pooled
	}
	return err
}

// release ends the use of the body. If nobody calls it, the garbage collector frees the buffer.
func (a answer) release() {
	if a.pooled != nil {
		a.pooled.Free()
	}
}

func (m *incoming) decode(own []byte) error {
	m.answers, m.ids = m.answers[:0], m.ids[:0]
	err := fields.Each(own, func(num protowire.Number, typ protowire.Type, field []byte, number uint64) error {
		switch {
		case num == commandsField:
			m.answers = append(m.answers, answer{})
			return m.answers[len(m.answers)-1].decode(field)
		case num == idsField && typ == protowire.VarintType:
			m.ids = append(m.ids, number)
		case num == idsField:
			return m.appendPacked(field)
		}
		return nil
	})
	if err == nil && len(m.ids) != len(m.answers) {
		return errors.Errorf("a message has %d answers and %d IDs", len(m.answers), len(m.ids))
	}
	return err
}

func (m *incoming) appendPacked(packed []byte) error {
	for len(packed) > 0 {
		id, n := protowire.ConsumeVarint(packed)
		if n < 0 {
			return protowire.ParseError(n)
		}
		m.ids, packed = append(m.ids, id), packed[n:]
	}
	return nil
}

func (a *answer) decode(data []byte) error {
	return fields.Each(data, func(num protowire.Number, typ protowire.Type, field []byte, number uint64) error {
		if typ == protowire.BytesType {
			a.field, a.body = num, field
		} else if num == errcode.Field && number < uint64(errcode.Conflict) { // a later release may have more
			a.code = errcode.Code(number)
		}
		return nil
	})
}
