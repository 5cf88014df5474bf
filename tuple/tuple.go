// Package tuple encodes lists of values as keys whose bytes sort like the lists. Text such as "order/10"
// sorts before "order/9", and a name with a slash breaks it. A tuple has neither problem:
//
//	tx.Put(tuple.Pack("order", customer, 10), value)
//	for row, err := range tx.Scan(tuple.Range("order", customer)) {
//
// The format is that of FoundationDB's tuple layer, without versionstamps. Shoal's clients for Python and
// TypeScript make the same bytes. No tuple begins with a byte that Shoal reserves.
//
// Elements of different types sort in this order, so all integers precede all floats:
//
//	Pack accepts                  Unpack returns
//	nil                           nil
//	[]byte                        []byte
//	string                        string
//	[]any, a nested tuple         []any
//	any integer type, *big.Int    int64, or else uint64, or else *big.Int
//	float32, then float64         the same
//	bool                          bool
//	[16]byte, a UUID              [16]byte
//
// Pack also accepts types that are defined as one of these. Other languages can read a string only if it is
// UTF-8. All NaNs of a type make the same key, which follows that of +Inf. Unpack reads each NaN.
package tuple

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"slices"
)

// The first byte of each element. An integer of up to eight bytes has zeroCode plus or minus its length.
const (
	nilCode, bytesCode, stringCode, nestedCode = 0x00, 0x01, 0x02, 0x05
	longNegativeCode, zeroCode, longCode       = 0x0b, 0x14, 0x1d
	float32Code, float64Code                   = 0x20, 0x21
	falseCode, trueCode, uuidCode              = 0x26, 0x27, 0x30
	// escape follows a zero that does not end a string or a nested tuple.
	escape = 0xff
)

// The bits of each NaN in a key. The sign and the payload of a NaN depend on the language and the processor.
const nan32, nan64 = 0x7fc00000, 0x7ff8000000000000

// Pack returns the key of a tuple. Keys can be joined: Pack(a) followed by Pack(b) is Pack(a, b). It panics
// at an element of another type, and at an integer of more than 255 bytes.
func Pack(elements ...any) []byte {
	key := make([]byte, 0, 16*len(elements))
	for _, e := range elements {
		key = appendElement(key, e)
	}
	return slices.Clip(key) // two appends to one prefix must not share memory
}

// Range returns the keys of all longer tuples that begin with these elements. The result can be passed as a
// shoal.Range. A plain prefix would be wrong, because the key of "a" is a prefix of that of "a\x00".
func Range(elements ...any) struct{ Start, End []byte } {
	key := Pack(elements...)
	return struct{ Start, End []byte }{slices.Concat(key, []byte{0}), slices.Concat(key, []byte{0xff})}
}

func appendElement(key []byte, e any) []byte {
	if n, ok := e.(*big.Int); ok {
		return appendInteger(key, n.Bytes(), n.Sign() < 0)
	}
	switch v := reflect.ValueOf(e); {
	case e == nil:
		return append(key, nilCode)
	case v.Kind() == reflect.String:
		return appendEscaped(append(key, stringCode), v.String())
	case v.CanInt() && v.Int() < 0:
		return appendInteger(key, bigEndian(-uint64(v.Int())), true)
	case v.CanInt():
		return appendInteger(key, bigEndian(uint64(v.Int())), false)
	case v.CanUint():
		return appendInteger(key, bigEndian(v.Uint()), false)
	case v.Kind() == reflect.Float32 && math.IsNaN(v.Float()):
		return appendFloat(append(key, float32Code), bigEndian(nan32)[4:])
	case v.Kind() == reflect.Float64 && math.IsNaN(v.Float()):
		return appendFloat(append(key, float64Code), bigEndian(nan64))
	case v.Kind() == reflect.Float32:
		return appendFloat(append(key, float32Code), bigEndian(uint64(math.Float32bits(as[float32](v))))[4:])
	case v.Kind() == reflect.Float64:
		return appendFloat(append(key, float64Code), bigEndian(math.Float64bits(v.Float())))
	case v.Kind() == reflect.Bool && v.Bool():
		return append(key, trueCode)
	case v.Kind() == reflect.Bool:
		return append(key, falseCode)
	case v.CanConvert(reflect.TypeFor[[]byte]()):
		return appendEscaped(append(key, bytesCode), v.Bytes())
	case v.CanConvert(reflect.TypeFor[[16]byte]()):
		id := as[[16]byte](v)
		return append(append(key, uuidCode), id[:]...)
	case v.CanConvert(reflect.TypeFor[[]any]()):
		return appendNested(append(key, nestedCode), as[[]any](v))
	}
	panic(fmt.Sprintf("tuple: an element cannot be a %T: convert it to a string, bytes or a number", e))
}

func as[T any](v reflect.Value) T { return v.Convert(reflect.TypeFor[T]()).Interface().(T) }

func bigEndian(n uint64) []byte { return binary.BigEndian.AppendUint64(make([]byte, 0, 8), n) }

func appendEscaped[T string | []byte](key []byte, s T) []byte {
	for i := range len(s) {
		key = append(key, s[i])
		if s[i] == 0 {
			key = append(key, escape)
		}
	}
	return append(key, 0)
}

func appendNested(key []byte, elements []any) []byte {
	for _, e := range elements {
		key = appendElement(key, e)
		if e == nil {
			key = append(key, escape)
		}
	}
	return append(key, 0)
}

// appendInteger inverts the length and the magnitude of a negative number, so that a greater one comes first.
func appendInteger(key, magnitude []byte, negative bool) []byte {
	magnitude = bytes.TrimLeft(magnitude, "\x00")
	switch n := len(magnitude); {
	case n > math.MaxUint8:
		panic(fmt.Sprintf("tuple: an integer has %d bytes, and the limit is 255", n))
	case n > 8 && negative:
		key = append(key, longNegativeCode, ^byte(n))
	case n > 8:
		key = append(key, longCode, byte(n))
	case negative:
		key = append(key, zeroCode-byte(n))
	default:
		key = append(key, zeroCode+byte(n))
	}
	if negative {
		invert(magnitude)
	}
	return append(key, magnitude...)
}

const signBit = 0x80

// appendFloat inverts the sign, and also the other bits of a negative number.
func appendFloat(key, bits []byte) []byte {
	if bits[0]&signBit != 0 {
		invert(bits)
	} else {
		bits[0] ^= signBit
	}
	return append(key, bits...)
}

func invert(b []byte) {
	for i := range b {
		b[i] = ^b[i]
	}
}
