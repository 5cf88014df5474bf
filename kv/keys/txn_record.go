package keys

import (
	"encoding/binary"
	"fmt"
	"math/bits"
)

// The records of transactions: a Lock in the column family lock, a Write in write. Both begin with a version
// byte, the kind, and one bit for each optional field that follows. A field that is zero is left out. Numbers
// are varints, and byte strings begin with their length. A release that adds a field gives it the next bit. A
// release that does not know a bit rejects the record. Otherwise it would lose the field when it writes the
// record again.
const recordVersion = 1

// Kind is what a transaction does to a key, or did.
type Kind byte

const (
	// KindPut writes a value.
	KindPut Kind = 'P'
	// KindDelete removes the value.
	KindDelete Kind = 'D'
	// KindLock locks a key and changes nothing.
	KindLock Kind = 'L'
	// KindPessimistic is the kind of a lock that its transaction took before it knew what to write.
	KindPessimistic Kind = 'S'
	// KindRollback is the kind of a Write whose transaction was rolled back.
	KindRollback Kind = 'R'
)

// LastChange is the position of the newest Put or Delete below a record, so that a reader need not search for
// it. CommitTS is the timestamp of this change. Versions is the number of records below the record, down to
// the change and including it. If Versions is 0, the position is unknown. If only CommitTS is 0, there is no
// such change.
type LastChange struct {
	CommitTS, Versions uint64
	// Region is the version of the region when this was found, or 0 if that is unknown. If the region has
	// another version, the other fields are invalid: an ingest can add a commit between older ones, and it
	// changes the version.
	Region uint64
}

// versionsBits is the length of LastChange.Versions in a record. Region has the other bits of the same
// number. Builds that do not know Region read a very large number of versions, which finds the same record.
const versionsBits = 32

func (c LastChange) versions() uint64 { return c.Region<<versionsBits | c.Versions }

// Lock is the lock of an unfinished transaction on a key.
type Lock struct {
	Kind Kind
	// Primary is the user's key whose record decides the transaction.
	Primary []byte
	StartTS uint64
	// TTL is the lifetime in ms, counted from StartTS.
	TTL     uint64
	TxnSize uint64
	// ForUpdateTS is not 0 in a pessimistic transaction.
	ForUpdateTS uint64
	// MinCommitTS is the least timestamp at which the transaction may commit.
	MinCommitTS uint64
	// Value is a value that is short enough to be stored in the lock, or nil.
	Value []byte
	// AsyncCommit: the transaction is committed as soon as all its keys are locked. The primary's lock lists the
	// Secondaries.
	AsyncCommit bool
	Secondaries [][]byte
	LastChange  LastChange
	// Generation orders the flushes of a pipelined transaction.
	Generation uint64
	// LockedWithConflict: the lock was taken although a newer version exists.
	LockedWithConflict bool
	// Permanent is copied to the commit record (Write.Permanent).
	Permanent bool
}

// Write is the record of how a transaction ended on a key.
type Write struct {
	Kind    Kind
	StartTS uint64
	// Value is a value that is short enough to be stored in the record, or nil.
	Value []byte
	// Protected: this rollback must never be collapsed with another one.
	Protected bool
	// Permanent: the value of this put has no TTL and no lease. Without it, that is unknown.
	Permanent bool
	// OverlappedRollback: another transaction, whose start is this record's commit timestamp, was rolled back.
	OverlappedRollback bool
	LastChange         LastChange
}

// MaxShortValue is the length of the longest value that is stored in a Lock or a Write.
const MaxShortValue = 255

// The bits of optional fields, in the order of the fields. Only a put is Permanent, and no put is Protected
// or LockedWithConflict, so these share a bit. A release that does not know Permanent then reads the record.
const (
	lockTTL = 1 << iota
	lockTxnSize
	lockForUpdateTS
	lockMinCommitTS
	lockValue
	lockAsyncCommit
	lockSecondaries
	lockLastChange
	lockGeneration
	lockWithConflict
	lockFields
)

const (
	writeValue = 1 << iota
	writeProtected
	writeOverlapped
	writeLastChange
	writeFields
)

// AppendTo appends the encoded lock to dst.
func (l *Lock) AppendTo(dst []byte) []byte {
	w := recordWriter{b: append(dst, recordVersion, byte(l.Kind)), bits: presence(
		l.TTL != 0, l.TxnSize != 0, l.ForUpdateTS != 0, l.MinCommitTS != 0, l.Value != nil, l.AsyncCommit,
		len(l.Secondaries) > 0, l.LastChange != LastChange{}, l.Generation != 0, l.LockedWithConflict || l.Permanent)}
	w.number(w.bits)
	w.bytes(l.Primary)
	w.number(l.StartTS)
	w.optional(lockTTL, l.TTL)
	w.optional(lockTxnSize, l.TxnSize)
	w.optional(lockForUpdateTS, l.ForUpdateTS)
	w.optional(lockMinCommitTS, l.MinCommitTS)
	if l.Value != nil {
		w.bytes(l.Value)
	}
	if len(l.Secondaries) > 0 {
		w.number(uint64(len(l.Secondaries)))
		for _, key := range l.Secondaries {
			w.bytes(key)
		}
	}
	w.optional(lockLastChange, l.LastChange.CommitTS, l.LastChange.versions())
	w.optional(lockGeneration, l.Generation)
	return w.b
}

