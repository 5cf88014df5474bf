// Package memcomparable (internal) encodes byte strings so that they keep their order when other bytes follow
// them. Clients, stores and schedulers use this form for the keys of transactions.
//
// The memcomparable form divides a byte string into groups of eight bytes, pads the last group with zeros,
// and appends a marker to each group: 0xff means that another group follows, any other marker is 0xff minus
// the number of padding bytes. A string whose length is a multiple of eight (also the empty one) ends in a
// group of padding only. Encoded strings sort like the plain ones, even with a suffix, because no encoded
// string is a prefix of another.
package memcomparable

import (
	"fmt"
	"slices"
)

const (
	groupSize = 8
	marker    = 0xff
)

// EncodedLen is the length of the memcomparable form of a string of n bytes.
func EncodedLen(n int) int { return (n/groupSize + 1) * (groupSize + 1) }

// Encode appends the memcomparable form of b to dst.
func Encode(dst, b []byte) []byte {
	dst = slices.Grow(dst, EncodedLen(len(b)))
	for len(b) >= groupSize {
		dst = append(dst, b[:groupSize]...)
		dst = append(dst, marker)
		b = b[groupSize:]
	}
	var last [groupSize + 1]byte
	n := copy(last[:], b)
	last[groupSize] = marker - byte(groupSize-n)
	return append(dst, last[:]...)
}

// Decode decodes the memcomparable form at the start of encoded. It appends the string to dst, and
// returns it with the bytes that follow the form. It accepts exactly what Encode produces; otherwise the
// error is a *DecodeError.
func Decode(dst, encoded []byte) (b, rest []byte, err error) {
	rest = encoded
	for {
		if len(rest) <= groupSize {
			return nil, nil, malformed(encoded, "ends within a group")
		}
		group, mark := rest[:groupSize], rest[groupSize]
		rest = rest[groupSize+1:]
		if mark == marker {
			dst = append(dst, group...)
			continue
		}
		pad := int(marker - mark)
		if pad > groupSize {
			return nil, nil, malformed(encoded, fmt.Sprintf("has the group marker %#02x", mark))
		}
		for _, c := range group[groupSize-pad:] {
			if c != 0 {
				return nil, nil, malformed(encoded, "has padding that is not zero")
			}
		}
		return append(dst, group[:groupSize-pad]...), rest, nil
	}
}

// PrefixLen returns the length of the memcomparable form with which b begins, or 0 if there is none.
func PrefixLen(b []byte) int {
	for at := groupSize; at < len(b); at += groupSize + 1 {
		if b[at] == marker {
			continue
		}
		pad := int(marker - b[at])
		if pad > groupSize || slices.Max(b[at-pad:at]) != 0 {
			return 0
		}
		return at + 1
	}
	return 0
}

func malformed(encoded []byte, reason string) error {
	return &DecodeError{Want: "memcomparable bytes", Got: encoded, Reason: reason}
}

// DecodeKey decodes a memcomparable form that ends with the bytes. The error is a *DecodeError.
func DecodeKey(encoded []byte) ([]byte, error) { return AppendKey(nil, encoded) }

// AppendKey is DecodeKey, but appends the string to dst.
func AppendKey(dst, encoded []byte) ([]byte, error) {
	key, rest, err := Decode(dst, encoded)
	if err == nil && len(rest) > 0 {
		return nil, malformed(encoded, fmt.Sprintf("has %d more bytes", len(rest)))
	}
	return key, err
}

// DecodeError reports that bytes do not have the expected layout.
type DecodeError struct {
	// Want names the expected layout, such as "raft log key".
	Want string
	// Got is the input.
	Got []byte
	// Reason is what is wrong with the input.
	Reason string
}

func (e *DecodeError) Error() string {
	const shown = 64
	if len(e.Got) > shown {
		return fmt.Sprintf("malformed %s %X… (%d bytes): %s", e.Want, e.Got[:shown], len(e.Got), e.Reason)
	}
	return fmt.Sprintf("malformed %s %X: %s", e.Want, e.Got, e.Reason)
}
