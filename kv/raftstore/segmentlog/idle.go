package segmentlog

import (
	"slices"
	"time"

	"github.com/pingcap/errors"
)

// Garbage collection without writes. Write collects garbage as a part of its batches, so a log that is
// compacted and then left alone would keep its segments, and so would the log of a store that is too full to
// accept writes.

// collectBatch is the number of bytes that Collect moves in one batch. A Write waits for at most one.
const collectBatch = 256 << 10

// SetFull sets whether the disk is full. The log then creates the smallest segments, and keeps no idle ones.
func (l *Log) SetFull(full bool) { l.segments.tight.Store(full) }

// collectEvery is the interval at which KeepCollecting calls Collect.
const collectEvery = 2 * time.Second

// KeepCollecting calls Collect regularly, until stop is closed or the log fails. room is called only while
// the disk is full.
func (l *Log) KeepCollecting(room func() uint64, stop <-chan struct{}) error {
	ticker := time.NewTicker(collectEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-stop:
			return nil
		}
		left := uint64(0)
		if l.segments.tight.Load() {
			left = room()
		}
		if err := l.Collect(left, stop); err != nil {
			return err
		}
	}
}

// Collect frees the segments that the log does not need. It does nothing if the log was written to since the
// last call, unless the disk is full or a segment is stale. On a full disk it copies live data only if that
// takes at most room bytes before it frees a segment. It returns early when stop is closed. After an error
// the log accepts nothing more.
func (l *Log) Collect(room uint64, stop <-chan struct{}) error {
	for {
		more, err := l.collectStep(room)
		if err != nil || !more {
			return err
		}
		select {
		case <-stop:
			return nil
		default:
		}
	}
}

// collectStep writes at most one batch, and reports whether it did.
func (l *Log) collectStep(room uint64) (wrote bool, err error) {
	l.writing.Lock()
	defer l.writing.Unlock()
	s, idle := l.segments, l.collect.seen == l.number
	full := s.tight.Load()
	defer func() { l.collect.seen = l.number }()
	if l.fault != nil || len(s.live) == 0 || !idle && !full && !s.anyStale() {
		return false, l.fault
	}
	move := s.wasteful(l.index.bytes) || s.anyStale()
	if full {
		s.target = s.nextSize() // a large next segment would make the disk full again as soon as it has room
		s.dropLargeSpare()
		move = total(s.live) > 2*l.index.bytes+3*s.nextSize() && l.index.bytesIn(s.live[0]) <= room
	}
	if !s.dirty {
		s.release(l.index.bytes)
	}
	l.begin()
	switch {
	case move && len(s.live) == 1:
		s.sealed = true // the batch begins a new segment, to which the data can move
	case move:
		if l.fault = l.moveOldest(collectBatch); l.fault != nil {
			return false, errors.Annotate(l.fault, "collect the raft log")
		}
	case len(s.freed) == 0 || !s.dirty && s.freed[0].seq < s.named: // or a reader still uses the segment
		for _, seg := range s.live {
			seg.survivors = nil // an idle log needs no memory for them
		}
		l.measure()
		return false, nil
	}
	l.op(opCompact, 0, 0) // changes nothing: a segment is free only after a batch that does not name it
	return true, l.commit(true)
}

// Retire makes all present segments stale, so that the entries that are no longer live leave the files.
// Collect and Write then replace them. A restart forgets the request.
func (l *Log) Retire() {
	l.writing.Lock()
	defer l.writing.Unlock()
	s := l.segments
	if l.fault != nil || len(s.live) == 0 {
		return
	}
	s.retired, s.sealed = s.live[len(s.live)-1].seq, true
	for _, seg := range s.idle {
		s.remove(seg)
	}
	s.idle = nil
	s.prepare()
}

// Retiring reports whether a retired segment is left.
func (l *Log) Retiring() bool {
	l.writing.Lock()
	defer l.writing.Unlock()
	left := slices.Concat(l.segments.freed, l.segments.live)
	return len(left) > 0 && left[0].seq <= l.segments.retired
}

// dropLargeSpare gives up a prepared segment that is larger than the next one should be.
func (s *segments) dropLargeSpare() {
	if s.spare == nil || s.spare.size <= s.nextSize() {
		return
	}
	if ready := s.spare.soon(1); ready.err == nil {
		s.remove(ready.seg)
	}
	s.spare = nil
}

// bytesIn returns the size of the live entries in a segment.
func (x *index) bytesIn(seg *segment) (size uint64) {
	for _, p := range x.placesIn(seg) {
		size += uint64(p.length)
	}
	return size
}

// placesIn returns the places of the live entries in a segment, in any order.
func (x *index) placesIn(seg *segment) (places []place) {
	for _, g := range x.groups { // order-free: the callers sort or add them
		for _, p := range g.entries {
			if uint64(p.seq) == seg.seq && p.length > 0 {
				places = append(places, p)
			}
		}
	}
	return places
}
