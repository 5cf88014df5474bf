// Package atomicpb (internal) defines the atomic command, with which Shoal's own client validates what a
// transaction has read, and commits it within one region. Package kv/txn executes it.
//
// kvproto has no such message. The command travels as the Data of a RawCoprocessorRequest, which has a place
// in a BatchCommands stream.
package atomicpb

import (
	"strconv"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/userdata"
)

// Name is the CoprName of the command.
const Name = "shoal.atomic"

// The options of a request, as bits of TxnSource in its Context. That field has no other meaning in these
// requests, and a store ignores the bits that it does not know.
const (
	// WithVersions makes a scan return the commit timestamps of its pairs.
	WithVersions = 1 << 62
	// WithSums makes an atomic command return Response.Sums.
	WithSums = 1 << 61
	// OnlyVersion makes a get read nothing. It only checks that gc has not passed its version, and belongs to
	// the end of a commit, so no limit of a keyspace applies.
	OnlyVersion = 1 << 60
	// WithBound makes a prewrite return a bound in MinCommitTs: a timestamp above the versions of all readers
	// that have missed its locks, and at most one above an issued timestamp. The locks are ordinary ones. A
	// store returns no bound if it would have to ask the scheduler.
	WithBound = 1 << 59
	// OfSweep marks the requests of a sweep of package gc. A store ends an expired asynchronous commit with
	// such a sweep before it answers other callers (kv/server/async_locks.go). The sweep must see the lock.
	OfSweep = 1 << 58
	// InPages makes a scan in a stream answer with a Page. It may be combined with WithVersions and Present.
	InPages = 1 << 57
	// Present makes a get or a scan at version 0 read the present without a timestamp (kv/request/present.go).
	// The store confirms that: a page has the flag ShowsPresent, and a get has a CommitTs, which is Absent if
	// there is no value.
	Present = 1 << 56
	// LastChanges makes a batch get return a pair for each key, also for an absent one. Its CommitTs is that of
	// the key's newest put or delete, and it has no value. For a key without such a record, the value is
	// Unrecorded, and CommitTs is the latest time at which the key may have been deleted, or 0. A store of
	// release 0.7.0 returns no pair for an absent key.
	LastChanges = 1 << 55
	// Permanent makes a prewrite or an atomic command mark its values as permanent (keys.Write.Permanent).
	Permanent = 1 << 54
	// KeepsExpiry makes an atomic command answer TwoPhases rather than compute over a value without that mark.
	KeepsExpiry = 1 << 53
)

// Unrecorded is the value with which LastChanges reports a key without a record.
const Unrecorded = "unrecorded"

// Absent is the CommitTs with which a read of the present reports a key without a value.
const Absent = 1

// Request commits Writes unless something that the transaction has read was changed after ReadAt. The store
// chooses the commit timestamp, above CommitAt. Without Writes, it only validates the reads of a transaction
// that is going to commit at exactly CommitAt.
type Request struct {
	// Start identifies the transaction. It is at least ReadAt, which is 0 if the transaction has read nothing.
	Start, ReadAt, CommitAt uint64
	// Writes are in the order of their keys. The first key has the outcome of the transaction.
	Writes []Write
	// Keys are those that were read and are not written, also the absent ones.
	Keys   [][]byte
	Ranges []keyrange.Range
}

// Op is the kind of a write. The numbers are on the wire.
type Op uint8

// The kinds.
const (
	Put Op = iota
	Delete
	// Add, Max and Min combine By with the newest value, as Compute does.
	Add
	Max
	Min
)

// Computes reports whether the new value depends on the old one.
func (op Op) Computes() bool { return op >= Add }

// Write is the change of a key.
type Write struct {
	Op Op
	// Read is set if the transaction has also read the key.
	Read       bool
	Key, Value []byte
	By         int64
}

// Response is the result of a Request. A successful validation has the zero value.
type Response struct {
	CommitTS uint64
	// TwoPhases is set if the store has written nothing, because the transaction must commit in two phases.
	TwoPhases bool
	// Refused is another transaction's lock, or a conflict. Nothing was written.
	Refused *kvrpcpb.KeyError
	// Sums has the results of the computing writes, in the order of these writes, if the request is WithSums and
	// has just committed.
	Sums [][]byte
}

// Compute returns the decimal int64 that Add, Max or Min makes of a value. The value of an absent key is nil,
// and the result is then by. The key is only for errors.
func (op Op) Compute(key, value []byte, by int64) ([]byte, error) {
	if value == nil {
		return strconv.AppendInt(nil, by, 10), nil
	}
	old, err := strconv.ParseInt(string(value), 10, 64)
	switch {
	case err != nil:
		return nil, errcode.Errorf(errcode.NotInteger, "the value of %.100q is no decimal integer of 64 bits",
			userdata.Key(key))
	case op == Max:
		return strconv.AppendInt(nil, max(old, by), 10), nil
	case op == Min:
		return strconv.AppendInt(nil, min(old, by), 10), nil
	}
	sum := old + by
	if (sum > old) != (by > 0) {
		return nil, errcode.Errorf(errcode.Overflow, "the value of %.100q is %d, and adding %d exceeds 64 bits",
			userdata.Key(key), old, by)
	}
	return strconv.AppendInt(nil, sum, 10), nil
}
