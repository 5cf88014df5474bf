package queue

import (
	"io"
	"slices"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files/records"
)

// Unreadable is the reason of rows that the disk has damaged or lost. They are not in the file of losers.
const Unreadable = "unreadable"

// findSegments finds the segments, and the last accepted row.
func (q *Queue) findSegments(names []string) error {
	for _, first := range numbered(names, rowsSuffix) {
		s := segment{first: first}
		size, err := q.fs.Size(s.name())
		if err != nil {
			return errors.WithStack(err)
		}
		s.size = size
		q.segments = append(q.segments, s)
	}
	q.last = q.state.Accepted
	for i := range slices.Backward(q.segments) {
		s := &q.segments[i]
		last, err := q.recoverSegment(s)
		if err != nil {
			return errors.Annotate(err, s.name())
		}
		if q.last = max(q.last, last); s.size > 0 {
			break
		}
	}
	q.state.Accepted = q.last
	return nil
}

// recoverSegment returns the last row of a segment, and sets the segment's size to the end of this row. Rows
// that no note names may have been written without a successful sync, so it makes them durable: the next row
// must not follow a gap.
func (q *Queue) recoverSegment(s *segment) (last uint64, err error) {
	f, err := q.fs.Open(s.name())
	if err != nil {
		return 0, errors.WithStack(err)
	}
	defer func() { _ = f.Close() }() // only reads
	last = s.first - 1
	end, durable := int64(0), int64(0)
	for {
		r, found, err := q.nextRecord(f, *s, end, last+1)
		if err != nil {
			return 0, err
		}
		if r == nil {
			break
		}
		if last, end = r.last(), found; last <= q.state.Accepted {
			durable = end
		}
	}
	if s.size = end; durable < end {
		err = q.withReserve(func() error { return q.fs.Rewrite(s.name(), durable) })
	}
	return last, errors.WithStack(err)
}

// nextRecord returns a segment's first record from an offset on, where the row next is expected, and the
// offset behind the record. The record is nil if there is none.
func (q *Queue) nextRecord(f io.ReaderAt, s segment, at int64, next uint64) (r *record, end int64, err error) {
	for {
		found, err := q.rowFrames(next).Next(f, at, s.size)
		if err != nil {
			return nil, 0, errors.WithStack(err)
		}
		q.report(s.name(), at, found)
		if found.Record == nil {
			return nil, at, nil
		}
		payload, err := q.keys.Open(records.Payload(found.Record), rowsPurpose)
		// A missing key is no damage, and no row may count as lost. But behind damage, a row's value may look like
		// a sealed record.
		if isUnknownKey(err) && found.Damaged == 0 {
			return nil, 0, err
		}
		if r, err := decodeRecord(payload); err == nil {
			return r, found.End(), nil
		}
		q.report(s.name(), found.At, records.Found{Damaged: int64(len(found.Record))})
		at = found.End()
	}
}

// report logs the bad bytes that were found at an offset of a file.
func (q *Queue) report(name string, at int64, found records.Found) {
	switch {
	case found.Damaged > 0:
		q.logger.Error("a file of the queue is damaged: the spool continues behind the damage. Check the disk",
			zap.String("file", name), zap.Int64("offset", at), zap.Int64("bytes", found.Damaged))
	case found.Torn > 0:
		q.logger.Warn("a file of the queue ends with an incomplete record, as after a crash: the spool ignores it",
			zap.String("file", name), zap.Int64("offset", at), zap.Int64("bytes", found.Torn))
	}
}

// finishMissing finishes the rows before the first segment. They are finished already, unless their segment
// or the note about them is lost. Then they would wait forever, and no later segment could be removed.
func (q *Queue) finishMissing() {
	before := q.last
	if len(q.segments) > 0 {
		before = q.segments[0].first - 1
	}
	if n, ok := q.unreadable(interval{1, before}); ok {
		q.state.apply(n, q.last)
		q.untold.Add(n.Rows.count())
	}
}

// NewlyUnreadable returns the number of rows that were finished as Unreadable since the last call.
func (q *Queue) NewlyUnreadable() uint64 { return q.untold.Swap(0) }

// unreadable logs the unfinished rows of a range as lost, and returns the note about them; false if there are
// none. The caller holds noting, or is Open.
func (q *Queue) unreadable(rows interval) (note, bool) {
	q.mu.Lock()
	n := note{Lost: Unreadable, Losers: q.state.Losers, Rows: without(rows, q.state.Finished)}
	q.mu.Unlock()
	for _, r := range n.Rows {
		q.logger.Error("kept rows are unreadable, because a file of the queue is damaged or missing: they count as lost",
			zap.Uint64("rows", r[1]-r[0]+1), zap.Uint64("first", r[0]))
	}
	return n, len(n.Rows) > 0
}

// noteAccepted notes the last accepted row, if no note has it. The caller holds noting.
func (q *Queue) noteAccepted() {
	q.mu.Lock()
	noted := q.state.Accepted == q.last
	q.mu.Unlock()
	if !noted {
		_ = q.write(note{}) // without the note, the next Open finds what it finds after a crash
	}
}
