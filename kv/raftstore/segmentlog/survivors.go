package segmentlog

import (
	"cmp"
	"slices"
)

// survivors has the stored bytes of a segment's live entries, so that garbage collection can copy them
// without waiting for the disk.
//
// The obvious way is to read each entry when it is copied. But direct writes leave nothing in the kernel's
// cache, and the small entries of many regions lie scattered in a segment. On a disk with 1 ms of latency,
// a thousand of them would stop all writes of the store for a second.
type survivors struct {
	// byOffset may be read once loaded is closed. It lacks the entries that could not be read.
	byOffset map[uint32][]byte
	loaded   chan struct{}
}

// loadPiece is the size of the largest read that covers several entries.
const loadPiece = 1 << 20

// loadAhead begins to load the two oldest segments if garbage collection is at most a segment away. If it
// begins without that warning, as after a large compaction, it waits for a few large reads.
func (l *Log) loadAhead() {
	s := l.segments
	if len(s.live) > 1 && s.excess(l.index.bytes)+s.target > 0 {
		for _, seg := range s.live[:min(2, len(s.live)-1)] {
			l.beginLoad(seg)
		}
	}
}

// beginLoad loads a segment other than the newest, once. No entry becomes live in such a segment.
func (l *Log) beginLoad(seg *segment) {
	if seg.survivors != nil {
		return
	}
	s, places := &survivors{loaded: make(chan struct{})}, l.index.placesIn(seg)
	seg.survivors = s
	if l.segments.opts.InCaller || len(places) == 0 {
		s.load(seg, places)
	} else {
		l.segments.loading.Go(func() { s.load(seg, places) })
	}
}

// copyStored fills b with the bytes of a live entry, whose length it must have. beginLoad must precede it.
func (seg *segment) copyStored(p place, b []byte) error {
	<-seg.survivors.loaded
	stored, ok := seg.survivors.byOffset[p.at]
	if !ok {
		return readPlace(seg, p, b)
	}
	copy(b, stored)
	return decodePlace(seg, p, b)
}

// load does not count as a reader of the segment, so a slow disk cannot delay its reuse. If the segment is
// freed meanwhile, the result is wrong, but no one uses it.
func (s *survivors) load(seg *segment, places []place) {
	defer close(s.loaded)
	slices.SortFunc(places, func(a, b place) int { return cmp.Compare(a.at, b.at) })
	s.byOffset = make(map[uint32][]byte, len(places))
	var piece []byte
	for len(places) > 0 {
		first, n := places[0].at, 1
		for n < len(places) && places[n].at+places[n].length-first <= loadPiece {
			n++
		}
		piece = extend(piece[:0], int(places[n-1].at+places[n-1].length-first))
		// A damaged sector may lie between the entries. If it lies within one, copyStored reports that.
		if _, err := seg.file.ReadAt(piece, int64(first)); err == nil {
			for _, p := range places[:n] {
				s.byOffset[p.at] = slices.Clone(piece[p.at-first:][:p.length])
			}
		}
		places = places[n:]
	}
}
