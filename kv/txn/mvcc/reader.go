// Package mvcc (internal) reads and writes the versions of keys in transactions. It follows Percolator: a
// transaction first locks all its keys (column family lock), and is committed when its primary key has a
// commit record (column family write). The other keys follow. A value that is too long for its record is in
// the column family default. Package keys defines the layout of keys and records.
//
// A Reader reads a snapshot, and a Txn collects the writes of one command. Neither has side effects. Keys are
// in their memcomparable form.
package mvcc

import (
	"bytes"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
)

// Reader reads the records of keys from one snapshot. A failed iterator looks like an exhausted one until it
// is closed, so the results of a Reader are valid only after Close has returned nil.
type Reader struct {
	snap storage.Snapshot
	// memory is nil unless the snapshot has one. recalled is the timestamp of the last record if it came from
	// there, and otherwise 0.
	memory   Memory
	recalled uint64
	// iterator iterates over the column family write. records is that iterator, or a reverse scan's copy of the
	// present key's records.
	iterator engine.Iterator
	records  cursor
	// scans is set for a forward scan, which needs the next key. All other searches end with their key's
	// records, or they would step over every deleted key up to the next living one.
	scans  bool
	target []byte // of a search; short is large enough for most keys, which saves an allocation
	short  [64]byte
	// valid is set if records is at a record. first is set if a Scanner has just moved it to the first record of
	// a key.
	valid, first bool
	// Visited is the number of commit records that the reader has read.
	Visited int
	// spare is the memory of the next records, which a long scan allocates in chunks.
	spare []Record
	// version is the version of the snapshot's region, or 0 if it is not known yet.
	version uint64
}

// cursor is the part of engine.Iterator with which a Reader reads the records of a key.
type cursor interface {
	SetLimit(limit []byte)
	SeekGE(key []byte) bool
	Next() bool
	Key() []byte
	Value() []byte
}

// Memory is a snapshot with what the region's leader keeps in memory.
type Memory interface {
	// NewestRecord returns the newest record of a key, or nil if that is not known.
	NewestRecord(key []byte) (record []byte, commitTS uint64)
	// Wants reports whether the newest record of a key should be passed to Found.
	Wants(key []byte) bool
	// Found receives a key's newest record in the snapshot, stored and decoded. It copies what it keeps.
	Found(key, record []byte, w *keys.Write, commitTS uint64)
	// LockInMemory returns a pessimistic lock that is not stored, or nil. It is inherited if it was taken in
	// another term or version of the region, so that the key may have changed since.
	LockInMemory(key []byte) (l *keys.Lock, inherited bool)
}

// NewReader returns a reader of snap, which the caller closes after the Reader.
func NewReader(snap storage.Snapshot) *Reader {
	r := &Reader{snap: snap}
	r.memory, _ = snap.(Memory)
	r.target = r.short[:0]
	return r
}

// Close releases the reader, and returns the error that ended a search early, if any.
func (r *Reader) Close() error {
	if r.iterator == nil {
		return nil
	}
	err := r.iterator.Close()
	r.iterator, r.records = nil, nil
	return errors.Annotate(err, "reading commit records")
}

// Lock returns the lock on a key, or nil.
func (r *Reader) Lock(key []byte) (*keys.Lock, error) {
	stored, err := r.snap.Get(engine.Lock, key)
	switch {
	case err != nil:
		return nil, errors.Annotate(err, "reading a lock")
	case stored == nil:
		return r.lockInMemory(key)
	}
	l, err := keys.DecodeLock(stored)
	return &l, err
}

// lockInMemory returns the lock of a key that has no stored one. T25: an inherited lock counts only if the
// key has not changed since the transaction read it, and the transaction has not ended there.
func (r *Reader) lockInMemory(key []byte) (*keys.Lock, error) {
	if r.memory == nil {
		return nil, nil
	}
	l, inherited := r.memory.LockInMemory(key)
	if !inherited {
		return l, nil
	}
	newest, err := r.Newest(key, keys.MaxTimestamp)
	for err == nil && newest != nil && newest.Kind == keys.KindRollback {
		newest, err = r.Older(key)
	}
	if err != nil || newest != nil && newest.CommitTS > l.ForUpdateTS {
		return nil, err
	}
	if end, err := r.Outcome(key, l.StartTS); err != nil || end.CommitTS > 0 || end.RolledBack {
		return nil, err
	}
	return l, nil
}

