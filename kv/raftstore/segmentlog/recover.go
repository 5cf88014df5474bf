package segmentlog

import (
	"cmp"
	stderrors "errors"
	"io"
	"slices"

	"github.com/pingcap/errors"
)

// recover finds the live segments, applies their batches to the index, and deletes the other segments.
func (l *Log) recover() error {
	s := l.segments
	broken, err := s.findLive()
	if err != nil {
		return err
	}
	var data []byte
	noted, unsure := s.note.read(), int64(0)
	for i, seg := range s.live {
		data = extend(data[:0], int(seg.size))
		if err := seg.readAt(data, 0); err != nil {
			return err
		}
		if unsure, err = l.replay(i, data, noted); err != nil {
			return err
		}
	}
	if err := l.checkEnd(noted, broken); err != nil {
		return err
	}
	s.sealed = true
	if n := len(s.live); n > 0 {
		s.target = max(s.target, min(s.live[n-1].size, s.opts.SegmentBytes))
		if err := s.rewrite(s.live[n-1], data, unsure); err != nil {
			return err
		}
	}
	for _, seg := range s.idle {
		s.remove(seg)
	}
	s.idle = nil
	return nil
}

// rewrite makes the batches of the newest segment, whose content is data, durable from an offset on. A sync
// alone is not enough: if the disk failed to write them, the page cache may still have them, marked clean.
// The log would continue behind batches that are gone after the next boot.
func (s *segments) rewrite(seg *segment, data []byte, from int64) error {
	if from < seg.end {
		to := min((seg.end+pageSize-1)/pageSize*pageSize, seg.size)
		if err := s.writeAt(seg, data[from:to], from); err != nil {
			return errors.Annotatef(err, "write %s", seg.name)
		}
	}
	return s.syncSegment(seg)
}

// replay applies a segment's batches up to the first incomplete one. The first batch of the next segment
// shows whether any is missing. It returns the offset behind the batches up to the noted one.
func (l *Log) replay(i int, data []byte, noted uint64) (unsure int64, _ error) {
	s, seg := l.segments, l.segments.live[i]
	for {
		h, ops, ok := unseal(data[seg.end:])
		if !ok || h.seq != seg.seq {
			return unsure, nil
		}
		if h.number != l.number+1 && i > 0 { // a segment is synced before the next one begins
			return 0, s.live[i-1].damage(s.live[i-1].end)
		}
		if seg.end == 0 {
			if err := s.openStream(seg, ops); err != nil {
				return 0, err
			}
		}
		ops = seg.crypt(&l.batch, data[seg.end:][:h.size()], seg.end)[headerSize:]
		if err := l.index.take(s, seg, seg.end, ops); err != nil {
			return 0, errors.Annotatef(err, "%s, batch %d", seg.name, h.number)
		}
		l.number, l.stamp.salt = h.number, cmp.Or((&operations{ops: ops}).stamp().salt, l.stamp.salt)
		if seg.end += h.size(); h.number <= noted {
			unsure = seg.end
		}
	}
}

// findLive creates the list of live segments from the idle ones: from the oldest segment that the newest
// batch needs, to the one that contains this batch. It returns the files without a valid first batch.
func (s *segments) findLive() (broken []*segment, _ error) {
	bySeq := map[uint64]*segment{}
	var newest *segment
	for _, seg := range s.idle {
		h, ok, err := seg.first()
		if err != nil {
			return nil, err
		}
		if seg.seq = h.seq; !ok {
			broken = append(broken, seg)
			continue
		}
		if bySeq[seg.seq] != nil {
			return nil, errors.Errorf("the log is damaged: %s and %s have the same number", seg.name, bySeq[seg.seq].name)
		}
		bySeq[seg.seq] = seg
		if newest == nil || newest.seq < seg.seq {
			newest = seg
		}
	}
	if newest == nil {
		return broken, nil
	}
	data := make([]byte, newest.size)
	if err := newest.readAt(data, 0); err != nil {
		return nil, err
	}
	last := lastBatch(newest, data)
	s.named = last.oldest
	for seq := last.oldest; seq <= newest.seq; seq++ {
		if bySeq[seq] == nil {
			return nil, s.missing(seq)
		}
		s.live = append(s.live, bySeq[seq])
	}
	s.idle = slices.DeleteFunc(s.idle, func(seg *segment) bool { return slices.Contains(s.live, seg) })
	return broken, nil
}

// lastBatch returns the header of the last complete batch.
func lastBatch(seg *segment, data []byte) (last header) {
	for {
		h, _, ok := unseal(data)
		if !ok || h.seq != seg.seq {
			return last
		}
		last, data = h, data[h.size():]
	}
}

// first returns the header of the first batch, and whether that batch is complete.
func (seg *segment) first() (h header, ok bool, err error) {
	head := make([]byte, min(headerSize, seg.size))
	if err := seg.readAt(head, 0); err != nil {
		return h, false, err
	}
	if h, ok = readHeader(head); !ok || h.size() > seg.size {
		return h, false, nil
	}
	data := make([]byte, h.size())
	if err := seg.readAt(data, 0); err != nil {
		return h, false, err
	}
	_, _, ok = unseal(data)
	return h, ok, nil
}

// readAt reads the bytes at an offset. Those behind the end of the file, which a crash may have shortened,
// are zeros.
func (seg *segment) readAt(b []byte, at int64) error {
	n, err := seg.file.ReadAt(b, at)
	clear(b[n:])
	if err != nil && !stderrors.Is(err, io.EOF) {
		return errors.Annotatef(err, "read %s", seg.name)
	}
	return nil
}
