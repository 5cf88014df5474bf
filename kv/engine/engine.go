// Package engine is the interface to the library that stores Shoal's data.
//
// An engine is a set of ordered column families. This file defines everything that Shoal needs from it:
// atomic batches with an optional sync, snapshots that do not change with later writes, bounded iterators in
// both directions, range deletes, ingest, checkpoints, and an explicit sync. The packages above do not know
// which library is in use. They may rely only on what the conformance suite (package enginetest) tests for
// every engine.
//
// A store opens two engines. The raft engine has the raft log, and its batches are synced. The data engine
// has the applied state. Its batches are not synced, because the log can restore what a crash loses. The data
// engine is synced explicitly before the store relies on its data.
//
// Durability: after a synced commit, or after Sync has returned nil, all earlier commits are on disk. A crash
// keeps a prefix of the later batches, each complete, except as Repeatable allows. A failed write or sync
// poisons the engine: every later write fails too (PoisonedError), and the store must stop. It never retries
// an fsync. A read of damaged data returns a CorruptionError, never wrong data.
//
// A key is any sequence of bytes, also an empty one. A nil or empty upper bound means no bound: no key is
// below the empty key, so an empty bound has no other meaning. Regions write their end in the same way.
package engine

import (
	"bytes"
	"iter"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/userdata"
)

// CF names a column family: an independent sorted key space of one engine.
type CF uint8

// The column families of every engine.
const (
	// Default holds raw values and the values of transactions.
	Default CF = iota
	// Lock holds the locks of unfinished transactions.
	Lock
	// Write holds the commit records of transactions.
	Write
	// Local holds the store's own data: its identity, and region, raft and apply states.
	Local
	// NumCFs is the number of column families.
	NumCFs
)

var cfNames = [NumCFs]string{"default", "lock", "write", "local"}

// String returns the name that the wire protocol uses ("default", "lock", "write"), or "local".
func (cf CF) String() string {
	if cf < NumCFs {
		return cfNames[cf]
	}
	return "unknown"
}

// DataCFs are the column families that hold users' data, in order.
var DataCFs = [...]CF{Default, Lock, Write}

// ParseCF returns the column family of a client's request. The empty name means Default. Clients cannot use
// Local.
func ParseCF(name string) (CF, bool) {
	if name == "" {
		return Default, true
	}
	for _, cf := range DataCFs {
		if cfNames[cf] == name {
			return cf, true
		}
	}
	return 0, false
}

// Engine is one open database. All methods except Close are safe for concurrent use.
type Engine interface {
	// NewBatch returns an empty batch, which the caller must close.
	NewBatch() Batch
	// NewSnapshot returns a snapshot of the present state. Later commits do not change it. The caller must close
	// it.
	NewSnapshot() Snapshot
	// ApproximateSize estimates the size of the keys and values of [start, end). An empty end means the end of
	// the column family.
	ApproximateSize(cf CF, start, end []byte) (uint64, error)
	// Ingest atomically replaces ranges with sorted data; see Ingestion. The data is durable when Ingest
	// returns.
	Ingest(in Ingestion) error
	// Checkpoint writes a consistent copy into dir, which must not exist. The copy can be opened independently.
	Checkpoint(dir string) error
	// Sync makes all earlier commits durable.
	Sync() error
	// Close releases the engine. The caller must close snapshots, iterators and batches first.
	Close() error
}

// Snapshot is a frozen view of an engine. Several goroutines may read it, each with its own iterators.
type Snapshot interface {
	// Get returns a copy of the value, or nil if the key is absent. An empty value is not nil.
	Get(cf CF, key []byte) ([]byte, error)
	// NewIterator returns an iterator over [opts.Lower, opts.Upper). It has no position before the first seek.
	NewIterator(cf CF, opts IterOptions) (Iterator, error)
	// Close releases the snapshot. The caller must close its iterators first.
	Close() error
}

// IterOptions limits an iterator. An empty bound means no bound.
type IterOptions struct {
	Lower, Upper []byte
	// KeyOnly promises that the caller does not call Value. The engine then need not read the values.
	KeyOnly bool
	// NewerThan, unless 0, allows an iterator of the column family Write to omit the records with a timestamp up
	// to it. A record's key ends with its timestamp: eight bytes, inverted and big-endian. The engine then need
	// not read tables and blocks without a newer record. It may still return old records, also deleted ones.
	NewerThan uint64
	// KeyByKey promises that the caller reads the records of single keys in the column family Write: it calls
	// SeekGE with a memcomparable key and a timestamp, and then Next. The iterator may end after the last record
	// of that key. The engine then need not read tables without the key. It must not be combined with bounds.
	KeyByKey bool
	// Reuse says that the snapshot soon opens another such iterator, and is soon closed. The engine may then
	// keep the iterator's resources from its Close until that of the snapshot.
	Reuse bool
}

