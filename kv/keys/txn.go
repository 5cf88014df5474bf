package keys

import (
	"encoding/binary"
	"fmt"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// A transaction's key is stored in its memcomparable form (EncodeBytes), so that a timestamp can follow it. A
// region's boundaries are such keys without a timestamp, and all versions of a key are in one region.
// Timestamps are stored inverted, so that newer versions come first.
//
//	lock     key                  the lock of an unfinished transaction
//	write    key ^commit_ts       how a transaction ended on this key; a rollback is at ^start_ts
//	default  key ^start_ts        a value that is too long for the other two
const timestampLen = 8

// MaxTimestamp is the timestamp above all others. Readers of the newest data use it.
const MaxTimestamp = ^uint64(0)

// LogicalBits is the number of lower bits of a timestamp, which order the timestamps of one millisecond.
const LogicalBits = timestamp.LogicalBits

// Physical returns the milliseconds in a timestamp.
func Physical(ts uint64) uint64 { return ts >> LogicalBits }

// AppendTimestamp appends a version to a key in its memcomparable form.
func AppendTimestamp(encoded []byte, ts uint64) []byte {
	return binary.BigEndian.AppendUint64(encoded, ^ts)
}

// Version is the key of one version of a key in its memcomparable form.
func Version(encoded []byte, ts uint64) []byte {
	return AppendTimestamp(append(make([]byte, 0, len(encoded)+timestampLen), encoded...), ts)
}

// SplitVersion divides the key of a version. The results alias it. The error is a *DecodeError.
func SplitVersion(key []byte) (encoded []byte, ts uint64, err error) {
	at := len(key) - timestampLen
	if at < 0 {
		return nil, 0, &DecodeError{Want: "key of a version", Got: key, Reason: fmt.Sprintf("must be at least %d bytes long",
			timestampLen)}
	}
	return key[:at], ^binary.BigEndian.Uint64(key[at:]), nil
}

// DecodeKey returns the user's key of a memcomparable form that ends there. The error is a *DecodeError.
func DecodeKey(encoded []byte) ([]byte, error) { return memcomparable.DecodeKey(encoded) }