// DecodeLock decodes a lock. Its byte strings alias b. The error is a *DecodeError.
func DecodeLock(b []byte) (l Lock, err error) {
	r := recordReader{all: b, want: "lock"}
	l.Kind = r.begin(lockFields, "PDLS")
	l.Primary = r.bytes()
	l.StartTS = r.number()
	r.optional(lockTTL, &l.TTL)
	r.optional(lockTxnSize, &l.TxnSize)
	r.optional(lockForUpdateTS, &l.ForUpdateTS)
	r.optional(lockMinCommitTS, &l.MinCommitTS)
	if r.has(lockValue) {
		l.Value = r.bytes()
	}
	l.AsyncCommit = r.has(lockAsyncCommit)
	if r.has(lockSecondaries) {
		for n := r.number(); n > 0 && r.reason == ""; n-- {
			l.Secondaries = append(l.Secondaries, r.bytes())
		}
	}
	l.LastChange = r.lastChange(lockLastChange)
	r.optional(lockGeneration, &l.Generation)
	l.LockedWithConflict = r.has(lockWithConflict) && l.Kind != KindPut
	l.Permanent = r.has(lockWithConflict) && l.Kind == KindPut
	return l, r.end()
}

// AppendTo appends the encoded record to dst.
func (w *Write) AppendTo(dst []byte) []byte {
	out := recordWriter{b: append(dst, recordVersion, byte(w.Kind)), bits: presence(
		w.Value != nil, w.Protected || w.Permanent, w.OverlappedRollback, w.LastChange != LastChange{})}
	out.number(out.bits)
	out.number(w.StartTS)
	if w.Value != nil {
		out.bytes(w.Value)
	}
	out.optional(writeLastChange, w.LastChange.CommitTS, w.LastChange.versions())
	return out.b
}

// DecodeWrite decodes a record. Its value aliases b. The error is a *DecodeError.
func DecodeWrite(b []byte) (w Write, err error) {
	r := recordReader{all: b, want: "commit record"}
	w.Kind = r.begin(writeFields, "PDLR")
	w.StartTS = r.number()
	if r.has(writeValue) {
		w.Value = r.bytes()
	}
	w.Protected = r.has(writeProtected) && w.Kind != KindPut
	w.Permanent = r.has(writeProtected) && w.Kind == KindPut
	w.OverlappedRollback = r.has(writeOverlapped)
	w.LastChange = r.lastChange(writeLastChange)
	return w, r.end()
}

func presence(fields ...bool) (set uint64) {
	for i, present := range fields {
		if present {
			set |= 1 << i
		}
	}
	return set
}

type recordWriter struct {
	b    []byte
	bits uint64
}

func (w *recordWriter) number(n uint64) { w.b = binary.AppendUvarint(w.b, n) }

func (w *recordWriter) bytes(b []byte) {
	w.number(uint64(len(b)))
	w.b = append(w.b, b...)
}

func (w *recordWriter) optional(field uint64, numbers ...uint64) {
	if w.bits&field != 0 {
		for _, n := range numbers {
			w.number(n)
		}
	}
}

// recordReader reads a record's fields. After the first error, all fields are zero, and end returns it.
type recordReader struct {
	all, unread []byte
	bits        uint64
	want        string
	reason      string
}

func (r *recordReader) begin(fields uint64, kinds string) Kind {
	if len(r.all) < 2 || r.all[0] != recordVersion {
		r.fail(fmt.Sprintf("must begin with version %d", recordVersion))
		return 0
	}
	kind := Kind(r.all[1])
	r.unread = r.all[2:]
	r.bits = r.number()
	known := false
	for i := range kinds {
		known = known || Kind(kinds[i]) == kind
	}
	if !known || r.bits >= fields {
		r.fail(fmt.Sprintf("has the kind %q and %d fields: a later release may have written it", byte(kind),
			bits.Len64(r.bits)))
	}
	return kind
}

func (r *recordReader) has(field uint64) bool { return r.reason == "" && r.bits&field != 0 }

func (r *recordReader) number() uint64 {
	n, size := binary.Uvarint(r.unread)
	if size <= 0 {
		r.fail("ends within a number")
		return 0
	}
	r.unread = r.unread[size:]
	return n
}

func (r *recordReader) bytes() []byte {
	n := r.number()
	if n > uint64(len(r.unread)) {
		r.fail("ends within a byte string")
		return nil
	}
	b := r.unread[:n:n]
	r.unread = r.unread[n:]
	return b
}

func (r *recordReader) optional(field uint64, numbers ...*uint64) {
	if r.has(field) {
		for _, n := range numbers {
			*n = r.number()
		}
	}
}

func (r *recordReader) lastChange(field uint64) (c LastChange) {
	r.optional(field, &c.CommitTS, &c.Versions)
	c.Region, c.Versions = c.Versions>>versionsBits, c.Versions&(1<<versionsBits-1)
	return c
}

func (r *recordReader) fail(reason string) {
	if r.reason == "" {
		r.reason, r.unread = reason, nil
	}
}

func (r *recordReader) end() error {
	if r.reason == "" && len(r.unread) > 0 {
		r.reason = fmt.Sprintf("has %d more bytes", len(r.unread))
	}
	if r.reason == "" {
		return nil
	}
	return &DecodeError{Want: r.want, Got: r.all, Reason: r.reason}
}
