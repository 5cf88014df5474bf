package server

import (
	"fmt"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/rpc"
)

// batchResponse is the wire form of tikvpb.BatchCommandsResponse. Each answer is encoded when it is added, so
// that sending copies a single byte slice. Answers may be added in any order, because each carries its
// request's id.
type batchResponse struct {
	responses []byte // encoded field 1, repeated
	ids       []uint64
	feedback  *kvrpcpb.HealthFeedback // sent once, on request
}

// The field numbers of tikvpb.BatchCommandsResponse, of the raw responses (region_error and error have the
// same numbers in all of them) and of RawGetResponse.
const (
	responsesField      = 1
	responseIDsField    = 2
	healthFeedbackField = 4

	regionErrorField = 1
	errorTextField   = 2
	valueField       = 3
	notFoundField    = 4
)

func (m *batchResponse) empty() bool { return len(m.ids) == 0 }

// addValue answers a RawGet that found a value.
func (m *batchResponse) addValue(id uint64, value []byte) {
	body := protowire.SizeTag(valueField) + protowire.SizeBytes(len(value))
	m.open(id, methods[rawGet].field, body)
	m.responses = protowire.AppendTag(m.responses, valueField, protowire.BytesType)
	m.responses = protowire.AppendBytes(m.responses, value)
}

// addNotFound answers a RawGet of a key that does not exist.
func (m *batchResponse) addNotFound(id uint64) {
	m.open(id, methods[rawGet].field, protowire.SizeTag(notFoundField)+protowire.SizeVarint(1))
	m.responses = protowire.AppendTag(m.responses, notFoundField, protowire.VarintType)
	m.responses = protowire.AppendVarint(m.responses, 1)
}

// addBody adds an answer with the encoded message of the method's response. It is empty for a successful
// write.
func (m *batchResponse) addBody(id uint64, of method, body []byte) {
	m.open(id, methods[of].field, len(body))
	m.responses = append(m.responses, body...)
}

// marshaler is an answer that encodes itself as a tikvpb.BatchCommandsResponse_Response.
type marshaler interface {
	Size() int
	MarshalToSizedBuffer(buf []byte) (int, error)
}

// addMessage adds any response.
func (m *batchResponse) addMessage(id uint64, resp marshaler) error {
	size := resp.Size()
	m.responses = protowire.AppendTag(m.responses, responsesField, protowire.BytesType)
	m.responses = protowire.AppendVarint(m.responses, uint64(size))
	at := len(m.responses)
	m.responses = append(m.responses, make([]byte, size)...)
	if _, err := resp.MarshalToSizedBuffer(m.responses[at:]); err != nil {
		return errors.Annotatef(err, "encode the answer of request %d", id)
	}
	m.ids = append(m.ids, id)
	return nil
}

// addResponse adds the response of a command. If resp is nil, the answer has no command, which
// clients treat like a broken connection.
func (m *batchResponse) addResponse(id uint64, of method, resp request.Response, code errcode.Code) error {
	if resp == nil {
		return m.addMessage(id, &streamResponse{})
	}
	ids, before, size := m.ids, len(m.responses), resp.Size()
	m.openCoded(id, methods[of].field, size, code)
	at := len(m.responses)
	m.responses = slices.Grow(m.responses, size)[:at+size] // the response overwrites all of it
	if _, err := resp.MarshalToSizedBuffer(m.responses[at:]); err != nil {
		m.ids, m.responses = ids, m.responses[:before]
		return errors.Annotatef(err, "encode the answer of request %d", id)
	}
	return nil
}

// open begins a Response whose only field is a message of size bytes. The caller appends that message.
func (m *batchResponse) open(id uint64, field protowire.Number, size int) {
	m.openCoded(id, field, size, errcode.Unavailable)
}

// openCoded is open with the code of an error, which precedes the message unless it is the zero code.
func (m *batchResponse) openCoded(id uint64, field protowire.Number, size int, code errcode.Code) {
	var space [8]byte
	coded := space[:0]
	if code != errcode.Unavailable {
		coded = protowire.AppendVarint(protowire.AppendTag(coded, errcode.Field, protowire.VarintType), uint64(code))
	}
	const slack = 2 << 10 // for the tags, and usually for the IDs
	m.grow(size + slack)
	m.ids = append(m.ids, id)
	m.responses = protowire.AppendTag(m.responses, responsesField, protowire.BytesType)
	whole := len(coded) + protowire.SizeTag(field) + protowire.SizeBytes(size)
	m.responses = protowire.AppendVarint(m.responses, uint64(whole))
	m.responses = append(m.responses, coded...)
	m.responses = protowire.AppendTag(m.responses, field, protowire.BytesType)
	m.responses = protowire.AppendVarint(m.responses, uint64(size))
}

