package machine

import "github.com/pingcap/kvproto/pkg/eraftpb"

// logBytes is the size of a log in bytes, and its approximate distribution over the indexes. With only a few
// numbers for each region, this is enough to find the index at which a log must be compacted to fit a limit.
// The size includes the payloads and the engine's overhead for each entry.
type logBytes struct {
	// appended and removed are totals since the start. Their difference is the log's size.
	appended, removed uint64
	marks             []byteMark
}

// byteMark records that the entries up to and including index had this total size when they were appended.
type byteMark struct{ index, total uint64 }

const (
	// entryOverhead is the approximate size of an entry's key, index and term.
	entryOverhead = 32
	// marksPerLog is the approximate number of parts into which the marks divide a log.
	marksPerLog = 64
)

// restoredBytes returns the logBytes of a log with the entries (first, last] and a known total size. It
// assumes that all entries have the same size.
func restoredBytes(first, last, size uint64) logBytes {
	b := logBytes{appended: size}
	parts := min(marksPerLog, last-min(first, last))
	for i := uint64(1); i <= parts; i++ {
		b.marks = append(b.marks, byteMark{first + (last-first)*i/parts, size / parts * i})
	}
	return b
}

func (b *logBytes) size() uint64 { return b.appended - b.removed }

// append counts entries, which replace those at the same indexes.
func (b *logBytes) append(entries []eraftpb.Entry, last uint64) {
	if len(entries) > 0 && entries[0].Index <= last {
		b.replaceFrom(entries[0].Index)
	}
	for i := range entries {
		b.appended += uint64(len(entries[i].Data)) + entryOverhead
		if b.appended-b.lastMark() > max(1<<10, b.size()/marksPerLog) {
			b.marks = append(b.marks, byteMark{entries[i].Index, b.appended})
		}
	}
}

func (b *logBytes) lastMark() uint64 {
	if n := len(b.marks); n > 0 {
		return b.marks[n-1].total
	}
	return b.removed
}

// replaceFrom removes the entries from index on, and those between the last mark before index and index,
// which are less than one part.
func (b *logBytes) replaceFrom(index uint64) {
	for n := len(b.marks); n > 0 && b.marks[n-1].index >= index; n-- {
		b.marks = b.marks[:n-1]
	}
	b.appended = b.lastMark()
}

// compact removes everything up to and including index; last is the log's last index.
func (b *logBytes) compact(index, last uint64) {
	n := 0
	for n < len(b.marks) && b.marks[n].index <= index {
		b.removed = b.marks[n].total
		n++
	}
	b.marks = append(b.marks[:0], b.marks[n:]...)
	if index >= last {
		b.removed = b.appended
	}
}

// after returns the approximate size of the entries after index.
func (b *logBytes) after(index uint64) uint64 {
	before := b.removed
	for _, m := range b.marks {
		if m.index > index {
			break
		}
		before = m.total
	}
	return b.appended - before
}

// indexToKeep returns the first marked index after which at most keep bytes remain, or 0 if the log is
// already that small.
func (b *logBytes) indexToKeep(keep uint64) uint64 {
	if b.size() <= keep {
		return 0
	}
	for _, m := range b.marks {
		if b.appended-m.total <= keep {
			return m.index
		}
	}
	return 0
}
