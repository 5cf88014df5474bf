package server

import (
	"bytes"
	"fmt"

	"github.com/pingcap/errors"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/proto/fields"
	"github.com/shoal-kv/shoal/rpc"
)

// batchRequest is the wire form of tikvpb.BatchCommandsRequest. It decodes the most frequent commands by hand
// and in place: their keys and values point into one copy of the message, which saves an allocation for each.
// A Context stays encoded, because the stream has nearly always decoded an equal one before. All other
// commands stay encoded until they are needed.
//
// If a field that may occur only once occurs twice, the last one counts. No encoder writes such messages.
type batchRequest struct {
	commands []frame
	ids      []uint64
	size     int // in bytes
	// pooled is the copy of a large message, or nil. It returns to its pool after free, and after the calls with
	// the message's commands have ended. So code that keeps a frame's key for longer must copy it. Only raw
	// point commands refer to it: the generated code, which decodes all others, copies their keys and values.
	pooled mem.Buffer
}

// frame is one request of a batch.
type frame struct {
	// method is otherMethod if the command is not decoded here.
	method method
	// whole is the encoded tikvpb.BatchCommandsRequest_Request.
	whole []byte

	context, key, value, cf []byte
	ttl                     uint64
}

// The field numbers of tikvpb.BatchCommandsRequest.
const (
	requestsField = 1
	idsField      = 2
)

// contextField is the number of the Context in all requests.
const contextField = 1

var errOneWay = errors.NewNoStackError("server: a batch is received and its answers are sent, never the other way")

// Reset empties the message for reuse. Together with the methods of rpc.Message and those that grpc's own
// codec needs, it makes this type a message.
func (m *batchRequest) Reset() {
	clear(m.commands) // release the last message's bytes
	m.commands, m.ids = m.commands[:0], m.ids[:0]
}

// String describes the message for logs and errors.
func (m *batchRequest) String() string { return fmt.Sprintf("batch of %d commands", len(m.commands)) }

// ProtoMessage marks a message.
func (*batchRequest) ProtoMessage() {}

// Size returns 0, because the message is only received.
func (*batchRequest) Size() int { return 0 }

// MarshalToSizedBuffer fails, because the message is only received.
func (*batchRequest) MarshalToSizedBuffer([]byte) (int, error) { return 0, errOneWay }

// Decode decodes a message from gRPC's receive buffers. It copies the buffers once, and the decoded message
// refers to this copy.
func (m *batchRequest) Decode(data mem.BufferSlice) error {
	if size := data.Len(); size < pooledMessage || size > rpc.MaxPooled {
		return m.decode(data.Materialize())
	}
	m.pooled = data.MaterializeToBuffer(rpc.Buffers())
	return m.decode(m.pooled.ReadOnlyData())
}

// pooledMessage is the size from which on a message, or the answers, are in a pooled buffer.
const pooledMessage = 16 << 10

// free ends the use of the commands.
func (m *batchRequest) free() {
	if m.pooled != nil {
		m.pooled.Free()
		m.pooled = nil
	}
}

// Unmarshal decodes a message. The caller may reuse data afterwards.
func (m *batchRequest) Unmarshal(data []byte) error { return m.decode(bytes.Clone(data)) }

// decode decodes a message. The decoded message refers to own.
func (m *batchRequest) decode(own []byte) error {
	m.Reset()
	m.size = len(own)
	err := fields.Each(own, func(num protowire.Number, typ protowire.Type, field []byte, number uint64) error {
		switch {
		case len(m.commands) > maxCommands || len(m.ids) > maxCommands:
			return errManyCommands
		case num == requestsField && typ == protowire.BytesType:
			m.commands = append(m.commands, frame{whole: field})
			return m.commands[len(m.commands)-1].decode()
		case num == idsField && typ == protowire.BytesType:
			return m.appendPacked(field)
		case num == idsField && typ == protowire.VarintType:
			m.ids = append(m.ids, number)
		}
		return nil
	})
	if err == nil && len(m.ids) != len(m.commands) {
		err = errors.Errorf("%d requests with %d request ids", len(m.commands), len(m.ids))
	}
	return err
}

func (m *batchRequest) appendPacked(packed []byte) error {
	for len(packed) > 0 {
		if len(m.ids) == maxCommands {
			return errManyCommands
		}
		id, n := protowire.ConsumeVarint(packed)
		if n < 0 {
			return protowire.ParseError(n)
		}
		m.ids = append(m.ids, id)
		packed = packed[n:]
	}
	return nil
}

// decode determines the command's method, and decodes the command if it is a frequent one. Writes with
// for_cas stay encoded, because they may have to wait.
func (c *frame) decode() error {
	var body []byte
	err := fields.Each(c.whole, func(num protowire.Number, typ protowire.Type, field []byte, _ uint64) error {
		if typ != protowire.BytesType {
			return nil
		}
		c.method, body = otherMethod, nil
		for _, m := range [...]method{rawGet, rawPut, rawDelete} {
			if num == methods[m].field {
				c.method, body = m, field
			}
		}
		return nil
	})
	if err != nil || c.method == otherMethod {
		return err
	}
	forCAS := false
	err = fields.Each(body, func(num protowire.Number, typ protowire.Type, field []byte, number uint64) error {
		switch {
		case typ == protowire.BytesType:
			c.setBytes(num, field)
		case typ != protowire.VarintType:
		case c.method == rawPut && num == 5:
			c.ttl = number
		case (c.method == rawPut && num == 6) || (c.method == rawDelete && num == 4):
			forCAS = number != 0
		}
		return nil
	})
	if forCAS {
		*c = frame{whole: c.whole}
	}
	return err
}

// setBytes sets a field of RawGetRequest (context 1, key 2, cf 3), RawDeleteRequest (the same) or
// RawPutRequest (context 1, key 2, value 3, cf 4).
func (c *frame) setBytes(num protowire.Number, field []byte) {
	switch {
	case num == 1:
		c.context = field
	case num == 2:
		c.key = field
	case num == 3 && c.method == rawPut:
		c.value = field
	case num == 3 || (num == 4 && c.method == rawPut):
		c.cf = field
	}
}
