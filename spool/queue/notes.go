package queue

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/files/records"
)

// largestNotes is the size at which a new file with notes begins.
const largestNotes = 4 << 20

func notesName(n uint64) string { return fmt.Sprintf("%020d", n) + notesSuffix }

// noteFrames returns the format of a file with notes, which has a frame with JSON for each.
func (q *Queue) noteFrames() records.Format {
	return records.Frames(func(payload []byte, _, _ int64) bool {
		return bytes.HasPrefix(payload, []byte(`{"`)) || q.maySeal(payload)
	})
}

// readNotes applies the notes of all files, the oldest first, and returns the files' names. There are several
// if a crash came before the removal of the old one. The new one may then lack its state.
func (q *Queue) readNotes(names []string) (old []string, err error) {
	for _, n := range numbered(names, notesSuffix) {
		old, q.notesCount = append(old, notesName(n)), n
		if err := q.replay(notesName(n)); err != nil {
			return nil, errors.Annotate(err, notesName(n))
		}
	}
	return old, nil
}

// replay applies the intact notes of a file. The rows of a damaged note are unfinished again: they never
// replace a newer value, so handing them over once more does no harm.
func (q *Queue) replay(name string) error {
	size, err := q.fs.Size(name)
	if err != nil {
		return errors.WithStack(err)
	}
	f, err := q.fs.Open(name)
	if err != nil {
		return errors.WithStack(err)
	}
	defer func() { _ = f.Close() }() // only reads
	for at := int64(0); ; {
		found, err := q.noteFrames().Next(f, at, size)
		if err != nil {
			return errors.WithStack(err)
		}
		q.report(name, at, found)
		if found.Record == nil {
			return nil
		}
		text, err := q.keys.Open(records.Payload(found.Record), notesPurpose)
		if err != nil {
			return err
		}
		n, err := decodeNote(text)
		if err != nil {
			return err
		}
		q.state.apply(n, ^uint64(0))
		at = found.End()
	}
}

// beginNotes begins a file with the current state. The caller holds noting, or is Open.
func (q *Queue) beginNotes() error {
	q.mu.Lock()
	whole, err := json.Marshal(note{State: &q.state})
	q.mu.Unlock()
	if err != nil {
		return errors.WithStack(err)
	}
	old := q.notesCount
	f, err := q.fs.Create(notesName(old + 1))
	if err != nil {
		return errors.WithStack(err)
	}
	q.notesCount++
	buf := bytes.Repeat(q.appendFrame(nil, func(b []byte) []byte { return append(b, whole...) }, notesPurpose), 2)
	if _, err = f.Write(buf); err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = q.fs.Sync()
	}
	if err != nil {
		_ = f.Close()
		_ = q.fs.Remove(notesName(old + 1)) // without a whole state it does not count
		return errors.WithStack(err)
	}
	if q.notes != nil {
		_ = q.notes.Close() // it is synced
	}
	_ = q.fs.Remove(notesName(old)) // the new file takes precedence
	q.notes, q.notesSize = f, int64(len(buf))
	return nil
}

// write makes a note durable, and then changes the state. The caller holds noting.
func (q *Queue) write(n note) error {
	q.mu.Lock()
	err := q.failed
	n.Accepted = q.last
	q.mu.Unlock()
	if err != nil {
		return err
	}
	if err := q.withReserve(func() error { return q.appendNote(n) }); err != nil {
		return errors.Annotate(err, "the queue cannot note what becomes of its rows")
	}
	q.mu.Lock()
	q.state.apply(n, q.settled())
	q.removeFinished()
	empty := len(q.segments) == 0
	q.mu.Unlock()
	if empty && q.reserveUsed {
		q.keepReserve()
	}
	return nil
}

func (q *Queue) appendNote(n note) error {
	if q.notes == nil || q.notesSize > largestNotes {
		if err := q.beginNotes(); err != nil {
			return err
		}
	}
	content, err := json.Marshal(n)
	if err != nil {
		return errors.WithStack(err)
	}
	buf := q.appendFrame(nil, func(b []byte) []byte { return append(b, content...) }, notesPurpose)
	if _, err := q.notes.Write(buf); err != nil {
		_ = q.notes.Close() // nothing may follow the damaged end; the next note begins a new file
		q.notes = nil
		return errors.WithStack(err)
	}
	q.notesSize += int64(len(buf))
	return q.synced(q.notes.Sync())
}

// synced makes the queue refuse everything after a failed sync.
func (q *Queue) synced(err error) error {
	if err == nil {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.failed = errors.Annotate(err, "the disk did not sync the queue")
	return q.failed
}

// withReserve repeats an action once on a full disk, after it has freed the reserve. The caller holds noting.
func (q *Queue) withReserve(action func() error) error {
	err := action()
	if !files.IsFull(err) || q.fs.Remove(reserveFile) != nil {
		return err
	}
	q.reserveUsed = true
	return action()
}

func (q *Queue) reserve() int64 { return min(largestReserve, q.limit) }

// keepReserve creates the reserve, unless the disk is too full. The caller holds noting, or is Open.
func (q *Queue) keepReserve() {
	if size, err := q.fs.Size(reserveFile); err == nil && size == q.reserve() {
		return
	}
	f, err := q.fs.Create(reserveFile)
	if err != nil {
		return
	}
	if _, err = f.Write(make([]byte, q.reserve())); err == nil {
		err = f.Sync()
	}
	_ = f.Close()
	if err != nil {
		_ = q.fs.Remove(reserveFile) // the next time that the queue is empty or opened, there may be space
	}
	q.reserveUsed = err != nil
}

// Try notes that a transaction is about to commit rows.
func (q *Queue) Try(a Attempt, ids []uint64) error {
	q.noting.Lock()
	defer q.noting.Unlock()
	return q.write(note{Tried: &a, Rows: intervalsOf(ids)})
}

// HandedOver notes that rows are committed. direct means that the client's own write, which preceded the
// queue, committed them.
func (q *Queue) HandedOver(commit uint64, direct bool, ids []uint64) error {
	q.noting.Lock()
	defer q.noting.Unlock()
	return q.write(note{Commit: commit, Direct: direct, Rows: intervalsOf(ids)})
}

// Purge gives up all rows that the queue has now. Read returns them with Purged set.
func (q *Queue) Purge() error {
	q.noting.Lock()
	defer q.noting.Unlock()
	q.mu.Lock()
	last := q.last
	q.mu.Unlock()
	return q.write(note{Purged: last})
}

// SetKeyspace records the keyspace of all further rows. It fails while rows wait for another keyspace,
// because they would be written into the wrong one.
func (q *Queue) SetKeyspace(name string) error {
	q.noting.Lock()
	defer q.noting.Unlock()
	switch old := q.state.Keyspace; { // it changes only under noting
	case old == name:
		return nil
	case q.Counts().Waiting > 0:
		return errors.Errorf("rows wait for %s, and not for %s: hand them over or purge them with the earlier setting, "+
			"or use another directory", describeKeyspace(old), describeKeyspace(name))
	}
	return q.write(note{Keyspace: &name})
}

func describeKeyspace(name string) string {
	if name == "" {
		return "the keys outside of keyspaces"
	}
	return fmt.Sprintf("keyspace %q", name)
}

// Purged reports whether a row was given up.
func (q *Queue) Purged(id uint64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return id <= q.state.Purged
}

// Own reports whether a commit timestamp is that of a row of this queue.
func (q *Queue) Own(commit uint64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, own := slices.BinarySearch(q.state.Own, commit)
	return own
}
