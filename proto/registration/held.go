package registration

import (
	"bytes"

	"github.com/shoal-kv/shoal/proto/keyspace"
)

// A barrier holds back the txn safe point, and so keeps the old versions of all keyspaces. A consumer may
// pause for days, and must not fill the disks with the versions of other tenants. So the safe points pass a
// consumer, and only the deletion of versions in its keyspace stays behind. Transactions cannot read these
// versions; only the feeds of consumers can.
//
// The rule of the safe points also holds here: every store rejects a feed before any store deletes a version
// that the feed needs. Held changes only together with the txn safe point, so a store that reports the latest
// txn safe point also knows the latest Held.

// HeldHeader is the metadata key of a stream whose client uses only the changes of one keyspace, or of the
// keys outside of keyspaces. Its feeds may begin as far back as Held allows there.
const HeldHeader = "shoal-held"

// Held has the oldest timestamp from which the changes of a keyspace are kept, if that differs from the txn
// safe point or has differed lately. It is immutable.
type Held map[keyspace.Space]uint64

// Oldest returns the oldest timestamp from which the changes of a keyspace are kept.
func (h Held) Oldest(in keyspace.Space, txnSafePoint uint64) uint64 {
	if point, held := h[in]; held {
		return min(point, txnSafePoint)
	}
	return txnSafePoint
}

// After returns h without the versions that a store has given up under an earlier Held and txn safe point.
// Schedulers that continue with old data may claim versions that are deleted.
func (h Held) After(earlier Held, txnSafePoint uint64) Held {
	next := make(Held, len(h))
	for in, point := range h { // order-free: fills a map
		next[in] = max(point, earlier.Oldest(in, txnSafePoint))
	}
	return next
}

// GCPoint returns the GC safe point for a range of stored keys, or 0 if nothing may be deleted there yet.
func (c *Cluster) GCPoint(start, end []byte) uint64 {
	point := c.GCSafePoint
	for in, oldest := range c.Held { // order-free: a minimum
		if !c.hasKeysOf(in, start, end) {
			continue
		}
		if !c.HeldHeard {
			return 0
		}
		point = min(point, oldest)
	}
	return point
}

// hasKeysOf reports whether a range of stored keys may have keys of a keyspace's transactions.
func (c *Cluster) hasKeysOf(in keyspace.Space, start, end []byte) bool {
	if in == keyspace.NoSpace {
		return c.Data != KeyspaceData || !keyspace.Txn.Contains(start, end)
	}
	lower, upper := keyspace.Range(keyspace.Txn, uint32(in))
	return bytes.Compare(start, upper) < 0 && (len(end) == 0 || bytes.Compare(end, lower) > 0)
}
