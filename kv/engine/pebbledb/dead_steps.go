package pebbledb

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Compactions that scans ask for. A scan from the front of a queue steps over the tombstone of every key that
// was removed before. These tombstones have few bytes, so neither Pebble nor garbage.go would compact them,
// and each scan would cost more than the last one.
//
// So scans count their dead steps: those over deleted and overwritten pairs. A span is compacted when its
// dead steps have cost about as much as its compaction will. A span that nobody reads again is thus never
// compacted, and a useless compaction about doubles the cost.
//
// The flush also writes the recent changes of all other keys, and their tables then join the compaction. That
// part is unknown in advance, so each compaction is expected to write as much as the last one.

const (
	// leastDeadSteps is the number of dead steps from which a scan counts.
	leastDeadSteps = 128
	// The cost of a compaction in steps: a fixed part, mostly for the flush, and a part for each pair.
	compactionSteps, stepsPerPair = 1 << 20, 8
	// bytesPerStep is the number of bytes that a compaction writes for the cost of one step.
	bytesPerStep = 8
	// maxDeadSpans limits the spans that are remembered.
	maxDeadSpans = 64
)

// deadSteps has the spans in which scans have made many dead steps.
type deadSteps struct {
	mu    sync.Mutex
	spans []deadSpan
	// written is the number of bytes that the last compaction wrote. Only the reclaimer's goroutine uses it.
	written uint64
}

type deadSpan struct {
	keyrange.Range
	steps uint64
}

// add counts the dead steps of a scan, and returns the sum for its span. Overlapping spans become one.
func (s *deadSteps) add(scan deadSpan) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	others := s.spans[:0]
	for _, known := range s.spans {
		if bytes.Compare(known.Start, scan.End) >= 0 || bytes.Compare(scan.Start, known.End) >= 0 {
			others = append(others, known)
			continue
		}
		scan.Start = slices.MinFunc([][]byte{scan.Start, known.Start}, bytes.Compare)
		scan.End = slices.MaxFunc([][]byte{scan.End, known.End}, bytes.Compare)
		scan.steps += known.steps
	}
	if len(others) == maxDeadSpans { // half of the list is then free for new spans, so that these can grow
		slices.SortFunc(others, func(a, b deadSpan) int { return cmp.Compare(b.steps, a.steps) })
		others = others[:maxDeadSpans/2]
	}
	others = append(others, scan)
	s.spans = others
	return scan.steps
}

// takeDue removes and returns a span whose dead steps have paid for its compaction.
func (s *deadSteps) takeDue(all levels) (keyrange.Range, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, each := range s.spans {
		cost := uint64(compactionSteps)
		for _, t := range all.within(each.Range) {
			cost += stepsPerPair * (t.pairs + t.deletes)
		}
		if each.steps >= max(cost, s.written/bytesPerStep) {
			s.spans = slices.Delete(s.spans, i, i+1)
			return each.Range, true
		}
	}
	return keyrange.Range{}, false
}

// countDeadSteps reports the dead steps of an iterator that is about to be closed.
func (i *iterator) countDeadSteps() {
	const inner, outer = pebble.InternalIterCall, pebble.InterfaceCall
	s := i.it.Stats()
	needed := s.ForwardStepCount[outer] + s.ReverseStepCount[outer]
	dead := s.ForwardStepCount[inner] + s.ReverseStepCount[inner] - needed
	if dead < max(leastDeadSteps, needed) {
		return
	}
	// A short scan has a distant bound, often the end of its region. Only the part up to its position counts.
	read, position := i.bounds, []byte(nil)
	if i.atLimit {
		position = i.limit
	} else if i.it.Valid() {
		position = i.it.Key()
	}
	switch {
	case position == nil:
	case s.ReverseSeekCount[outer] > 0:
		read.Start = bytes.Clone(position)
	default:
		read.End = after(position)
	}
	if bytes.Compare(read.Start, read.End) >= 0 {
		return
	}
	r := &i.snap.db.reclaim
	if sum := r.dead.add(deadSpan{read, uint64(dead)}); sum >= compactionSteps {
		r.soon()
	}
}

// compactForScans compacts one span that is due, and reports whether there was one.
func (d *DB) compactForScans(ctx context.Context) bool {
	due, found := d.reclaim.dead.takeDue(d.levels())
	if !found {
		return false
	}
	d.pin.drop()
	before := d.tableBytesWritten()
	defer func() { d.reclaim.dead.written = d.tableBytesWritten() - before }()
	// Pebble moves a table that overlaps no other one down with its tombstones. So these must be flushed before
	// rewriteSpan adds a second table.
	flushed, err := d.pdb.AsyncFlush()
	if err != nil {
		return false
	}
	select {
	case <-flushed:
		_ = d.rewriteSpan(ctx, due) // damage is reported elsewhere, and later scans ask again
	case <-ctx.Done():
	}
	return true
}

// tableBytesWritten returns the size of all tables that flushes and compactions have written.
func (d *DB) tableBytesWritten() (sum uint64) {
	m := d.pdb.Metrics()
	for i := range m.Levels {
		sum += m.Levels[i].TableBytesFlushed + m.Levels[i].TableBytesCompacted
	}
	return sum
}