// Record is a commit record and its timestamp.
type Record struct {
	keys.Write
	CommitTS uint64
}

// Newest returns the newest record of a key with a timestamp of at most ts, or nil. The record is valid until
// the next search.
func (r *Reader) Newest(key []byte, ts uint64) (*Record, error) {
	if r.memory != nil {
		if record, commitTS := r.memory.NewestRecord(key); record != nil && commitTS <= ts {
			r.recalled = commitTS
			r.Visited++
			w, err := keys.DecodeWrite(record)
			return &Record{Write: w, CommitTS: commitTS}, err
		}
		if r.memory.Wants(key) {
			return r.searchAndShare(key, ts)
		}
	}
	return r.search(key, ts)
}

// searchAndShare is search, and passes the key's newest record to the memory. It begins at that record, which
// nearly always is the result too.
func (r *Reader) searchAndShare(key []byte, ts uint64) (*Record, error) {
	rec, err := r.search(key, keys.MaxTimestamp)
	if err != nil || rec == nil {
		return nil, err
	}
	r.memory.Found(key, r.records.Value(), &rec.Write, rec.CommitTS)
	if rec.CommitTS <= ts {
		return rec, nil
	}
	return r.search(key, ts)
}

// search is Newest in the engine.
func (r *Reader) search(key []byte, ts uint64) (*Record, error) {
	r.recalled = 0
	if r.records == nil {
		it, err := r.snap.NewIterator(engine.Write, engine.IterOptions{KeyByKey: true})
		if err != nil {
			return nil, errors.Annotate(err, "reading commit records")
		}
		r.iterator, r.records = it, it
	}
	if r.first { // a few steps are cheaper than a search
		r.first = false
		for range jumpAfter {
			if rec, err := r.record(key, r.valid); err != nil || rec == nil || rec.CommitTS <= ts {
				return rec, err
			}
			r.valid = r.records.Next()
		}
	}
	if !r.scans {
		r.records.SetLimit(r.after(key))
	}
	r.target = keys.AppendTimestamp(append(slices.Grow(r.target[:0], len(key)+8), key...), ts)
	return r.record(key, r.records.SeekGE(r.target))
}

// after returns the least stored key above all records of a key. It is valid until the next search.
func (r *Reader) after(key []byte) []byte {
	r.target = append(keys.AppendTimestamp(append(r.target[:0], key...), 0), 0) // no record follows that at 0
	return r.target
}

// Older returns the next older record after the one that Newest or Older returned last for this key, or nil.
func (r *Reader) Older(key []byte) (*Record, error) {
	if r.recalled > 0 {
		return r.search(key, r.recalled-1)
	}
	return r.record(key, r.records.Next())
}

func (r *Reader) record(key []byte, found bool) (*Record, error) {
	if r.valid = found; !found {
		return nil, nil
	}
	of, ts, err := keys.SplitVersion(r.records.Key())
	if err != nil || !bytes.Equal(of, key) {
		return nil, err
	}
	r.Visited++
	w, err := keys.DecodeWrite(r.records.Value())
	if len(r.spare) == 0 {
		r.spare = make([]Record, min(1+r.Visited/2, 64))
	}
	rec := &r.spare[0]
	*rec, r.spare = Record{Write: w, CommitTS: ts}, r.spare[1:]
	return rec, err
}

// jumpAfter is the number of records from which on a search is cheaper than stepping over them.
const jumpAfter = 8

// knows reports whether a LastChange is valid in this snapshot: it names the newest change below its record.
func (r *Reader) knows(last keys.LastChange) bool {
	return last.Versions > 0 && last.Region != 0 && last.Region == r.regionVersion()
}