// Iterator iterates over a range of one column family. If a move returns false, the iterator has left the
// range, has stopped at its limit, or has failed; Err and Close return the error.
type Iterator interface {
	// SeekGE moves to the first key ≥ key; an empty key means the lower bound.
	SeekGE(key []byte) bool
	// SeekLT moves to the last key < key; an empty key means the upper bound.
	SeekLT(key []byte) bool
	// Next and Prev move by one key. They are valid only after a move that returned true, or after one in the
	// same direction that stopped at the limit.
	Next() bool
	Prev() bool
	// SetLimit says how far the later moves need to search: forward moves for keys < limit, and backward moves
	// for keys ≥ limit. The engine then need not step over the deleted keys beyond it. Unlike a bound, it is
	// only a hint: a move may still return the next key beyond it. SetLimit copies the limit; an empty one
	// removes it.
	SetLimit(limit []byte)
	// AtLimit reports whether the last move returned false because of the limit. Next or Prev continues that
	// move.
	AtLimit() bool
	// Key and Value are valid until the next move. Copy them to keep them.
	Key() []byte
	Value() []byte
	// ValueLen returns the length of Value without reading it, also with KeyOnly.
	ValueLen() int
	// Err returns the first error of a move, if any.
	Err() error
	// Close releases the iterator and returns the error that ended it early, if any.
	Close() error
}

// Batch is a list of writes that take effect atomically, in order. It copies keys and values. Of two writes
// to one key, the later one counts. It is not safe for concurrent use.
type Batch interface {
	Put(cf CF, key, value []byte)
	Delete(cf CF, key []byte)
	// DeleteRange deletes [start, end). An empty end means the end of the column family.
	DeleteRange(cf CF, start, end []byte)
	// Size returns the length of the encoded batch, 0 for an empty one.
	Size() int
	// Commit applies the batch atomically. With sync it also syncs, even for an empty batch. A batch can be
	// committed once: a second Commit returns ErrCommitted. After a PoisonedError it is unknown whether the
	// batch survives.
	Commit(sync bool) error
	// Reset empties the batch for reuse, also after a Commit.
	Reset()
	// Close releases the batch.
	Close() error
}

// Repeatable is a Batch whose caller can commit it again after a crash, as a store does from its raft log.
// Not every engine's batch is Repeatable.
type Repeatable interface {
	// CommitRepeatable is Commit(false), except that the engine may defer the writes of the column families Lock
	// and Local, and so need not store a lock that is soon deleted. A crash keeps a prefix of the deferred
	// writes, which reaches at least to the last surviving Commit, but may be shorter than that of the others.
	//
	// notes are pairs of Local that show the caller what it must repeat. The engine does not defer them, and may
	// omit them if a crash cannot keep a part of this batch alone. No repeatable batch may write their keys.
	//
	// Commits that overlap in time must have different keys. The keys of Local that begin with ReservedByte
	// belong to the engine.
	CommitRepeatable(notes iter.Seq2[[]byte, []byte]) error
}

// ReservedByte begins the keys of Local that an engine may use for repeatable commits.
const ReservedByte = 0xff

// Ingestion is sorted data that replaces ranges atomically: after a crash, either all the old data or all the
// new data is there. When it is durable, all earlier commits are durable too.
type Ingestion struct {
	// Replace contains, for each column family, the range whose present content is removed.
	Replace map[CF]Range
	// Open returns the new content of a column family, sorted, without duplicates and inside Replace. nil means
	// empty.
	Open func(cf CF) (Source, error)
	// Also is committed durably after the data, as a marker of its presence. A crash between the two leaves the
	// data without the marker. It may be nil.
	Also Batch
}

// Stager is an engine that can write an ingestion's data while it arrives, long before it takes effect. Not
// every engine is a Stager.
type Stager interface {
	// Stage begins an ingestion that replaces these ranges.
	Stage(replace map[CF]Range) (Staged, error)
}

