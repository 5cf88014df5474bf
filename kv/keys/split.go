package keys

import "github.com/shoal-kv/shoal/proto/memcomparable"

// SplitKey returns the key at which a region that contains key may be split. It is at or before key, and
// never between two versions of one user key. A transaction's key is the memcomparable form of a user key. In
// the write column family, and for large values in the default one, an eight-byte timestamp follows, which
// SplitKey removes. It returns any other key, a raw one, unchanged. A raw key may look like a transaction's
// key. The result is then slightly below it, and is an equally good boundary. The result aliases key.
func SplitKey(key []byte) []byte {
	if n := memcomparable.PrefixLen(key); n == 0 || len(key)-n != timestampLen {
		return key
	}
	return key[:len(key)-timestampLen]
}
