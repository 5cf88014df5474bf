package segmentlog

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files/records"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// checkEnd returns an error if the log ends before a batch that was synced (S22). noted is the number in the
// note, and broken are the files without a valid first batch: one of them may be the newest segment.
func (l *Log) checkEnd(noted uint64, broken []*segment) error {
	s := l.segments
	var torn *segment
	for _, seg := range slices.Concat(s.live[max(0, len(s.live)-1):], broken) {
		begun, synced, err := l.behindEnd(seg)
		switch {
		case err != nil:
			return err
		case synced || begun && l.number < noted:
			return seg.damage(seg.end)
		case begun && torn == nil:
			torn = seg
		}
	}
	if l.number < noted {
		return l.shortened(noted)
	}
	if torn != nil {
		s.opts.Logger.Warn("the raft log ends with an incomplete batch, as after a crash: the log continues before it",
			zap.String("file", s.path(torn.name)), zap.Int64("offset", torn.end), zap.Uint64("batch", l.number+1))
	}
	return nil
}

// behindEnd examines what follows the last valid batch of a segment. It reports whether the next batch was
// begun there, and whether a later batch shows that it was synced. Most often there are only zeros, or the
// batches of an earlier use of the file.
func (l *Log) behindEnd(seg *segment) (begun, synced bool, err error) {
	padding := (pageSize - seg.end%pageSize) % pageSize
	if seg.end == 0 {
		padding = pageSize // the first page of a new segment
	}
	next := make([]byte, max(padding, headerSize))
	if err := seg.readAt(next, seg.end); err != nil {
		return false, false, err
	}
	h, _ := readHeader(next)
	begun = h.number == l.number+1 || !bytes.Equal(next[:padding], zeros[:padding])

	size := func(head []byte) int64 {
		if len(head) <= headerSize || opKind(head[headerSize]) != opMove {
			return 0
		}
		h, _ := readHeader(head)
		stamped := (&operations{ops: head[headerSize:]}).stamp()
		if stamped.salt == 0 || stamped.salt != l.stamp.salt && l.number > 0 { // an empty log has no salt yet
			return 0
		}
		if begun = begun || h.number > l.number; stamped.synced <= l.number {
			return 0
		}
		return h.size()
	}
	found, err := records.Format{
		Head: headerSize + maxStampSize, Size: size,
		Valid:  func(batch []byte) bool { _, _, ok := unseal(batch); return ok },
		Likely: func(head []byte, _ int64) bool { return size(head) > 0 },
	}.Next(seg.file, seg.end, seg.size)
	return begun, found.Record != nil, errors.Annotatef(err, "read %s", seg.name)
}

// shortened returns the error for a log that has no trace of its last synced batches.
func (l *Log) shortened(noted uint64) error {
	live := l.segments.live
	if len(live) == 0 {
		return &logstore.CorruptError{Reason: fmt.Sprintf(
			"the log is damaged: %d batches were synced, and all segments are missing or empty", noted)}
	}
	return &logstore.CorruptError{Reason: fmt.Sprintf(
		"the log is damaged: batches %d to %d were synced, and are missing. The segment that follows %s is missing, "+
			"or the disk has lost these writes", l.number+1, noted, live[len(live)-1].name)}
}

// missing returns the error for a segment that the log needs, and whose first batch is damaged or lost.
func (s *segments) missing(seq uint64) error {
	for _, seg := range s.idle {
		if seg.seq == seq {
			return seg.damage(0)
		}
	}
	return errors.Errorf("the log is damaged: segment %d is missing", seq)
}

// damage returns the error for the batch at this offset, which was synced and is damaged.
func (seg *segment) damage(at int64) error {
	data := make([]byte, seg.size-at)
	if err := seg.readAt(data, at); err != nil {
		return err
	}
	if len(data) >= headerSize {
		data = seg.crypt(new([]byte), data, at)
	}
	region, index := suspect(data)
	return &logstore.CorruptError{
		RegionID: region, Index: index,
		Reason: fmt.Sprintf("%s is damaged in the batch at %d, which was synced", seg.name, at),
	}
}

// suspect returns the region and the index of the first entry in a damaged batch that cannot be decoded or
// whose checksum does not fit. If there is none, it returns those of the first operation.
func suspect(data []byte) (region, index uint64) {
	h, ok := readHeader(data)
	if !ok {
		return 0, 0
	}
	o := operations{ops: data[headerSize:min(h.size(), int64(len(data)))]}
	o.stamp()
	for first := true; o.more(); first = false {
		kind, id, at := o.kind(), o.number(), uint64(0)
		switch kind {
		case opState:
			o.bytes(o.number())
		case opAppend, opMove:
			at = o.number()
			for i := range o.number() {
				if b, _, checksum := o.entry(); o.bad || crc32.Checksum(b, castagnoli) != checksum {
					return id, at + i
				}
			}
		case opCompact:
			o.number()
		case opReset, opDestroy:
		case opRecord:
			o.bytes(o.number())
			o.bytes(o.number())
		default:
			return region, index
		}
		if first {
			region, index = id, at
		}
	}
	return region, index
}
