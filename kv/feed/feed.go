package feed

import (
	"bytes"
	"slices"

	"github.com/shoal-kv/shoal/proto/gap"
)

// Row is one change of a key: a committed version, or an applied write of a raw key. Several feeds may share
// it.
type Row struct {
	// Key is the stored key without a timestamp.
	Key []byte
	// Index is the index of the log entry that wrote the row, or 0 if the row was read from a page.
	Index uint64
	// StartTS and CommitTS are 0 for raw keys.
	StartTS, CommitTS uint64
	Deleted           bool
	// Value is nil while it must still be read (values.go).
	Value []byte
	// Old is the value before this change, or nil if there was none. HasOld is set once it is known.
	Old    []byte
	HasOld bool
	// Expires is the second at which a raw value expires, or 0.
	Expires uint64
}

// size is the approximate memory of a row.
func (r *Row) size() int { return len(r.Key) + len(r.Value) + len(r.Old) + 128 }

// Cursor is a position in a scan. All versions of smaller keys are passed, and the versions of Key up to TS.
type Cursor struct {
	Key []byte
	TS  uint64
}

// Page is a part of a region's existing rows, read from one snapshot.
type Page struct {
	// Index is the applied index in the snapshot.
	Index uint64
	// Rows are in the order of their keys, and the versions of a key in the order of their timestamps.
	Rows []*Row
	// Next is where the next page begins. Last is true if there is none.
	Next Cursor
	Last bool
	// Gaps are those of the feed's range after its checkpoint. Only the first page has them.
	Gaps gap.List
}

// Feed sends the changes of one region after a checkpoint, each version once and those of a key in order. It
// reads the existing rows page by page, while new changes arrive from the log:
//
//   - The page with a key contains its changes up to the index of the page's snapshot. The log contains the
//     later ones.
//   - A change of a key that is passed is sent at once. A change of any other key is kept until the present
//     page is sent. Then the feed sends the kept changes that the page lacks, and drops the others: those of
//     later keys will be in a later page.
//   - A page is sent only after the feed has received all changes up to the page's index. Otherwise the
//     changes that are still on their way would follow as later ones, although the page contains them.
//
// So no snapshot lives longer than one page, and a long scan does not collect all changes that happen during
// it.
type Feed struct {
	// start and end are the feed's range in stored keys; an empty end means the end of the key space.
	start, end []byte
	checkpoint uint64
	// cursor is valid until initialized is set.
	cursor      Cursor
	initialized bool
	// paged is set once the first page is sent.
	paged bool
	// seen is the last index of the log whose changes the feed has received.
	seen uint64
	// reading is true while a page is requested, and page is that page once it is read. number identifies the
	// request: the answer to an abandoned one is dropped.
	reading bool
	number  uint64
	page    *Page
	// pageSize is the size of the next page. It shrinks after an abandoned page, and grows back.
	pageSize, maxPageSize int
	// kept are copies of changes of keys that are not passed: other feeds may already have sent them.
	kept      []*Row
	keptBytes int
	// resolved is the last timestamp that was sent as resolved. late counts the changes at or below it.
	resolved, late uint64
	out            []Event
}

// Event is what a feed sends: a row, gaps, the end of the existing rows, or a resolved timestamp.
type Event struct {
	Row         *Row
	Gaps        gap.List
	Initialized bool
	// Resolved means that every change with a commit timestamp at or below it was sent.
	Resolved uint64
}

// newFeed returns a feed of [start, end) that receives all changes after the index seen. page limits the size
// of a page, and of the changes that are kept meanwhile. If these need more, the feed starts again with a
// smaller page, which takes less time.
func newFeed(start, end []byte, checkpoint, seen uint64, page int) *Feed {
	return &Feed{
		start: start, end: end, checkpoint: checkpoint, cursor: Cursor{Key: start}, seen: seen,
		pageSize: page, maxPageSize: page,
	}
}

// take returns what is to be sent now, in order.
func (f *Feed) take() []Event {
	out := f.out
	f.out = nil
	return out
}