// Staged is an ingestion that has not taken effect: its data is invisible, and a crash removes it. The steps
// are Put …, Finish, Commit. It ends with Commit or Discard. It is not safe for concurrent use.
type Staged interface {
	// Put adds a pair inside the replaced range. The column families come in order, and the keys of each are
	// strictly ascending. Put copies key and value. After an error only Discard may follow.
	Put(cf CF, key, value []byte) error
	// Finish ends the data and makes it durable, so that Commit is short. After an error only Discard may
	// follow.
	Finish() error
	// Commit replaces the present content of the ranges with the data, and then commits also, like
	// Engine.Ingest. also may be nil.
	Commit(also Batch) error
	// Discard removes the data. After Commit it does nothing.
	Discard()
}

// ValueSeparator is an engine that can keep large values apart from the sorted keys, so that it copies them
// less often. Not every engine is a ValueSeparator.
type ValueSeparator interface {
	// SeparateValues begins to do so. Earlier releases cannot use the data any more.
	SeparateValues()
}

// Sizer is an engine that knows what it stores in a range without reading pairs, from the properties of its
// tables. Not every engine is a Sizer.
type Sizer interface {
	Stored(cf CF, r Range) (Stored, error)
}

// Stored estimates what an engine stores in a range, in memory and on disk.
type Stored struct {
	// Pairs includes overwritten and deleted pairs that the engine has not dropped yet. Bytes is the size of
	// their keys and values before compression.
	Pairs, Bytes uint64
	// Deletes is the number of deleted keys, whose pairs may be among these. RangeDeletes is true if a deleted
	// range may cover some of them.
	Deletes      uint64
	RangeDeletes bool
}

// Packer is a Snapshot that can write ranges as tables in the engine's own format. An engine that accepts
// this format (TableStager) imports the tables unchanged, so only the sender has to build them. Not every
// engine's snapshot is a Packer.
type Packer interface {
	// TableForm names the table format. Equal names mean equal formats.
	TableForm() string
	// Pack writes a range as one or more tables, which replace the whole range when they are ingested. It
	// divides a large range into lanes, which are packed at the same time, each to its own sink. An error of a
	// sink stops the packing and is returned. Pack never ends an incomplete table.
	Pack(cf CF, r Range, to [TableLanes]TableSink) (Packed, error)
}

// TableLanes is the number of lanes in which a range's tables are made and sent. The first lane's tables
// replace the beginning of the range, each other lane's tables the part that follows. Two lanes use two cores
// and leave the others to clients.
const TableLanes = 2

// TableSink receives tables one after the other.
type TableSink interface {
	// Write receives a table's next bytes. It must not keep p.
	Write(p []byte) error
	// EndTable marks the end of a complete table.
	EndTable() error
}

// Packed counts the pairs in tables, and the size of their keys and values.
type Packed struct{ Pairs, Bytes uint64 }

// TableStager is a Stager whose ingestions also accept tables.
type TableStager interface {
	Stager
	// TableForm names the table format that the engine accepts, like that of Packer.
	TableForm() string
}

// TableStaged is a Staged of a TableStager. Each column family comes either as pairs or as tables.
type TableStaged interface {
	Staged
	// PutTable adds the next part of the tables that one Pack wrote to the sink of this lane. It copies part.
	PutTable(cf CF, lane int, part []byte, end bool) error
	// Packed returns the counts of a column family's tables. They are valid after Finish, which checks that the
	// tables are complete, lie within the replaced range and replace all of it.
	Packed(cf CF) Packed
}

// Range is [Start, End). An empty End means the end of the column family.
type Range struct{ Start, End []byte }

// Each calls visit for the pairs of a source. It returns an error for a key that is outside of the range, or
// out of order.
func (r Range) Each(src Source, visit func(key, value []byte) error) error {
	var last []byte
	for first := true; src.Next(); first = false {
		key := src.Key()
		if bytes.Compare(key, r.Start) < 0 || len(r.End) > 0 && bytes.Compare(key, r.End) >= 0 {
			return errors.Errorf("%v is outside of the replaced range %v", userdata.Key(key), userdata.Range(r.Start, r.End))
		}
		if !first && bytes.Compare(key, last) <= 0 {
			return errors.Errorf("%v follows %v", userdata.Key(key), userdata.Key(last))
		}
		last = append(last[:0], key...)
		if err := visit(key, src.Value()); err != nil {
			return err
		}
	}
	return nil
}

// Source returns sorted pairs. Next returns false at the end or on an error, which Close returns.
type Source interface {
	Next() bool
	Key() []byte
	Value() []byte
	Close() error
}
