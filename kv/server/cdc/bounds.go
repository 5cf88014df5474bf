package cdc

import (
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// storedBounds returns the bounds of a feed as stored keys. The protocol asks for that form, but the client
// for Java sends its user's keys. No stored key lies between "customers/" and "customers0", because the
// encoding inserts a marker after eight bytes, so such a feed would miss every commit.
//
// A user's key may look encoded by chance. Encoding never makes a key smaller, so in doubt the start is kept
// and the end is encoded, which never narrows the feed. Encoding keeps the prefix of a keyspace, and the
// grants are checked afterwards.
func storedBounds(start, end []byte) (from, to []byte) {
	if isStored(start) && isStored(end) {
		return start, end
	}
	if _, _, err := keys.DecodeBytes(nil, start); err != nil && len(start) > 0 {
		start = keys.EncodeBytes(nil, start)
	}
	if len(end) > 0 && !keyspace.IsBoundary(end) {
		end = keys.EncodeBytes(nil, end)
	}
	return start, end
}

func isStored(bound []byte) bool {
	_, err := keys.DecodeKey(bound)
	return len(bound) == 0 || err == nil
}
