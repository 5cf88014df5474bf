package segmentlog

import (
	"hash/crc32"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

var errChecksum = errors.NewNoStackError("the checksum does not fit")

// readPlace reads an entry into b, whose length must be that of the entry.
func readPlace(seg *segment, p place, b []byte) error {
	if _, err := seg.file.ReadAt(b, int64(p.at)); err != nil {
		return errors.Annotatef(err, "read %s at %d", seg.name, p.at)
	}
	return decodePlace(seg, p, b)
}

// decodePlace decrypts the stored bytes of an entry in place, and verifies them.
func decodePlace(seg *segment, p place, b []byte) error {
	if seg.stream != nil {
		seg.stream.XOR(b, b, int64(p.at))
	}
	if crc32.Checksum(b, castagnoli) != p.checksum {
		return errors.Annotatef(errChecksum, "read %s at %d", seg.name, p.at)
	}
	return nil
}

// State implements logstore.Log.
func (l *Log) State(region uint64) (*raft_serverpb.RaftLocalState, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	g := l.index.groups[region]
	if g == nil || !g.hasState {
		return nil, nil
	}
	state := new(raft_serverpb.RaftLocalState)
	if err := state.Unmarshal(g.state); err != nil {
		return nil, &logstore.CorruptError{RegionID: region, Reason: "raft state cannot be decoded: " + err.Error()}
	}
	if n := len(g.entries); n > 0 {
		state.LastIndex = g.first + uint64(n) - 1
	}
	return state, nil
}

// Size implements logstore.Log.
func (l *Log) Size(region uint64) (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if g := l.index.groups[region]; g != nil {
		return uint64(g.bytes), nil
	}
	return 0, nil
}

// Regions implements logstore.Log.
func (l *Log) Regions() ([]uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	var regions []uint64
	for id, g := range l.index.groups {
		if g.hasState {
			regions = append(regions, id)
		}
	}
	slices.Sort(regions)
	return regions, nil
}

// found is an entry's place, and its segment, which is not overwritten until the reader has called done.
type found struct {
	place
	seg *segment
}

func (p found) done() { p.seg.readers.Add(-1) }

// Entries implements logstore.Log.
func (l *Log) Entries(region, lo, hi, maxBytes uint64) ([]eraftpb.Entry, error) {
	if lo >= hi {
		return nil, nil
	}
	places, err := l.find(region, lo, hi, maxBytes)
	if err != nil {
		return nil, err
	}
	defer func() {
		for _, p := range places {
			p.done()
		}
	}()
	entries := make([]eraftpb.Entry, len(places))
	var b []byte
	for i, p := range places {
		index := lo + uint64(i)
		b = extend(b[:0], int(p.length))
		err := readPlace(p.seg, p.place, b)
		if err == nil {
			err = entries[i].Unmarshal(b)
		}
		if err == nil && entries[i].Index != index {
			err = errors.New("entry has another index")
		}
		if err != nil {
			return nil, &logstore.CorruptError{RegionID: region, Index: index, Reason: err.Error()}
		}
	}
	return entries, nil
}

// find returns the places of the requested entries.
func (l *Log) find(region, lo, hi, maxBytes uint64) ([]found, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	g := l.index.groups[region]
	if g == nil {
		g = new(group)
	}
	end, size := lo, uint64(0)
	for ; end < hi; end++ {
		if end < g.first || end-g.first >= uint64(len(g.entries)) || g.entries[end-g.first].length == 0 {
			return nil, &logstore.GapError{RegionID: region, Lo: lo, Hi: hi, Missing: end}
		}
		if size += uint64(g.entries[end-g.first].length); maxBytes > 0 && size > maxBytes && end > lo {
			break
		}
	}
	places := make([]found, 0, end-lo)
	for _, p := range g.entries[lo-g.first : end-g.first] {
		seg := l.segments.segment(p.seq)
		seg.readers.Add(1)
		places = append(places, found{p, seg})
	}
	return places, nil
}