// wantsPage reports whether the next page should be read.
func (f *Feed) wantsPage() bool { return !f.initialized && !f.reading }

// nextPage returns the request for the next page. Its snapshot must be taken after this call.
func (f *Feed) nextPage() (number uint64, from Cursor, limit int) {
	f.reading = true
	f.number++
	return f.number, f.cursor, f.pageSize
}

// pageRead receives the answer to a request.
func (f *Feed) pageRead(number uint64, p *Page) {
	if f.reading && number == f.number && f.page == nil {
		f.page = p
		f.sendPage()
	}
}

// change receives a change from the log.
func (f *Feed) change(r *Row) {
	switch {
	case !contains(f.start, f.end, r.Key):
	case r.CommitTS > 0 && r.CommitTS <= f.checkpoint:
		// The transaction has got its timestamp shortly before the client got the checkpoint.
	case f.initialized || bytes.Compare(r.Key, f.cursor.Key) < 0:
		f.send(r)
	case !f.reading || f.page != nil: // a later page, or the one that was read, contains the change
	default:
		kept := *r
		f.kept = append(f.kept, &kept)
		if f.keptBytes += r.size(); f.keptBytes > f.maxPageSize {
			f.startAgain()
		}
	}
}

// startAgain abandons the page that is being read.
func (f *Feed) startAgain() {
	f.kept, f.keptBytes, f.reading = nil, 0, false
	f.pageSize = max(f.pageSize/2, f.maxPageSize/64)
}

// reach means that the feed has received all changes up to index.
func (f *Feed) reach(index uint64) {
	f.seen = max(f.seen, index)
	f.sendPage()
}

// sendPage sends the page that was read, if all changes that it contains have arrived.
func (f *Feed) sendPage() {
	p := f.page
	if p == nil || f.seen < p.Index {
		return
	}
	if len(p.Gaps) > 0 {
		f.out = append(f.out, Event{Gaps: p.Gaps})
	}
	for _, r := range p.Rows {
		f.send(r)
	}
	for _, r := range f.kept {
		if r.Index > p.Index && (p.Last || bytes.Compare(r.Key, p.Next.Key) < 0) {
			f.send(r)
		}
	}
	f.cursor, f.initialized, f.paged = p.Next, p.Last, true
	f.page, f.reading, f.kept, f.keptBytes = nil, false, nil, 0
	f.pageSize = min(2*f.pageSize, f.maxPageSize)
	if p.Last {
		f.out = append(f.out, Event{Initialized: true})
	}
}

// send sends a row, unless its timestamp contradicts what was sent as resolved: clients end their process
// when they receive such a row. A record is written again at its old timestamp when it must also show the
// rollback of another transaction. Any other such row is an error, and is counted.
func (f *Feed) send(r *Row) {
	if r.CommitTS > 0 && r.CommitTS <= f.resolved {
		f.late++
		return
	}
	f.out = append(f.out, Event{Row: r})
}

// close receives a pair of the region's leader: no entry after index adds a version at or below ts. It
// reports whether a resolved timestamp is sent, which may be the same as before: clients need a sign of life.
func (f *Feed) close(index, ts uint64) bool {
	if !f.initialized || index > f.seen {
		return false
	}
	f.resolved = max(f.resolved, f.checkpoint, ts)
	f.out = append(f.out, Event{Resolved: f.resolved})
	return true
}

func contains(start, end, key []byte) bool {
	return bytes.Compare(key, start) >= 0 && (len(end) == 0 || bytes.Compare(key, end) < 0)
}

// intersect returns the common part of two ranges.
func intersect(start, end, otherStart, otherEnd []byte) (from, to []byte) {
	from, to = start, end
	if bytes.Compare(otherStart, from) > 0 {
		from = otherStart
	}
	if len(to) == 0 || len(otherEnd) > 0 && bytes.Compare(otherEnd, to) < 0 {
		to = otherEnd
	}
	return slices.Clone(from), slices.Clone(to)
}
