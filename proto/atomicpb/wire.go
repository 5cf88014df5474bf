package atomicpb

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/fields"
)

// The messages are flat protobuf. A field of a key begins a write or a range, and the next fields complete
// it.
const (
	startField protowire.Number = iota + 1
	readAtField
	commitAtField
	writeKeyField
	writeOpField
	writeReadField
	writeValueField
	writeByField
	keyField
	rangeStartField
	rangeEndField
)

// The fields of a Response.
const (
	commitTSField protowire.Number = iota + 1
	twoPhasesField
	refusedField
	sumField
)

// MaxItems limits the writes, keys and ranges of a request together. Each needs more memory than its bytes.
const MaxItems = 1 << 14

func appendNumber(b []byte, field protowire.Number, n uint64) []byte {
	if n == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), n)
}

func appendBytes(b []byte, field protowire.Number, data []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), data)
}

// Encode returns the Data of a RawCoprocessorRequest.
func (r *Request) Encode() []byte {
	size := 32
	for i := range r.Writes {
		size += len(r.Writes[i].Key) + len(r.Writes[i].Value) + 16
	}
	b := appendNumber(make([]byte, 0, size), startField, r.Start)
	b = appendNumber(b, readAtField, r.ReadAt)
	b = appendNumber(b, commitAtField, r.CommitAt)
	for i := range r.Writes {
		w := &r.Writes[i]
		b = appendBytes(b, writeKeyField, w.Key)
		b = appendNumber(b, writeOpField, uint64(w.Op))
		b = appendNumber(b, writeReadField, protowire.EncodeBool(w.Read))
		b = appendBytes(b, writeValueField, w.Value)
		b = appendNumber(b, writeByField, protowire.EncodeZigZag(w.By))
	}
	for _, key := range r.Keys {
		b = appendBytes(b, keyField, key)
	}
	for _, span := range r.Ranges {
		b = appendBytes(b, rangeStartField, span.Start)
		b = appendBytes(b, rangeEndField, span.End)
	}
	return b
}

// Decode sets a zero Request, whose keys and values then refer to data. It rejects unknown fields, because a
// store that skipped a condition of a later release would commit what it must refuse.
func (r *Request) Decode(data []byte) error {
	return fields.Each(data, func(num protowire.Number, _ protowire.Type, field []byte, n uint64) error {
		if err := r.set(num, field[:len(field):len(field)], n); err != nil {
			return err
		}
		if len(r.Writes)+len(r.Keys)+len(r.Ranges) > MaxItems {
			return errors.Errorf("it has more than %d writes, keys and ranges", MaxItems)
		}
		return nil
	})
}

func (r *Request) set(num protowire.Number, field []byte, n uint64) error {
	switch {
	case num == startField:
		r.Start = n
	case num == readAtField:
		r.ReadAt = n
	case num == commitAtField:
		r.CommitAt = n
	case num == writeKeyField:
		r.Writes = append(r.Writes, Write{Key: field})
	case num > writeKeyField && num <= writeByField && len(r.Writes) > 0:
		return r.Writes[len(r.Writes)-1].set(num, field, n)
	case num == keyField:
		r.Keys = append(r.Keys, field)
	case num == rangeStartField:
		r.Ranges = append(r.Ranges, keyrange.Range{Start: field})
	case num == rangeEndField && len(r.Ranges) > 0:
		r.Ranges[len(r.Ranges)-1].End = field
	default:
		return errors.Errorf("its field %d is unknown or misplaced", num)
	}
	return nil
}

func (w *Write) set(num protowire.Number, field []byte, n uint64) error {
	switch num {
	case writeOpField:
		if n > uint64(Min) {
			return errors.Errorf("its operation %d is unknown", n)
		}
		w.Op = Op(n)
	case writeReadField:
		w.Read = n != 0
	case writeValueField:
		w.Value = field
	case writeByField:
		w.By = protowire.DecodeZigZag(n)
	}
	return nil
}

// Encode returns the Data of a RawCoprocessorResponse.
func (r *Response) Encode() []byte {
	b := appendNumber(make([]byte, 0, 16), commitTSField, r.CommitTS)
	b = appendNumber(b, twoPhasesField, protowire.EncodeBool(r.TwoPhases))
	if r.Refused != nil {
		refused, _ := r.Refused.Marshal() // the generated code has no errors
		b = appendBytes(b, refusedField, refused)
	}
	for _, sum := range r.Sums {
		b = appendBytes(b, sumField, sum)
	}
	return b
}

// Decode sets a zero Response. It rejects unknown fields, which could be refusals.
func (r *Response) Decode(data []byte) error {
	return fields.Each(data, func(num protowire.Number, _ protowire.Type, field []byte, n uint64) error {
		switch num {
		case commitTSField:
			r.CommitTS = n
		case twoPhasesField:
			r.TwoPhases = n != 0
		case refusedField:
			r.Refused = new(kvrpcpb.KeyError)
			return r.Refused.Unmarshal(field)
		case sumField:
			r.Sums = append(r.Sums, field[:len(field):len(field)])
		default:
			return errors.Errorf("field %d of the answer is unknown", num)
		}
		return nil
	})
}
