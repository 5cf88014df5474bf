// Package keyspace (internal) defines the keys and values of TiKV's API version 2, with which raw keys and
// transactions share one cluster. A client puts four bytes before each user's key:
//
//	mode  id:3  user's key      mode is 'r' for raw keys, 'x' for transactions; id is big-endian
//
// Stores keep this key, and the boundaries of regions, in memcomparable form in both modes. Therefore every
// boundary can be decoded, whichever mode the keys around it have. In a cluster with keyspaces, clients of
// version 1 can use transactions too: their keys have no prefix, and begin with any other byte.
package keyspace

import (
	"bytes"
	"encoding/binary"

	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// Mode is the first byte of a key of API version 2, in both its forms.
type Mode byte

// The modes.
const (
	Raw Mode = 'r'
	Txn Mode = 'x'
)

const (
	// Default is the ID of the keyspace that every cluster with keyspaces has, and DefaultName its name.
	Default     = uint32(0)
	DefaultName = "DEFAULT"
	// MaxID is the greatest ID. The next one is not used, because some clients compute the end of a keyspace by
	// adding 1 to its ID, which would then exceed three bytes.
	MaxID = uint32(0xFFFFFE)

	prefixLen = 4
)

// ModeOf returns the mode of a key, as clients send it or as stores keep it. It returns false for a key of
// API version 1.
func ModeOf(key []byte) (Mode, bool) {
	if len(key) == 0 || Mode(key[0]) != Raw && Mode(key[0]) != Txn {
		return 0, false
	}
	return Mode(key[0]), true
}

// IDOf returns the ID in a key's prefix. It returns false for a key of API version 1, and for a key that ends
// within the prefix.
func IDOf(key []byte) (uint32, bool) {
	if _, ok := ModeOf(key); !ok || len(key) < prefixLen {
		return 0, false
	}
	return binary.BigEndian.Uint32(key) & 0xFFFFFF, true
}

// TrimPrefix returns a key as its client sees it, without the prefix of its keyspace if it has one.
func TrimPrefix(key []byte) []byte {
	if _, ok := IDOf(key); ok {
		return key[prefixLen:]
	}
	return key
}

// Space is the ID of a keyspace, or NoSpace.
type Space int32

// NoSpace has the keys of API version 1.
const NoSpace Space = -1

// SpaceOf returns the keyspace of a key. prefixed is false where a key that begins with a mode is an ordinary
// key: in a request of version 1, or in a cluster without keyspaces.
func SpaceOf(key []byte, prefixed bool) Space {
	if id, ok := IDOf(key); ok && prefixed {
		return Space(id)
	}
	return NoSpace
}

// Prefix returns the bytes that precede the users' keys of a keyspace.
func Prefix(m Mode, id uint32) []byte { return binary.BigEndian.AppendUint32(nil, uint32(m)<<24|id) }

// Range returns the boundaries of a keyspace's keys of one mode, in the form in which stores keep them.
func Range(m Mode, id uint32) (start, end []byte) {
	return memcomparable.Encode(nil, Prefix(m, id)), memcomparable.Encode(nil, Prefix(m, id+1))
}

// IsBoundary reports whether a stored key is one that Range returns: a keyspace begins or ends there.
func IsBoundary(key []byte) bool {
	id, ok := IDOf(key)
	if !ok || len(key) != memcomparable.EncodedLen(prefixLen) {
		return false
	}
	start, _ := Range(Mode(key[0]), id)
	return bytes.Equal(key, start)
}

// ModeRange returns the boundaries of all stored keys of one mode.
func ModeRange(m Mode) (start, end []byte) { return []byte{byte(m)}, []byte{byte(m) + 1} }

// Contains reports whether all keys of [start, end) have the mode. An end may be the first byte after the
// mode. An empty end means no end.
func (m Mode) Contains(start, end []byte) bool {
	if len(start) == 0 || len(end) == 0 || Mode(start[0]) != m {
		return false
	}
	return Mode(end[0]) == m || Mode(end[0]) == m+1 && len(end) == 1
}

// Overlaps reports whether [start, end) has keys of API version 2. An empty end means no end.
func Overlaps(start, end []byte) bool {
	for _, m := range []Mode{Raw, Txn} {
		lower, upper := ModeRange(m)
		if string(start) < string(upper) && (len(end) == 0 || string(end) > string(lower)) {
			return true
		}
	}
	return false
}
