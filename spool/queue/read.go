package queue

import (
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/vfs"
)

// Row is an unfinished row.
type Row struct {
	Pair
	ID       uint64
	Accepted uint64
	// Tried is the last transaction that may have committed the row; Start is 0 if there is none. Direct means
	// that it was the client's own write, before the row was accepted.
	Tried  Attempt
	Direct bool
}

// cursor is the place of the next record to read.
type cursor struct {
	file  vfs.File // of the segment first; nil if it is not open
	first uint64
	at    int64
	next  uint64 // number of the next row
}

// Read returns the unfinished rows of the next record, and false if there are no more. Each row is returned
// once. Only one goroutine may call it.
func (q *Queue) Read() (rows []Row, ok bool, err error) {
	c := &q.reading
	for {
		s, end, ok := q.segmentToRead(c.next)
		if !ok {
			return nil, false, nil
		}
		if c.file == nil || c.first != s.first {
			if c.file != nil {
				_ = c.file.Close() // only read
			}
			c.first, c.at = s.first, 0
			if c.file, err = q.fs.FS.OpenRead(q.fs.Join(s.name())); err != nil { // it may still grow
				c.file = nil
				return nil, false, errors.WithStack(err)
			}
		}
		expected := max(c.next, s.first)
		r, next, err := q.nextRecord(c.file, s, c.at, expected)
		if err != nil {
			return nil, false, err
		}
		if r == nil || r.first > end {
			if err := q.skip(expected, end); err != nil {
				return nil, false, err
			}
			c.next = end + 1
			continue
		}
		if err := q.skip(expected, r.first-1); err != nil {
			return nil, false, err
		}
		c.at, c.next = next, r.last()+1
		if rows = q.unfinished(r); len(rows) > 0 {
			return rows, true, nil
		}
	}
}

// segmentToRead returns the segment with a row or, if there is none, the next one, and the segment's last
// row.
func (q *Queue) segmentToRead(id uint64) (s segment, end uint64, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, s := range q.segments {
		end := q.last
		if i+1 < len(q.segments) {
			end = q.segments[i+1].first - 1
		}
		if end >= max(id, s.first) {
			return s, end, true
		}
	}
	return s, 0, false
}

// skip finishes rows that the disk has damaged, so that the others can be handed over.
func (q *Queue) skip(first, last uint64) error {
	if first > last {
		return nil
	}
	q.noting.Lock()
	defer q.noting.Unlock()
	n, ok := q.unreadable(interval{first, last})
	if !ok {
		return nil
	}
	err := q.write(n)
	if err == nil {
		q.untold.Add(n.Rows.count())
	}
	return err
}

func (q *Queue) unfinished(r *record) (rows []Row) {
	q.mu.Lock()
	defer q.mu.Unlock()
	rows = make([]Row, 0, len(r.rows))
	for i, p := range r.rows {
		row := Row{Pair: p, ID: r.first + uint64(i), Accepted: r.accepted, Tried: r.tried, Direct: r.tried.Start > 0}
		if q.state.Finished.has(row.ID) {
			continue
		}
		if tried, ok := q.state.attempt(row.ID); ok {
			row.Tried, row.Direct = tried, false
		}
		rows = append(rows, row)
	}
	return rows
}
