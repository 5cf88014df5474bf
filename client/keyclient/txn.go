package keyclient

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/google/btree"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// The limits of a transaction that writes.
const (
	// MaxWriteBytes limits the keys and values that it writes, and MaxWrites their number.
	MaxWriteBytes, MaxWrites = 8 << 20, 100_000
	// MaxReads limits the keys and ranges that it reads, and MaxReadBytes the size of these keys. A range counts
	// once, however many rows it has.
	MaxReads, MaxReadBytes = 100_000, 8 << 20
)

// Txn is one attempt of a serializable transaction. It reads a snapshot, records what it has read, and
// buffers its writes until Commit. Its reads see its own writes. It is not safe for concurrent use.
//
// After any error, all later calls return that error: a transaction whose caller has ignored a failed read or
// write must not commit the rest.
type Txn struct {
	c *Client
	// snapshot has no timestamp before the first read. began is the time of that read.
	snapshot Snapshot
	began    time.Duration
	// readOnly is set if the transaction need not record its reads.
	readOnly bool
	// limited is set if the transaction enforces the limits above.
	limited bool
	terms   Terms
	err     error

	// writes is nil before the first write. A scan clones it, which copies nothing.
	writes     *btree.BTreeG[*buffered]
	writeBytes int
	// keys has each key that was read from the snapshot, also the absent ones.
	keys            map[string]struct{}
	ranges          []keyrange.Range
	readBytes, rows int
}

// buffered is a write that waits for the commit.
type buffered Write

func newWrites() *btree.BTreeG[*buffered] {
	const degree = 16
	byKey := func(a, b *buffered) bool { return bytes.Compare(a.Key, b.Key) < 0 }
	return btree.NewWithFreeListG(degree, byKey, btree.NewFreeListG[*buffered](0))
}

// Begin begins a transaction. It sends no request.
func (c *Client) Begin() *Txn { return &Txn{c: c, limited: true} }

// Terms are the fields of a Commit that a caller may choose. A Start of 0 means a new timestamp, and a ReadAt
// of 0 means Start.
type Terms struct {
	Start, ReadAt uint64
	Age           time.Duration
	Repeatable    bool
	Sums          map[string][]byte
}

// BeginWith begins a transaction whose caller has done its reads, and names them with Depend and DependOn.
// That caller also limits the size, because the rows that it adds to a user's request must not count.
func (c *Client) BeginWith(terms Terms) *Txn {
	return &Txn{c: c, terms: terms, snapshot: Snapshot{TS: terms.Start}, began: c.env.Now() - terms.Age}
}

// View begins a transaction that only reads. A snapshot without a timestamp means the present.
func (c *Client) View(s Snapshot) *Txn { return &Txn{c: c, snapshot: s, readOnly: true} }

// Started reports whether the transaction has its timestamp.
func (t *Txn) Started() bool { return t.snapshot.TS != 0 }

// Timestamp returns the timestamp at which the transaction reads, and gets it if necessary.
func (t *Txn) Timestamp(ctx context.Context) (uint64, error) {
	if t.err == nil && !t.Started() {
		t.began = t.c.env.Now()
		t.snapshot.TS, t.err = t.c.Timestamp(ctx)
	}
	return t.snapshot.TS, t.err
}

// Fail ends the transaction with an error, unless that is nil. It returns the transaction's first error.
func (t *Txn) Fail(err error) error {
	if t.err == nil {
		t.err = err
	}
	return t.err
}

// written returns the buffered write of a key, or nil.
func (t *Txn) written(key []byte) *buffered {
	if t.writes == nil {
		return nil
	}
	w, _ := t.writes.Get(&buffered{Key: key})
	return w
}

// Writes reports whether the transaction writes a key.
func (t *Txn) Writes(key []byte) bool { return t.written(key) != nil }

