// Package queue (internal) keeps accepted rows on disk until each of them is either handed over or in the
// file of losers.
//
// Rows are in segments, files that are only appended to. A row is accepted when its segment is synced; rows
// that arrive during a sync share the next one. What becomes of the rows is in a second kind of file, as
// notes: the start of a transaction before it commits rows, the commit, or why they are losers. After a
// crash, the last note about a row says what is known about it. Each start of the process begins new files,
// so nothing is ever written behind the torn end of an old one.
//
// Both kinds of files follow the rule of package internal/files/records. The queue continues behind damage,
// and counts the rows that it cannot read as lost. Each note, and Close, records the last accepted row, so
// that rows that are missing at the end are counted, too.
//
// The file of losers, losers.ndjson, is for people. A loser is synced there before the note about it, and has
// its number in its line, so that a crash between the two adds no second line.
package queue

import (
	"cmp"
	stderrors "errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/docker/go-units"
	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/vfs"
)

// ErrFull refuses rows because the queue has reached its maximum size.
var ErrFull = errors.NewNoStackError("the queue is full")

// The names of files. Segments are named after their first row, and files with notes are counted.
const (
	rowsSuffix  = ".rows"
	notesSuffix = ".notes"
	LosersFile  = "losers.ndjson"
	reserveFile = "reserve"
)

const (
	// largestSegment is the size at which a segment ends. Segments are removed as a whole.
	largestSegment = 64 << 20
	// largestReserve is the size of a file that is removed on a full disk. Its space is for notes and losers,
	// because rows must be able to leave a queue that has filled the disk.
	largestReserve = 8 << 20
)

// segment is a file with rows. The number of its first row is its name.
type segment struct {
	first uint64
	size  int64
}

func (s segment) name() string { return fmt.Sprintf("%020d", s.first) + rowsSuffix }

// Queue is an open queue.
type Queue struct {
	fs     vfs.Dir
	limit  int64
	keys   *encryption.Keys
	logger *zap.Logger

	mu       sync.Mutex // guards the fields below
	segments []segment  // the oldest first
	last     uint64     // the last accepted row
	waiting  []*write
	flushing bool
	state    state
	failed   error // of a sync; nothing is accepted afterwards

	rows *vfs.Writer // the last segment; nil if the next write begins one. Only flush uses it while flushing is true.

	noting     sync.Mutex  // held while a note or losers are written; taken before mu
	notes      *vfs.Writer // nil if the next note begins a file
	notesCount uint64
	notesSize  int64
	// reserveUsed is true while the reserve is missing.
	reserveUsed bool

	reading cursor // only Read uses it
	// untold counts the unreadable rows that NewlyUnreadable has not returned yet.
	untold atomic.Uint64
}

// write is a write that waits for its sync.
type write struct {
	record
	now  uint64
	done chan error
}

// Open opens the queue in a directory, or creates it. limit is the maximum size of all segments in bytes.
func Open(files vfs.Dir, limit int64) (*Queue, error) {
	return OpenWith(files, limit, nil, zap.NewNop())
}

// OpenWith is Open for a queue that encrypts with keys, unless they are nil, and logs the damage and the torn
// tails that it finds.
func OpenWith(files vfs.Dir, limit int64, keys *encryption.Keys, logger *zap.Logger) (*Queue, error) {
	q := &Queue{fs: files, limit: limit, keys: keys, logger: logger}
	names, err := files.List()
	if err != nil {
		return nil, errors.Annotate(err, "the queue's directory cannot be read")
	}
	old, err := q.readNotes(names)
	if err != nil {
		return nil, errors.Annotate(err, "the queue's notes cannot be read")
	}
	if err := q.findSegments(names); err != nil {
		return nil, errors.Annotate(err, "the queue's rows cannot be read")
	}
	if err := q.readLosers(); err != nil {
		return nil, errors.Annotate(err, "the file of losers cannot be read")
	}
	q.finishMissing()
	if err := q.beginNotes(); err != nil {
		return nil, errors.Annotate(err, "the queue cannot be opened")
	}
	for _, name := range old {
		_ = files.Remove(name) // the new file takes precedence
	}
	q.keepReserve()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.removeFinished()
	return q, nil
}

// numbered returns the numbers in the names of files with a suffix, in ascending order.
func numbered(names []string, suffix string) (found []uint64) {
	for _, name := range names {
		if text, ok := strings.CutSuffix(name, suffix); ok {
			if n, err := strconv.ParseUint(text, 10, 64); err == nil {
				found = append(found, n)
			}
		}
	}
	slices.Sort(found)
	return found
}

// Append accepts rows. now is the time of acceptance, which grows if an earlier row was committed after it.
// The rows are durable when Append returns nil. After an error of the disk they may be in the queue or not;
// after ErrFull they are not.
func (q *Queue) Append(now uint64, tried Attempt, rows []Pair) error {
	size := int64(64)
	for _, r := range rows {
		size += int64(len(r.Key)+len(r.Value)) + 8
	}
	w := &write{record: record{tried: tried, rows: rows}, now: now, done: make(chan error, 1)}
	q.mu.Lock()
	if err := q.refuses(size); err != nil {
		q.mu.Unlock()
		return err
	}
	q.waiting = append(q.waiting, w)
	if !q.flushing {
		q.flushing = true
		go q.flush()
	}
	q.mu.Unlock()
	return <-w.done
}

