package request

import (
	"encoding/binary"
	"hash/fnv"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// namedLocks records which locks were the error of a scan's response, and which locks clients have resolved.
// kv/txn/many_locks.go explains why.
type namedLocks struct {
	// errors has a hash of scan and transaction for each recent response whose error was a lock of that
	// transaction. If a hash is overwritten, the next response to the same scan has the error again, which costs
	// a client a few milliseconds.
	errors [1024]uint64
	// resolved has the recent versions with resolved locks, by a hash of the version. If one is overwritten, its
	// client must send a request for each locked key of the next page.
	resolved [256]resolvedLocks
}

// resolvedLocks are the transactions that cannot commit at or below the version of a reader.
type resolvedLocks struct {
	reader
	txns []uint64
}

// reader is a version in a keyspace. A start timestamp identifies a transaction only within its keyspace, so
// what a client has resolved says nothing about the locks of another one.
type reader struct {
	version uint64
	space   keyspace.Space
}

// readerOf returns the reader of a task that reads a key, or a range that begins there.
func readerOf(t *Task, key []byte) reader {
	return reader{t.needs.Version, keyspace.SpaceOf(key, t.Client.Mode != 0)}
}

// maxResolved limits the transactions that are recorded for a version.
const maxResolved = 1024

// first reports whether this is the first response to the scan whose error is a lock of the transaction that
// began at startTS, and records that response.
func (n *namedLocks) first(scan *Needs, startTS uint64) bool {
	h := fnv.New64a()
	_, _ = h.Write(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, startTS), scan.Version))
	_, _ = h.Write(scan.Ranges[0].Start)
	_, _ = h.Write(scan.Ranges[0].End)
	sum := h.Sum64()
	slot := &n.errors[sum%uint64(len(n.errors))]
	if *slot == sum {
		return false
	}
	*slot = sum
	return true
}

// resolvedAt returns the entry in which a version's resolved locks are kept.
func (n *namedLocks) resolvedAt(version uint64) *resolvedLocks {
	// Clients get one timestamp in a millisecond or several, so both parts of the timestamp select the entry.
	return &n.resolved[(keys.Physical(version)+version)%uint64(len(n.resolved))]
}

// passLocks records the transactions that a reader of single keys names as resolved, and makes a scan at the
// same version ignore their locks. A client's list only grows.
func (n *namedLocks) passLocks(t *Task) {
	version, txns := t.needs.Version, t.needs.Resolved
	switch {
	case !t.needs.Isolated:
	case t.needs.Passes != nil:
		if r := n.resolvedAt(version); len(r.txns) > 0 && r.reader == readerOf(t, t.needs.First()) {
			t.command = t.needs.Passes(r.txns)
		}
	case len(txns) == 0 || len(txns) > maxResolved || len(t.needs.Keys) == 0:
	case !t.Client.mayWrite(t.needs.Keys[0]):
		// With a false list, a client that may only read would hide locks from the scans of others.
	case version == keys.MaxTimestamp:
		// A read of the newest data has no fixed version: the listed transactions may commit before the next such
		// read.
	default:
		if r, by := n.resolvedAt(version), readerOf(t, t.needs.Keys[0]); r.reader != by || len(r.txns) < len(txns) {
			*r = resolvedLocks{by, slices.Clone(txns)}
		}
	}
}

// nameLock sets the error of a scan's response if its page has many locks of one transaction.
func (n *namedLocks) nameLock(t *Task) {
	for _, e := range t.Result.ManyLocked {
		if resp, ok := t.Result.Response.(*kvrpcpb.ScanResponse); ok && n.first(&t.needs, e.Locked.LockVersion) {
			resp.Error = e
			return
		}
	}
}
