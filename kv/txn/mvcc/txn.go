package mvcc

import (
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/gap"
)

// Txn collects the writes of one command for the transaction that began at StartTS. Its reads do not see its
// writes, so a command must handle each key only once.
type Txn struct {
	*Reader
	StartTS uint64
	// Unchanged is set if no key has a record at or above StartTS.
	Unchanged bool
	Writes    []storage.Modify
	// few backs the Writes of a small command, which saves allocations.
	few [4]storage.Modify
}

// NewTxn returns a Txn without writes.
func NewTxn(r *Reader, startTS uint64) *Txn { return &Txn{Reader: r, StartTS: startTS} }

func (t *Txn) write(m storage.Modify) {
	if t.Writes == nil {
		t.Writes = t.few[:0]
	}
	t.Writes = append(t.Writes, m)
}

// recordOverhead is enough room for the numbers of a lock or a record.
const recordOverhead = 48

func (t *Txn) put(cf engine.CF, key, value []byte) {
	t.write(storage.Modify{Op: storage.Put, CF: cf, Key: key, Value: value})
}

func (t *Txn) delete(cf engine.CF, key []byte) {
	t.write(storage.Modify{Op: storage.Delete, CF: cf, Key: key})
}

// PutLock locks a key, or changes its lock. value is the value that the transaction is going to commit. A
// long value is stored in the column family default.
func (t *Txn) PutLock(key []byte, l *keys.Lock, value []byte) {
	t.putValue(key, l, value)
	t.RewriteLock(key, l)
}

func (t *Txn) putValue(key []byte, l *keys.Lock, value []byte) {
	switch {
	case l.Kind != keys.KindPut:
	case value == nil:
		l.Value = []byte{}
	case len(value) <= keys.MaxShortValue:
		l.Value = value
	default:
		t.put(engine.Default, keys.Version(key, t.StartTS), value)
	}
}

// RewriteLock writes a lock whose value is already stored.
func (t *Txn) RewriteLock(key []byte, l *keys.Lock) {
	t.put(engine.Lock, key, l.AppendTo(make([]byte, 0, recordOverhead+len(l.Primary)+len(l.Value))))
}

// Unlock deletes a lock and leaves no record.
func (t *Txn) Unlock(key []byte) { t.delete(engine.Lock, key) }

// Commit turns a lock into a commit record.
func (t *Txn) Commit(key []byte, l *keys.Lock, commitTS uint64) error {
	err := t.record(key, l, commitTS)
	t.Unlock(key)
	return err
}

// CommitAtOnce writes a value with its commit record. l is the lock that a commit in two phases would write
// first.
func (t *Txn) CommitAtOnce(key []byte, l *keys.Lock, value []byte, commitTS uint64) error {
	t.putValue(key, l, value)
	return t.record(key, l, commitTS)
}

// record writes a commit record. The key may have a rollback of another transaction at the same timestamp.
// T4: if that is protected, the new record contains it as a flag.
func (t *Txn) record(key []byte, l *keys.Lock, commitTS uint64) error {
	w := keys.Write{Kind: l.Kind, StartTS: l.StartTS, Value: l.Value, Permanent: l.Permanent}
	if l.Kind == keys.KindLock {
		w.LastChange = l.LastChange
	}
	if !t.Unchanged {
		there, err := t.Newest(key, commitTS)
		if err != nil {
			return err
		}
		w.OverlappedRollback = there != nil && there.CommitTS == commitTS && there.Kind == keys.KindRollback &&
			there.Protected
	}
	t.put(engine.Write, keys.Version(key, commitTS), w.AppendTo(make([]byte, 0, recordOverhead/2+len(w.Value))))
	return nil
}

