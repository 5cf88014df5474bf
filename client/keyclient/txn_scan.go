package keyclient

import (
	"bytes"
	"cmp"
	"context"

	"github.com/google/btree"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// scanning merges the rows of a snapshot with a transaction's own writes.
type scanning struct {
	*Txn
	q Scan
	// own has the writes from before the scan, or is nil. next is the first of them that the scan has not
	// passed yet, or nil.
	own   *btree.BTreeG[*buffered]
	next  *buffered
	yield func(Row) bool
	// recorded is the index of the scan's range in Txn.ranges. count is the number of rows so far.
	recorded, count int
	stopped         bool
}

// Scan calls yield with the rows of a scan until yield returns false. The rows include the transaction's
// writes from before the call.
//
// T30: the transaction depends on the whole range up to the last row that yield has seen, and on all of it if
// the rows run out, even if there are none. With only the returned keys, it would miss an insertion.
func (t *Txn) Scan(ctx context.Context, q Scan, yield func(Row) bool) error {
	if _, err := t.Timestamp(ctx); err != nil || q.Empty() {
		return err
	}
	q.Start, q.End = bytes.Clone(q.Start), bytes.Clone(q.End)
	q.Peek = q.Peek || t.readOnly
	s := &scanning{Txn: t, q: q, yield: yield, recorded: -1}
	if t.writes != nil {
		s.own = t.writes.Clone()
		s.advance()
	}
	q.Steps.First = firstScanned
	if s.next != nil && q.Limit > 0 { // the own writes may delete any number of rows
		q.Steps.First, q.Limit = min(q.Limit, firstScanned), 0
	}
	err := t.c.Walk(ctx, t.snapshot, q, func(rows []Row) (bool, error) {
		for _, row := range rows {
			s.merge(row)
		}
		return s.continues(), nil
	})
	if t.Fail(err) != nil {
		return t.err
	}
	for ; s.next != nil && s.continues(); s.advance() {
		s.emit(Row{Key: bytes.Clone(s.next.Key)}, s.next)
	}
	if s.continues() {
		s.record(s.q.Range)
	}
	return t.err
}

func (s *scanning) continues() bool { return !s.stopped && s.err == nil }

// advance sets next to the following own write in the scan's range, or to the first one if it is nil.
func (s *scanning) advance() {
	passed := s.next
	s.next = nil
	visit := func(w *buffered) bool {
		if w == passed || s.q.Reverse && bytes.Equal(w.Key, s.q.End) {
			return true
		}
		if s.q.Contains(w.Key) {
			s.next = w
		}
		return false
	}
	switch {
	case !s.q.Reverse:
		s.own.AscendGreaterOrEqual(cmp.Or(passed, &buffered{Key: s.q.Start}), visit)
	case passed == nil && len(s.q.End) == 0:
		s.own.Descend(visit)
	default:
		s.own.DescendLessOrEqual(cmp.Or(passed, &buffered{Key: s.q.End}), visit)
	}
}

// merge emits the own writes that precede a row of the snapshot, and then that row.
func (s *scanning) merge(row Row) {
	for s.next != nil && s.continues() {
		w := s.next
		order := bytes.Compare(w.Key, row.Key)
		if s.q.Reverse {
			order = -order
		}
		if order > 0 {
			break
		}
		s.advance()
		if order == 0 {
			s.emit(row, w)
			return
		}
		s.emit(Row{Key: bytes.Clone(w.Key)}, w)
	}
	s.emit(row, nil)
}

// emit yields a row as it is after an own write, which may be nil.
func (s *scanning) emit(row Row, w *buffered) {
	if !s.continues() {
		return
	}
	if w != nil {
		if s.q.KeysOnly { // the store has omitted the value, which must not fail an addition
			row.Value = nil
		}
		value, err := w.over(row.Value)
		row.Value, row.Version = value, 0
		if s.Fail(err) != nil || value == nil {
			return
		}
	}
	if !s.q.Peek {
		s.record(s.upTo(row.Key))
	}
	s.count++
	s.rows++
	s.stopped = s.err != nil || !s.yield(row) || s.count == s.q.Limit
}

// upTo returns the part of the scan's range that ends with a key.
func (s *scanning) upTo(key []byte) keyrange.Range {
	if s.q.Reverse {
		return keyrange.Range{Start: bytes.Clone(key), End: s.q.End}
	}
	return keyrange.Range{Start: s.q.Start, End: keyrange.After(key)}
}

// record sets the range that the scan has read.
func (s *scanning) record(read keyrange.Range) {
	switch {
	case s.q.Peek:
	case s.recorded >= 0:
		s.ranges[s.recorded] = read
	default:
		s.recorded = len(s.ranges)
		s.DependOn(read)
	}
}
