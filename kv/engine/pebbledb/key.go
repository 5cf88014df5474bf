package pebbledb

import (
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
)

// A column family is one byte in front of the key. So the column families follow each other in pebble's key
// space, and each ends at the next byte.

func appendKey(dst []byte, cf engine.CF, key []byte) []byte {
	dst = append(dst, byte(cf))
	return append(dst, key...)
}

// appendEnd is appendKey for an exclusive upper bound: an empty one means the end of the column family.
func appendEnd(dst []byte, cf engine.CF, end []byte) []byte {
	if len(end) == 0 {
		return append(dst, byte(cf)+1)
	}
	return appendKey(dst, cf, end)
}

// storedRange returns a range of a column family in the keys that Pebble stores. Its end is never empty.
func storedRange(cf engine.CF, start, end []byte) keyrange.Range {
	return keyrange.Range{Start: appendKey(nil, cf, start), End: appendEnd(nil, cf, end)}
}
