package rpc

import (
	"github.com/pingcap/errors"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
)

// Message is the part of kvproto's generated code that encodes into a given buffer without reflection.
type Message interface {
	// Reset makes the message empty.
	Reset()
	// Size returns the length of the encoded message in bytes.
	Size() int
	// MarshalToSizedBuffer encodes the message into the end of a buffer that has at least Size bytes.
	MarshalToSizedBuffer(b []byte) (int, error)
	// Unmarshal decodes b and merges it into the message; it must not keep b.
	Unmarshal(b []byte) error
}

// Encoder is a message that is already encoded in memory, so that it need not be copied.
type Encoder interface {
	// Encode returns the encoded message. Its memory must not change until grpc frees the buffers.
	Encode() (mem.BufferSlice, error)
}

// Decoder is a message that decodes itself directly from the received buffers.
type Decoder interface {
	// Decode decodes data. If the message keeps a part of data, it must hold a reference to the buffer.
	Decode(data mem.BufferSlice) error
}

// Codec encodes protobuf messages. It uses the fast methods of Message, Encoder and Decoder, and grpc's own
// codec for all other messages. (kvproto's coprocessor responses are Messages that keep b, but Shoal never
// receives them.)
type Codec struct {
	// LimitFields rejects a Message with more than MaxFields before it is decoded.
	LimitFields bool
}

var _ encoding.CodecV2 = Codec{}

// Name returns the name of grpc's own codec, because the encoding is the same.
func (Codec) Name() string { return proto.Name }

// Marshal encodes a message into a buffer from the pool; small messages get a new buffer.
func (Codec) Marshal(v any) (mem.BufferSlice, error) {
	if e, ok := v.(Encoder); ok {
		return e.Encode()
	}
	m, ok := v.(Message)
	if !ok {
		return encoding.GetCodecV2(proto.Name).Marshal(v)
	}
	size := m.Size()
	if mem.IsBelowBufferPoolingThreshold(size) {
		b := make([]byte, size)
		if err := marshal(m, b); err != nil {
			return nil, err
		}
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	b := buffers.Get(size)
	if err := marshal(m, (*b)[:size]); err != nil {
		buffers.Put(b)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(b, buffers)}, nil
}

func marshal(m Message, b []byte) error {
	n, err := m.MarshalToSizedBuffer(b)
	if err != nil {
		return errors.Annotatef(err, "encode %T", m)
	}
	if n != len(b) {
		return errors.Errorf("encode %T: changed from %d to %d bytes meanwhile", m, len(b), n)
	}
	return nil
}

// Unmarshal decodes a message. Only a Decoder shares memory with data afterwards.
func (c Codec) Unmarshal(data mem.BufferSlice, v any) error {
	if d, ok := v.(Decoder); ok {
		return d.Decode(data)
	}
	m, ok := v.(Message)
	if !ok {
		return encoding.GetCodecV2(proto.Name).Unmarshal(data, v)
	}
	b := data.MaterializeToBuffer(buffers)
	defer b.Free()
	if c.LimitFields {
		if err := checkFields(b.ReadOnlyData()); err != nil {
			return err
		}
	}
	m.Reset()
	return errors.Annotatef(m.Unmarshal(b.ReadOnlyData()), "decode %T", m)
}
