package segmentlog

import (
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/encryption"
)

// Encryption is a part of the batch format. A cipher in the file system would be broken here: the prepared
// zeros and the padding of each batch would put the keystream itself on the disk, just where the next batch
// goes, and a recycled segment would use it again.
//
// So each use of a segment has a stream of its own, whose label follows the stamp of its first batch. Only
// the operations behind stamp and label are encrypted, by their offset in the segment. The batch's checksum
// covers the ciphertext, so recovery tells a torn tail from damage without a key.
//
// S28: no keystream covers two texts. The label is random, because the numbers of segments and batches recur
// after a crash. Within one use, an offset gets one text: a repeated write has the same bytes, a failed one
// ends the log, and a start never appends to an old segment.

// label reads the label behind a batch's stamp; it is nil if there is none.
func (o *operations) label() []byte {
	if !o.more() || opKind(o.ops[o.at]) != opLabel {
		return nil
	}
	o.at++
	label, _ := o.bytes(encryption.LabelSize)
	return label
}

// beginStream adds a new label to the batch, which is the first of a segment. It returns nil without
// encryption.
func (l *Log) beginStream() *encryption.Stream {
	stream := l.segments.opts.Keys.NewStream()
	if stream != nil {
		l.batch = slices.Insert(l.batch, l.begun, append([]byte{byte(opLabel)}, stream.Label()...)...)
	}
	return stream
}

// openStream finds the stream of a segment in the operations of its first batch.
func (s *segments) openStream(seg *segment, ops []byte) (err error) {
	o := operations{ops: ops}
	o.stamp()
	if label := o.label(); label != nil {
		seg.stream, err = s.opts.Keys.OpenStream(label)
	}
	return errors.Annotate(err, seg.name)
}

// encrypt returns the ciphertext of the batch for the end of a segment. For a direct write, encryption takes
// the place of the copy into aligned memory.
func (l *Log) encrypt(seg *segment) *[]byte {
	if f, ok := seg.file.(*directFile); ok && len(l.batch) > maxDurableWrite {
		l.ciphertext = f.place(&l.aligned, seg.end, len(l.batch))
	}
	seg.crypt(&l.ciphertext, l.batch, seg.end)
	return &l.ciphertext
}

// crypt encrypts or decrypts the batch at an offset of the segment. It returns the result in buf, or the
// batch itself if the segment is not encrypted.
func (seg *segment) crypt(buf *[]byte, batch []byte, at int64) []byte {
	if seg.stream == nil {
		return batch
	}
	o := operations{ops: batch[headerSize:]}
	o.stamp()
	if at == 0 { // in later batches, ciphertext follows the stamp
		o.label()
	}
	clearBytes := headerSize + o.at
	*buf = extend(append((*buf)[:0], batch[:clearBytes]...), len(batch)-clearBytes)
	seg.stream.XOR((*buf)[clearBytes:], batch[clearBytes:], at+int64(clearBytes))
	return *buf
}

// stale reports whether a segment is retired, or does not follow the settings of encryption. Its live data
// must move, even in an idle log, and it is deleted instead of recycled, because its end would stay on the
// disk.
func (s *segments) stale(seg *segment) bool {
	_, stale := s.opts.Keys.Classify(seg.stream.Key())
	return stale || seg.seq <= s.retired
}

// anyStale reports whether a live segment is stale. It need not be the oldest one: encryption may have been
// off for a moment.
func (s *segments) anyStale() bool {
	return s.live[0].seq <= s.retired || s.opts.Keys.Saved() && slices.ContainsFunc(s.live, s.stale)
}

// Stale returns the size of the segments that the log must still replace to follow the settings of
// encryption. It waits for a write in progress.
func (l *Log) Stale() (sizes encryption.Sizes) {
	l.writing.Lock()
	defer l.writing.Unlock()
	s := l.segments
	for _, seg := range slices.Concat(s.live, s.freed) {
		if class, stale := s.opts.Keys.Classify(seg.stream.Key()); stale {
			sizes[class] += uint64(seg.size)
		}
	}
	return sizes
}