// over returns the value of a key after a write. w may be nil.
func (w *buffered) over(value []byte) ([]byte, error) {
	switch {
	case w == nil:
		return value, nil
	case w.Op.Computes():
		return w.Op.Compute(w.Key, value, w.By)
	case w.Op == atomicpb.Delete:
		return nil, nil
	}
	return present(bytes.Clone(w.Value)), nil
}

// hides reports whether the value after a write does not depend on the snapshot. w may be nil.
func (w *buffered) hides() bool { return w != nil && !w.Op.Computes() }

// Fill sets the values of rows. An absent key gets nil. A value of the transaction's own has no version.
func (t *Txn) Fill(ctx context.Context, rows []Row) error {
	for _, row := range rows {
		if !t.written(row.Key).hides() {
			t.Depend(row.Key)
		}
	}
	return t.Peek(ctx, rows)
}

// Peek is Fill, but the commit does not depend on the rows.
func (t *Txn) Peek(ctx context.Context, rows []Row) error {
	var stored []Row
	for _, row := range rows {
		if !t.written(row.Key).hides() {
			stored = append(stored, row)
		}
	}
	if err := t.read(ctx, stored); err != nil {
		return t.Fail(err)
	}
	for i := range rows {
		w := t.written(rows[i].Key)
		if !w.hides() {
			rows[i], stored = stored[0], stored[1:]
		}
		if w != nil {
			value, err := w.over(rows[i].Value)
			rows[i].Value, rows[i].Version = value, 0
			_ = t.Fail(err)
		}
	}
	return t.err
}

// read reads rows from the snapshot, in steps that limit the size of an answer.
func (t *Txn) read(ctx context.Context, rows []Row) error {
	for steps := (Steps{First: firstKeys}); len(rows) > 0; {
		if _, err := t.Timestamp(ctx); err != nil {
			return err
		}
		part := rows[:steps.Next(len(rows), stepBytes)]
		err := t.c.Fill(ctx, t.snapshot, part)
		if errcode.Of(err) == errcode.TooLarge && steps.Shrink() {
			continue
		}
		if err != nil {
			return err
		}
		steps.sawAll(part)
		rows = rows[len(part):]
	}
	return t.err
}

// The first steps let most reads of a program end with one round trip. That of a scan is shorter, because its
// loop may stop early, whereas the caller of Fill keeps all rows.
const firstKeys, firstScanned = 64, 16

// Depend makes the commit fail if a key changes after the transaction's snapshot.
func (t *Txn) Depend(key []byte) {
	if _, known := t.keys[string(key)]; known || t.readOnly {
		return
	}
	if t.keys == nil {
		t.keys = make(map[string]struct{})
	}
	t.keys[string(key)] = struct{}{}
	t.countRead(len(key))
}

// DependOn is Depend for all keys of a range. The caller must not change its bounds.
func (t *Txn) DependOn(r keyrange.Range) {
	t.ranges = append(t.ranges, r)
	t.countRead(len(r.Start) + len(r.End))
}

func (t *Txn) countRead(size int) {
	t.readBytes += size
	if t.limited && (len(t.keys)+len(t.ranges) > MaxReads || t.readBytes > MaxReadBytes) {
		_ = t.Fail(errcode.Errorf(errcode.TooLarge, "a transaction that writes may read at most %d keys and ranges, with "+
			"%d MiB of keys; nothing was written: scan a range, which counts once, or divide it", MaxReads, MaxReadBytes>>20))
	}
}

// Write buffers a write. The transaction keeps its key and value, so the caller must not change them.
func (t *Txn) Write(w Write) error {
	if t.err != nil {
		return t.err
	}
	old := t.written(w.Key)
	if old != nil {
		t.writeBytes -= len(old.Key) + len(old.Value)
	}
	if w.Op.Computes() && old != nil {
		w, t.err = old.then(w)
	}
	if t.writes == nil {
		t.writes = newWrites()
	}
	t.writes.ReplaceOrInsert((*buffered)(&w))
	t.writeBytes += len(w.Key) + len(w.Value)
	if t.limited && (t.writeBytes > MaxWriteBytes || t.writes.Len() > MaxWrites) {
		return t.Fail(errcode.Errorf(errcode.TooLarge, "a transaction may write at most %d keys, with %d MiB of keys and "+
			"values; nothing was written: divide it", MaxWrites, MaxWriteBytes>>20))
	}
	return t.err
}

