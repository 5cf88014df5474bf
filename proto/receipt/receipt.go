// Package receipt (internal) defines what stores know of the receipts that the HTTP gateway writes for
// idempotency keys. A delete with such a key must write its receipt, so a full keyspace accepts a small one.
package receipt

import "bytes"

const (
	// Prefix begins the keys of all receipts, in each keyspace.
	Prefix = "\xff\xffshoal/"
	// ConsumerPrefix begins the keys of consumers' positions. It sorts after all receipts and leases.
	ConsumerPrefix = Prefix + "watch/"
	// MaxSmall limits the key and the value of a small receipt together, in bytes. Only the results of many
	// adds, or many failed checks, need more.
	MaxSmall = 512
)

// IsSmall reports whether a pair is a small receipt. The key is without the prefix of its keyspace.
func IsSmall(key, value []byte) bool {
	return len(key)+len(value) <= MaxSmall && bytes.HasPrefix(key, []byte(Prefix))
}
