package segmentlog

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// collector visits all groups to find their entries in the oldest segment.
type collector struct {
	regions []uint64 // not visited yet
	moved   uint64
	// seen is the number of the last batch when Collect last looked at the log.
	seen uint64
}

// addMoves begins the batch with live data of the oldest segment, up to about budget bytes. It must run
// before the updates, because it repeats the present content of the index.
func (l *Log) addMoves(budget int) error {
	l.loadAhead()
	if !l.segments.wasteful(l.index.bytes) {
		return nil
	}
	return l.moveOldest(budget)
}

// moveOldest is addMoves, however little the log wastes.
func (l *Log) moveOldest(budget int) error {
	c, oldest, begun := &l.collect, l.segments.live[0], len(l.batch)
	l.beginLoad(oldest)
	if len(c.regions) == 0 {
		c.regions = slices.Sorted(maps.Keys(l.index.groups))
		l.moveRecords(oldest)
	}
	for ; len(c.regions) > 0; c.regions = c.regions[1:] {
		region := c.regions[0]
		g := l.index.groups[region]
		if g == nil {
			continue
		}
		if g.hasState && uint64(g.stateSeq) == oldest.seq {
			l.op(opState, region, uint64(len(g.state)))
			l.batch = append(l.batch, g.state...)
		}
		all, err := l.moveGroup(region, g, oldest, begun+budget)
		if err != nil {
			return err
		}
		if !all {
			break
		}
	}
	c.moved += uint64(len(l.batch) - begun)
	return nil
}

// moveRecords adds the records in the segment. They are few and small.
func (l *Log) moveRecords(seg *segment) {
	for _, key := range slices.Sorted(maps.Keys(l.index.records)) {
		if r := l.index.records[key]; uint64(r.seq) == seg.seq {
			l.addRecord([]byte(key), r.value)
		}
	}
}

// moveGroup adds a group's entries in the segment; it returns false if the batch was full before their end.
func (l *Log) moveGroup(region uint64, g *group, seg *segment, full int) (bool, error) {
	in := func(i int) bool {
		return i < len(g.entries) && uint64(g.entries[i].seq) == seg.seq && g.entries[i].length > 0
	}
	for i := 0; i < len(g.entries); i++ {
		end, room := i, full-len(l.batch)
		for ; in(end) && room > 0; end++ {
			room -= int(g.entries[end].length)
		}
		if end > i {
			l.op(opMove, region, g.first+uint64(i), uint64(end-i))
			for n, p := range g.entries[i:end] {
				if err := l.copyEntry(seg, p); err != nil {
					return false, &logstore.CorruptError{RegionID: region, Index: g.first + uint64(i+n), Reason: err.Error()}
				}
			}
		}
		if in(end) {
			return false, nil
		}
		i = end
	}
	return true, nil
}

func (l *Log) copyEntry(seg *segment, p place) error {
	l.batch = binary.AppendUvarint(l.batch, uint64(p.length))
	l.batch = binary.LittleEndian.AppendUint32(l.batch, p.checksum)
	at := len(l.batch)
	l.batch = extend(l.batch, int(p.length))
	return seg.copyStored(p, l.batch[at:])
}