// regionVersion returns the version of the region to which the snapshot's data belongs. The snapshot's Region
// may be older: a store first applies an ingest, and then publishes the region's new version. With the old
// version, a reader would miss the ingested value. 0 means that the version cannot be read.
func (r *Reader) regionVersion() uint64 {
	if r.version > 0 {
		return r.version
	}
	shown := r.snap.Region()
	stored, err := r.snap.Get(engine.Local, keys.RegionState(shown.GetId()))
	if err != nil {
		return 0
	}
	if stored != nil { // an engine without raft keeps no state
		var state raft_serverpb.RegionLocalState
		if state.Unmarshal(stored) != nil {
			return 0
		}
		shown = state.Region
	}
	r.version = shown.GetRegionEpoch().GetVersion()
	return r.version
}

// Change returns the newest Put or Delete of a key with a timestamp of at most ts, or nil.
func (r *Reader) Change(key []byte, ts uint64) (*Record, error) {
	rec, err := r.Newest(key, ts)
	for err == nil && rec != nil && rec.Kind != keys.KindPut && rec.Kind != keys.KindDelete {
		switch last := rec.LastChange; {
		case r.knows(last) && last.CommitTS == 0:
			return nil, nil
		case r.knows(last) && last.Versions >= jumpAfter:
			// If the record at that timestamp is missing, it was a Delete, and gc has removed it.
			rec, err = r.Newest(key, last.CommitTS)
			if rec != nil && rec.CommitTS != last.CommitTS {
				return nil, err
			}
		default:
			rec, err = r.Older(key)
		}
	}
	return rec, err
}

// Get returns the value of a key as of ts, and its commit timestamp, or nil.
func (r *Reader) Get(key []byte, ts uint64) (value []byte, commitTS uint64, err error) {
	rec, err := r.Change(key, ts)
	if err != nil || rec == nil || rec.Kind == keys.KindDelete {
		return nil, 0, err
	}
	value, err = r.Value(key, rec.StartTS, rec.Write.Value)
	return value, rec.CommitTS, err
}

// Value returns a copy of the value that a transaction wrote: short, or, if that is nil, the value in the
// column family default.
func (r *Reader) Value(key []byte, startTS uint64, short []byte) ([]byte, error) {
	if short != nil {
		return bytes.Clone(short), nil
	}
	value, err := r.snap.Get(engine.Default, keys.Version(key, startTS))
	if err == nil && value == nil {
		err = errors.Errorf("the value of %v at timestamp %d is missing", userdata.Key(key), startTS)
	}
	return value, errors.Annotate(err, "reading a value")
}

// Outcome is the outcome of a transaction on a key. If there is none yet, all fields are zero, or only
// Overlapped is set.
type Outcome struct {
	// CommitTS is 0 if the transaction is not committed.
	CommitTS   uint64
	RolledBack bool
	// Protected is set if the rollback has a protected record.
	Protected bool
	// Overlapped is the record of another transaction that was committed at this one's start timestamp. A
	// rollback must be noted in that record, because its own record would overwrite it.
	Overlapped *Record
}

// Outcome returns the outcome on a key of the transaction that began at startTS. The search begins at the
// newest record, because a pessimistic transaction may commit before an older one.
func (r *Reader) Outcome(key []byte, startTS uint64) (Outcome, error) {
	rec, err := r.Newest(key, keys.MaxTimestamp)
	for ; err == nil && rec != nil && rec.CommitTS >= startTS; rec, err = r.Older(key) {
		switch {
		case rec.StartTS == startTS && rec.Kind == keys.KindRollback:
			return Outcome{RolledBack: true, Protected: rec.Protected}, nil
		case rec.StartTS == startTS:
			return Outcome{CommitTS: rec.CommitTS}, nil
		case rec.CommitTS == startTS && rec.OverlappedRollback:
			return Outcome{RolledBack: true, Protected: true}, nil
		case rec.CommitTS == startTS:
			overlapped := *rec
			overlapped.Write.Value = bytes.Clone(rec.Write.Value)
			return Outcome{Overlapped: &overlapped}, nil
		}
	}
	return Outcome{}, err
}