// encode returns a failure as the body of a response with region_error = 1 and error = 2.
func encode(f request.Failure) []byte {
	var body []byte
	if f.Region != nil {
		encoded, err := f.Region.Marshal()
		if err != nil {
			panic(fmt.Sprintf("server: a region error cannot be encoded: %v: %v", f.Region, err))
		}
		body = protowire.AppendTag(body, regionErrorField, protowire.BytesType)
		body = protowire.AppendBytes(body, encoded)
	}
	if f.Text != "" {
		body = protowire.AppendTag(body, errorTextField, protowire.BytesType)
		body = protowire.AppendString(body, f.Text)
	}
	return body
}

// keepCapacity is the largest buffer that is reused. The buffer of a larger answer would keep its memory
// until the stream ends.
const keepCapacity = 1 << 20

// Reset empties the message for reuse. Together with the methods of rpc.Message and those that grpc's own
// codec needs, it makes this type a message.
func (m *batchResponse) Reset() {
	if cap(m.responses) > keepCapacity {
		m.responses = nil
	}
	m.responses, m.ids, m.feedback = m.responses[:0], m.ids[:0], nil
}

// String describes the message for logs and errors.
func (m *batchResponse) String() string { return fmt.Sprintf("answers of %d commands", len(m.ids)) }

// ProtoMessage marks a message.
func (*batchResponse) ProtoMessage() {}

// Unmarshal fails, because the message is only sent.
func (*batchResponse) Unmarshal([]byte) error { return errOneWay }

// Size returns the length of the encoded message.
func (m *batchResponse) Size() int {
	size := len(m.responses) + protowire.SizeTag(responseIDsField) + protowire.SizeBytes(m.idsSize())
	if m.feedback != nil {
		size += protowire.SizeTag(healthFeedbackField) + protowire.SizeBytes(m.feedback.Size())
	}
	return size
}

func (m *batchResponse) idsSize() (size int) {
	for _, id := range m.ids {
		size += protowire.SizeVarint(id)
	}
	return size
}

// Marshal encodes the message.
func (m *batchResponse) Marshal() ([]byte, error) {
	buf := make([]byte, m.Size())
	_, err := m.MarshalToSizedBuffer(buf)
	return buf, err
}

// MarshalToSizedBuffer encodes the message at the end of buf, which must have at least Size bytes.
func (m *batchResponse) MarshalToSizedBuffer(buf []byte) (int, error) {
	size := m.Size()
	b, err := m.appendIDs(append(buf[len(buf)-size:len(buf)-size], m.responses...))
	return len(b), err
}

// appendIDs appends what follows the responses in the encoded message.
func (m *batchResponse) appendIDs(b []byte) ([]byte, error) {
	b = protowire.AppendTag(b, responseIDsField, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(m.idsSize()))
	for _, id := range m.ids {
		b = protowire.AppendVarint(b, id)
	}
	if m.feedback != nil {
		encoded, err := m.feedback.Marshal()
		if err != nil {
			return nil, errors.Annotate(err, "encode the health feedback")
		}
		b = protowire.AppendTag(b, healthFeedbackField, protowire.BytesType)
		b = protowire.AppendBytes(b, encoded)
	}
	return b, nil
}

// toSend returns the message for gRPC. If the answers are large, gRPC gets their buffer instead of a copy. A
// buffer that is mostly empty stays, because it may wait in gRPC's queue, whose limit counts only its
// content.
func (m *batchResponse) toSend() any {
	if n := len(m.responses); n >= pooledMessage && n >= cap(m.responses)/4 {
		return lentResponse{m}
	}
	return m
}

// lentResponse is a batchResponse that passes its buffer to gRPC, and continues with another one.
type lentResponse struct{ *batchResponse }

// Encode implements rpc.Encoder.
func (m lentResponse) Encode() (mem.BufferSlice, error) {
	encoded, err := m.appendIDs(m.responses)
	if err != nil {
		return nil, err
	}
	m.responses = *rpc.Buffers().Get(min(len(encoded), rpc.MaxPooled))
	m.responses = m.responses[:0]
	return mem.BufferSlice{mem.NewBuffer(&encoded, rpc.Buffers())}, nil
}

// grow makes room for n more bytes. Large buffers come from the pool, and return there.
func (m *batchResponse) grow(n int) {
	old := m.responses
	if need := len(old) + n; need > cap(old) && need >= pooledMessage && need <= 8*flushSize {
		m.responses = append((*rpc.Buffers().Get(need))[:0], old...)
		outgrown := old
		rpc.Buffers().Put(&outgrown)
	}
}