// Replace buffers a write that conflicts with each change of its key since the reads. A nil value deletes the
// key. Commit reports the errors.
func (t *Txn) Replace(key, value []byte) {
	w := Write{Key: bytes.Clone(key), Value: value}
	if value == nil {
		w.Op = atomicpb.Delete
	}
	t.Depend(key)
	_ = t.Write(w)
}

// Compute is Write for an Add, a Max or a Min. In general no single write has the effect of two different
// ones, so the second one reads the key. Both then become the Max or the Min that leads from the stored value
// to their result. A put of that result would make the key permanent.
func (t *Txn) Compute(ctx context.Context, w Write) error {
	old := t.written(w.Key)
	if old == nil || !old.Op.Computes() || old.Op == w.Op {
		return t.Write(w)
	}
	t.Depend(w.Key)
	stored := []Row{{Key: w.Key}}
	if err := t.read(ctx, stored); err != nil {
		return t.Fail(err)
	}
	value, err := old.over(stored[0].Value)
	if err == nil {
		value, err = w.Op.Compute(w.Key, value, w.By)
	}
	if err != nil {
		return t.Fail(err)
	}
	from, _ := strconv.ParseInt(string(stored[0].Value), 10, 64) // for an absent key, Max and Min are alike
	w.By, _ = strconv.ParseInt(string(value), 10, 64)
	if w.Op = atomicpb.Max; w.By < from {
		w.Op = atomicpb.Min
	}
	t.writes.ReplaceOrInsert((*buffered)(&w))
	return nil
}

// then combines w with a later Add, Max or Min of its key, and returns one write with the effect of both.
func (w *buffered) then(next Write) (Write, error) {
	switch by := next.By; {
	case w.hides():
		old, _ := w.over(nil) // only a computation fails
		value, err := next.Op.Compute(w.Key, old, by)
		return Write{Key: w.Key, Value: value}, err
	case w.Op != next.Op:
		panic("different computations of one key need Txn.Compute")
	case w.Op == atomicpb.Max:
		next.By = max(w.By, by)
	case w.Op == atomicpb.Min:
		next.By = min(w.By, by)
	case (w.By+by > w.By) != (by > 0):
		return next, errcode.Errorf(errcode.Overflow, "the additions to %.100q together exceed 64 bits", userdata.Key(w.Key))
	default:
		next.By += w.By
	}
	return next, nil
}

// Commit is Client.Commit for the transaction. repeated is Commit.Repeated. A transaction without writes
// needs no request, and has the timestamp of its reads, or 0.
func (t *Txn) Commit(ctx context.Context, repeated bool) (commitTS uint64, err error) {
	if t.err != nil || t.writes == nil {
		return t.snapshot.TS, t.err
	}
	start, err := t.Timestamp(ctx)
	if err != nil {
		return 0, err
	}
	txn := Commit{Start: start, Ranges: t.ranges, Rows: t.rows, Age: t.c.env.Now() - t.began, Repeated: repeated}
	txn.Repeatable, txn.Sums = t.terms.Repeatable, t.terms.Sums
	if len(t.keys)+len(t.ranges) > 0 {
		txn.ReadAt = cmp.Or(t.terms.ReadAt, start)
	}
	txn.Writes = make([]Write, 0, t.writes.Len())
	t.writes.Ascend(func(own *buffered) bool {
		w := Write(*own)
		_, w.Read = t.keys[string(w.Key)]
		delete(t.keys, string(w.Key))
		txn.Writes = append(txn.Writes, w)
		return true
	})
	for _, key := range slices.Sorted(maps.Keys(t.keys)) {
		txn.Keys = append(txn.Keys, []byte(key))
	}
	return t.c.Commit(ctx, txn)
}
