package request

import (
	"github.com/shoal-kv/shoal/kv/keys"
)

// A read of the present has no timestamp, which saves its client the round trip to the scheduler. It behaves
// as if the scheduler had issued one at the moment at which the read enters the executor.
//
// T37: three rules make such a read strictly serializable.
//
//  1. It passes no lock of a put or a delete, not even a primary one (kv/txn/kv_read.go). The transaction may
//     already have a commit timestamp, below that of a later transaction that has ended.
//  2. It misses no write in progress. A get waits for the writer of its key. A scan gives up if a key in the
//     part that it has read was being written at any time while it ran (optimistic_scans.go).
//  3. It leaves a mark. A later writer of its keys commits above a timestamp that the store has requested
//     after the mark. Otherwise a slow writer would commit in the past, and an older snapshot would show its
//     change without a transaction that had ended before the read began.
//
// After a lock, or a scan that has given up, the client reads again with a timestamp. The marks need not
// survive the leadership, because a new leader begins with a timestamp of its own (leadership.go).

// marks has the keys that were read at a timestamp that the store does not know yet. A mark is the number of
// the store's next request for a timestamp. The answer to that request ends the mark, because the store then
// chooses only commit timestamps above that answer.
type marks struct {
	// requested counts the requests, and answered is the number of the last one with an answer.
	requested, answered uint64
	// bySlot is indexed by latch slot, and wide counts for all keys, as in readVersions.
	bySlot []uint64
	wide   uint64
}

// unknownTimestamp is ordering.wanted of a writer that has met a mark. The writer waits for the scheduler as
// for any version that may not be issued yet, and then commits just above the answer (Executor.prove).
const unknownTimestamp = keys.MaxTimestamp - 1

// mark marks the keys that a task reads.
func (k *leaderMemory) mark(t *Task) {
	m, n := &k.marks, &t.needs
	if len(n.Ranges) > 0 || len(n.Keys) > FewKeys {
		m.wide = m.next()
		return
	}
	for _, key := range n.Keys {
		m.bySlot[k.latches.Slot(key)] = m.next()
	}
}

// next returns a new mark.
func (m *marks) next() uint64 { return m.requested + 1 }

// newest returns the greatest mark on the keys that a task writes. The marks of short scans are in
// scannedRanges instead.
func (m *marks) newest(t *Task) uint64 { return max(m.wide, greatestAt(m.bySlot, t)) }

// orderPresent is order for a get of the present.
func (k *leaderMemory) orderPresent(t *Task) {
	k.mark(t)
	k.followWriters(t, keys.MaxTimestamp, anyWriter)
}