// Rollback records on a key that the transaction is rolled back. It deletes its lock, if l is not nil, and
// the lock's value. at is the present Outcome, which must be neither a commit nor a rollback. A later
// rollback removes this record, unless it is protected: then it rejects late requests of the transaction
// forever.
func (t *Txn) Rollback(key []byte, l *keys.Lock, at Outcome, protected bool) error {
	if l != nil {
		t.Unlock(key)
		if l.Kind == keys.KindPut && l.Value == nil {
			t.delete(engine.Default, keys.Version(key, t.StartTS))
		}
	}
	if o := at.Overlapped; o != nil {
		if protected {
			o.OverlappedRollback = true
			t.put(engine.Write, keys.Version(key, o.CommitTS), o.Write.AppendTo(nil))
		}
		return nil
	}
	before, err := t.Newest(key, t.StartTS)
	if err != nil {
		return err
	}
	if before != nil && before.Kind == keys.KindRollback && !before.Protected {
		t.delete(engine.Write, keys.Version(key, before.CommitTS))
	}
	w := keys.Write{Kind: keys.KindRollback, StartTS: t.StartTS, Protected: protected}
	t.put(engine.Write, keys.Version(key, t.StartTS), w.AppendTo(nil))
	return nil
}

// LastChange returns the newest Put or Delete of a key, for a record that will be the key's newest one.
func (r *Reader) LastChange(key []byte) (keys.LastChange, error) {
	rec, err := r.Newest(key, keys.MaxTimestamp)
	last := keys.LastChange{Versions: 1, Region: r.regionVersion()}
	for ; err == nil && rec != nil; rec, err = r.Older(key) {
		switch {
		case rec.Kind == keys.KindPut || rec.Kind == keys.KindDelete:
			last.CommitTS = rec.CommitTS
			return last, nil
		case r.knows(rec.LastChange):
			last.CommitTS = rec.LastChange.CommitTS
			last.Versions += rec.LastChange.Versions
			return last, nil
		}
		last.Versions++
	}
	return last, err
}

// GC deletes the versions of a key that no reader at or above safePoint needs, at most limit records.
// more is set if some remain.
//
// Such a reader sees the newest Put or Delete up to the safe point, and nothing below it. If that is a
// Delete, it is deleted too, but only after the older versions that it hides. Records of locks and rollbacks
// matter only to transactions that began below the safe point. A transaction may have begun exactly at the
// safe point, so a record there is kept.
func (t *Txn) GC(key []byte, safePoint uint64, limit int) (more bool, err error) {
	rest, err := t.ContinueGC(key, safePoint, keys.MaxTimestamp, limit)
	return rest > 0, err
}

// ContinueGC is GC for a key with many versions. rest is the timestamp of the newest remaining record, or 0
// if none remains. Once the writes are applied, the next call passes it as from, and skips what was deleted.
// To step over the engine's markers of those deletions would take time quadratic in the number of versions.
func (t *Txn) ContinueGC(key []byte, safePoint, from uint64, limit int) (rest uint64, err error) {
	var seen *Record
	rec, err := t.Newest(key, safePoint)
	for err == nil && rec != nil {
		switch {
		case seen == nil && (rec.Kind == keys.KindPut || rec.Kind == keys.KindDelete):
			seen = rec
		case rec.CommitTS == safePoint:
		case limit == 0:
			return max(rec.CommitTS, 1), nil
		default:
			t.forget(key, rec)
			limit--
		}
		if rec == seen && from < rec.CommitTS {
			rec, err = t.Newest(key, from)
		} else {
			rec, err = t.Older(key)
		}
	}
	if err == nil && seen != nil && seen.Kind == keys.KindDelete && seen.CommitTS < safePoint {
		t.write(storage.Modify{
			Op: storage.Delete, CF: engine.Write, Key: keys.Version(key, seen.CommitTS), Value: []byte(gap.OfDeletion),
		})
	}
	return 0, err
}

// forget deletes a record with its value.
func (t *Txn) forget(key []byte, rec *Record) {
	t.delete(engine.Write, keys.Version(key, rec.CommitTS))
	if rec.Kind == keys.KindPut && rec.Write.Value == nil {
		t.delete(engine.Default, keys.Version(key, rec.StartTS))
	}
}
