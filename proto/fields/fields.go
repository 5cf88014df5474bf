// Package fields (internal) walks over an encoded protobuf message without allocating, for the messages that
// are decoded by hand.
package fields

import "google.golang.org/protobuf/encoding/protowire"

// Each calls fn for every field of an encoded message, with the content of a length-delimited field or
// the number of a varint field.
func Each(data []byte, fn func(num protowire.Number, typ protowire.Type, field []byte,
	number uint64) error,
) error {
	for len(data) > 0 {
		num, typ, n := protowire.ConsumeTag(data)
		if n < 0 {
			return protowire.ParseError(n)
		}
		data = data[n:]
		var field []byte
		var number uint64
		switch typ {
		case protowire.BytesType:
			field, n = protowire.ConsumeBytes(data)
		case protowire.VarintType:
			number, n = protowire.ConsumeVarint(data)
		default:
			n = protowire.ConsumeFieldValue(num, typ, data)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		data = data[n:]
		if err := fn(num, typ, field, number); err != nil {
			return err
		}
	}
	return nil
}
