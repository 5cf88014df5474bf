package tuple

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
)

// maxDepth is the deepest nesting that fits into the longest key. It limits the stack for any other input.
const maxDepth = 16 << 10

// Unpack returns the elements of a key, or an error if the key is no tuple. They share no memory with it.
func Unpack(key []byte) ([]any, error) {
	d, elements := decoder{rest: key}, []any{}
	for len(d.rest) > 0 {
		at := len(key) - len(d.rest)
		elements = append(elements, d.element(0))
		if d.fault != "" {
			return nil, fmt.Errorf("tuple: the element at byte %d %s", at, d.fault)
		}
	}
	return elements, nil
}

// Cut returns the first element of a key, and the bytes after it, which need not be a tuple. It returns an
// error if the key begins with no element.
func Cut(key []byte) (element any, rest []byte, err error) {
	d := decoder{rest: key}
	if element = d.element(0); d.fault != "" {
		return nil, key, fmt.Errorf("tuple: the first element %s", d.fault)
	}
	return element, d.rest, nil
}

// decoder reads the elements of a key. After its first fault it reads only zeros, which end each open string
// and nested tuple.
type decoder struct {
	rest  []byte
	fault string
}

func (d *decoder) fail(fault string) { d.rest, d.fault = nil, cmp.Or(d.fault, fault) }

func (d *decoder) next() byte {
	if len(d.rest) == 0 {
		d.fail("is incomplete")
		return 0
	}
	b := d.rest[0]
	d.rest = d.rest[1:]
	return b
}

func (d *decoder) take(n byte) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = d.next()
	}
	return b
}

// skipEscape is called after a zero byte. It skips the escape that may follow, and reports whether there was
// one: the zero is then content, and not the end of a string or a nested tuple.
func (d *decoder) skipEscape() (found bool) {
	d.rest, found = bytes.CutPrefix(d.rest, []byte{escape})
	return found
}

func (d *decoder) element(depth int) any {
	switch code := d.next(); {
	case code == nilCode:
	case code == bytesCode:
		return d.escaped()
	case code == stringCode:
		return string(d.escaped())
	case code == nestedCode && depth == maxDepth:
		d.fail("is nested too deeply")
	case code == nestedCode:
		return d.nested(depth + 1)
	case code == longNegativeCode:
		return d.integer(^d.next(), true)
	case code > longNegativeCode && code < zeroCode:
		return d.integer(zeroCode-code, true)
	case code >= zeroCode && code < longCode:
		return d.integer(code-zeroCode, false)
	case code == longCode:
		return d.integer(d.next(), false)
	case code == float32Code:
		return math.Float32frombits(binary.BigEndian.Uint32(d.float(4)))
	case code == float64Code:
		return math.Float64frombits(binary.BigEndian.Uint64(d.float(8)))
	case code == falseCode || code == trueCode:
		return code == trueCode
	case code == uuidCode:
		return [16]byte(d.take(16))
	default:
		d.fail(fmt.Sprintf("has the unknown type %#02x", code))
	}
	return nil
}

func (d *decoder) escaped() []byte {
	s := []byte{}
	for b := d.next(); b != 0 || d.skipEscape(); b = d.next() {
		s = append(s, b)
	}
	return s
}

func (d *decoder) nested(depth int) []any {
	elements := []any{}
	for e := d.element(depth); e != nil || d.skipEscape(); e = d.element(depth) {
		elements = append(elements, e)
	}
	return elements
}

func (d *decoder) integer(size byte, negative bool) any {
	magnitude := d.take(size)
	if negative {
		invert(magnitude)
	}
	n := new(big.Int).SetBytes(magnitude)
	if negative {
		n.Neg(n)
	}
	switch {
	case n.IsInt64():
		return n.Int64()
	case n.IsUint64():
		return n.Uint64()
	}
	return n
}

func (d *decoder) float(size byte) []byte {
	bits := d.take(size)
	if bits[0]&signBit == 0 {
		invert(bits)
	} else {
		bits[0] ^= signBit
	}
	return bits
}
