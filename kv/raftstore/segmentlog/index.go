package segmentlog

import (
	"github.com/pingcap/errors"
)

// place describes where an entry is. The zero value means that there is no such entry.
type place struct {
	seq      uint32 // the segment's number
	at       uint32 // offset in the segment
	length   uint32
	checksum uint32
}

// group has the places of a region's entries: entries[i] has the index first+i.
type group struct {
	state    []byte
	stateSeq uint32
	hasState bool
	first    uint64
	entries  []place
	bytes    int64
}

// record is a record of the data directory.
type record struct {
	value []byte
	seq   uint32
}

// index finds all live data, and counts it for each segment.
type index struct {
	groups  map[uint64]*group
	records map[string]*record
	bytes   int64 // size of the live data
}

func newIndex() index {
	return index{groups: make(map[uint64]*group), records: make(map[string]*record)}
}

// overhead is the approximate size of what a batch contains for each live entry or state besides its bytes.
const overhead = 32

// maxGap limits the number of missing entries within a group, for a batch in this segment. To reuse its
// oldest segment, the log copies the live entries forward. So recovery may read entry 900, then the copy of
// entry 1, and only later the copies of those between. Such a gap may be as long as the group's log. The
// limit is above the number of entries that all segments so far can have held: a longer gap means corruption,
// and would only exhaust the memory.
func (s *segments) maxGap(seg *segment) uint64 {
	return seg.seq * uint64(max(s.opts.SegmentBytes, 1<<21))
}

// take applies the operations of a batch at offset at in seg. Recovery and Write both use it.
func (x *index) take(s *segments, seg *segment, at int64, ops []byte) error {
	o := operations{ops: ops}
	o.stamp()
	o.label()
	base := uint32(at) + headerSize
	for o.more() {
		kind, region := o.kind(), o.number()
		if kind == opRecord {
			x.takeRecord(s, seg, &o)
			continue
		}
		g := x.groups[region]
		if g == nil {
			g = new(group)
			x.groups[region] = g
		}
		switch kind {
		case opState:
			b, _ := o.bytes(o.number())
			x.dropState(s, g)
			g.state, g.hasState, g.stateSeq = append(g.state[:0], b...), true, uint32(seg.seq)
			x.count(seg, len(b), 1)
		case opAppend, opMove:
			first, n := o.number(), o.number()
			if kind == opAppend {
				x.truncate(s, g, first)
			}
			for i := uint64(0); i < n && !o.bad; i++ {
				b, from, checksum := o.entry()
				if o.bad || !g.mayHave(first+i, s.maxGap(seg)) {
					o.bad = true
					break
				}
				p := place{seq: uint32(seg.seq), at: base + uint32(from), length: uint32(len(b)), checksum: checksum}
				x.put(s, g, first+i, p)
				x.count(seg, len(b), 1)
			}
		case opCompact:
			x.compact(s, g, o.number())
		case opReset:
			x.truncate(s, g, 0)
		case opDestroy:
			x.truncate(s, g, 0)
			x.dropState(s, g)
		default:
			o.bad = true
		}
		if !g.hasState && len(g.entries) == 0 {
			delete(x.groups, region)
		}
	}
	if o.bad {
		return errors.Trace(errMalformed)
	}
	return nil
}

func (x *index) takeRecord(s *segments, seg *segment, o *operations) {
	key, _ := o.bytes(o.number())
	value, _ := o.bytes(o.number())
	if o.bad {
		return
	}
	if old := x.records[string(key)]; old != nil {
		x.count(s.segment(old.seq), len(key)+len(old.value), -1)
	}
	x.records[string(key)] = &record{value: append([]byte{}, value...), seq: uint32(seg.seq)}
	x.count(seg, len(key)+len(value), 1)
}

// count adds live data to a segment, or removes it if sign is -1.
func (x *index) count(seg *segment, bytes, sign int) {
	if seg != nil { // during recovery the segment may no longer exist, because newer batches replace its data
		seg.life += sign
	}
	x.bytes += int64(sign * (bytes + overhead))
}

func (x *index) dropState(s *segments, g *group) {
	if g.hasState {
		x.count(s.segment(g.stateSeq), len(g.state), -1)
		g.hasState = false
	}
}

func (x *index) drop(s *segments, g *group, p place) {
	if p.length > 0 {
		x.count(s.segment(p.seq), int(p.length), -1)
		g.bytes -= int64(p.length)
	}
}

// mayHave reports whether an entry with this index is near enough to the others.
func (g *group) mayHave(i, maxGap uint64) bool {
	return len(g.entries) == 0 || i+maxGap >= g.first && i <= g.first+uint64(len(g.entries))+maxGap
}

// put sets the place of an entry at any index: during recovery, moved entries are read after the entries with
// higher indexes.
func (x *index) put(s *segments, g *group, i uint64, p place) {
	g.bytes += int64(p.length)
	end := g.first + uint64(len(g.entries))
	switch {
	case len(g.entries) == 0:
		g.first = i
		g.entries = append(g.entries, p)
	case i == end:
		g.entries = append(g.entries, p)
	case i > end:
		g.entries = append(append(g.entries, make([]place, i-end)...), p)
	case i >= g.first:
		x.drop(s, g, g.entries[i-g.first])
		g.entries[i-g.first] = p
	default:
		g.entries = append(append(make([]place, 0, end-i), p), append(make([]place, g.first-i-1), g.entries...)...)
		g.first = i
	}
}

// truncate removes the entries from an index onwards.
func (x *index) truncate(s *segments, g *group, from uint64) {
	keep := uint64(0)
	if from > g.first {
		keep = min(from-g.first, uint64(len(g.entries)))
	}
	for _, p := range g.entries[keep:] {
		x.drop(s, g, p)
	}
	g.entries = g.entries[:keep]
}

// compact removes the entries below an index.
func (x *index) compact(s *segments, g *group, to uint64) {
	if to <= g.first {
		return
	}
	n := min(to-g.first, uint64(len(g.entries)))
	for _, p := range g.entries[:n] {
		x.drop(s, g, p)
	}
	g.first, g.entries = g.first+n, g.entries[n:]
}