func (q *Queue) refuses(size int64) error {
	if q.failed != nil {
		return q.failed
	}
	if held := q.size(); held+size > q.limit {
		return errors.Annotatef(ErrFull, "it has %s of %s", units.BytesSize(float64(held)), units.BytesSize(float64(q.limit)))
	}
	return nil
}

func (q *Queue) size() (total int64) {
	for _, s := range q.segments {
		total += s.size
	}
	return total
}

// flush writes and syncs all writes that wait, until none is left.
func (q *Queue) flush() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.waiting) > 0 {
		group := q.waiting
		q.waiting = nil
		last, accepted := q.last, q.state.Newest+1
		var buf []byte
		for _, w := range group {
			w.first, w.accepted = last+1, max(accepted, w.now)
			last = w.last()
			buf = q.appendFrame(buf, w.encode, rowsPurpose)
		}
		err := q.failed
		if err == nil {
			err = q.store(buf)
		}
		if err == nil {
			q.last = last
		}
		for _, w := range group {
			w.done <- err
		}
	}
	q.flushing = false
}

// store appends to the last segment. The caller holds mu, which store releases while it writes.
func (q *Queue) store(buf []byte) (err error) {
	if n := len(q.segments); q.rows != nil && q.segments[n-1].size >= min(largestSegment, q.limit/8) {
		_ = q.rows.Close() // it is synced
		q.rows = nil
	}
	if q.rows == nil {
		s := segment{first: q.last + 1}
		q.segments = slices.DeleteFunc(q.segments, func(old segment) bool { return old.first == s.first }) // it has no row
		if q.rows, err = q.fs.Create(s.name()); err == nil {
			err = q.fs.Sync()
		}
		if err != nil {
			q.rows = nil
			return errors.Annotate(err, "the rows cannot be kept")
		}
		q.segments = append(q.segments, s)
	}
	s := &q.segments[len(q.segments)-1]
	file, name, size := q.rows, s.name(), s.size
	q.mu.Unlock()
	_, err = file.Write(buf)
	synced := err == nil
	if synced {
		err = file.Sync()
	}
	if _, missing := q.fs.Size(name); err == nil && stderrors.Is(missing, fs.ErrNotExist) {
		err = errors.Annotate(files.ErrGone, name)
	}
	q.mu.Lock()
	if err == nil {
		q.segments[len(q.segments)-1].size += int64(len(buf))
		return nil
	}
	if synced { // it is unknown what is on the disk now
		q.failed = errors.Annotate(err, "the disk did not sync the queue")
		return q.failed
	}
	// The next write begins a new segment, whose number shows that what this one has behind size does not count.
	_ = file.Close()
	_ = q.fs.Truncate(name, size)
	q.rows = nil
	return errors.Annotate(err, "the rows cannot be kept")
}

// removeFinished removes the segments that have no unfinished row. A segment that cannot be removed stays
// until the next row is finished. The caller holds mu.
func (q *Queue) removeFinished() {
	through := q.state.Finished.through()
	for len(q.segments) > 0 {
		whole := len(q.segments) > 1 && q.segments[1].first <= through+1
		if len(q.segments) == 1 && through >= q.last && !q.flushing {
			whole = true
			if q.rows != nil {
				_ = q.rows.Close() // it is synced
				q.rows = nil
			}
		}
		if !whole {
			return
		}
		if err := q.fs.Remove(q.segments[0].name()); err != nil {
			return
		}
		q.segments = q.segments[1:]
	}
}

// Close closes the files. Unfinished rows stay on the disk.
func (q *Queue) Close() {
	q.noting.Lock()
	defer q.noting.Unlock()
	q.noteAccepted()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.failed == nil {
		q.failed = errors.New("the queue is closed")
	}
	if q.notes != nil {
		_ = q.notes.Close() // it is synced
	}
	if q.reading.file != nil {
		_ = q.reading.file.Close() // only read
	}
	q.notes, q.reading.file = nil, nil
	if q.rows != nil && !q.flushing {
		_ = q.rows.Close()
		q.rows = nil
	}
}

// settled returns the row up to which no row is younger than a commit in the state. The caller holds mu.
func (q *Queue) settled() uint64 {
	if q.flushing { // the rows that are being written have their times already
		return ^uint64(0)
	}
	return q.last
}

// Fail makes the queue refuse everything from now on.
func (q *Queue) Fail(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.failed = cmp.Or(q.failed, err)
}

// Failed returns the error of a failed sync, or that of Fail.
func (q *Queue) Failed() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.failed
}

// Counts describes a queue. Accepted is HandedOver, Waiting and all Lost together.
type Counts struct {
	Accepted, HandedOver, Waiting uint64
	Lost                          map[string]uint64
	Bytes, Limit                  int64
	// InDoubt counts waiting rows that a transaction may already have committed.
	InDoubt uint64
}

// Counts returns what became of all rows since the queue was created.
func (q *Queue) Counts() Counts {
	q.mu.Lock()
	defer q.mu.Unlock()
	c := Counts{
		Accepted: q.last, HandedOver: q.state.HandedOver, Lost: make(map[string]uint64), Bytes: q.size(), Limit: q.limit,
	}
	finished := c.HandedOver
	for reason, n := range q.state.Lost {
		c.Lost[reason] = n
		finished += n
	}
	c.Waiting = c.Accepted - finished
	for _, t := range q.state.Tried {
		c.InDoubt += t.Rows.count()
	}
	return c
}
