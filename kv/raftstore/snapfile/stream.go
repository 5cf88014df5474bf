package snapfile

import (
	"encoding/binary"
	"io"
	"slices"

	"github.com/golang/snappy"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/engine"
)

// Stream produces the file of a held snapshot, block by block, for one receiver. The file is never on the
// sender's disk. Not for concurrent use.
type Stream struct {
	held *held
	// open returns the pairs of a column family; release is called once, at the end.
	open    func(engine.CF) (engine.Source, error)
	release func() error
	// offset is the offset of the next block in the file.
	offset int64
	footer footer
	// section is the index of the column family that is being read, pairs its pairs. more is set while there is
	// a pair to send.
	section int
	pairs   engine.Source
	more    bool
	block   []byte // pairs, before compression
	read    []byte // bytes that Read has produced and not yet returned
	packing *packing
	ended   bool
	closed  bool
}

// OpenToSend begins to produce the snapshot that is held under that key. The caller closes the stream; the
// snapshot may be deleted before that. It returns ErrNotFound when there is none.
func (m *Manager) OpenToSend(key Key) (*Stream, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.held[key]
	if h == nil {
		return nil, errors.Annotatef(ErrNotFound, "%+v", key)
	}
	h.users++
	return newStream(h, h.open, func() error { return m.giveBack(h) }), nil
}

// NewStream returns a stream of a file with the pairs that open returns, instead of a held snapshot. The
// pairs of each column family must be sorted and within the region's range. The file's key contains only the
// region's ID. pace may be nil.
func NewStream(region *metapb.Region, open func(engine.CF) (engine.Source, error), pace Pace) (*Stream, error) {
	h, err := newHeld(Key{RegionID: region.GetId()}, region, pace)
	if err != nil {
		return nil, err
	}
	return newStream(h, open, func() error { return nil }), nil
}

func newStream(h *held, open func(engine.CF) (engine.Source, error), release func() error) *Stream {
	return &Stream{held: h, open: open, release: release, footer: footer{key: h.key}}
}

// Next appends the next block to b, and before the first block the file's magic bytes. It may return other
// memory, and then reuses that of b. When the file is complete it appends nothing and returns io.EOF. It
// waits for the snapshot's pace, and returns the errors of pace and of the engine.
func (s *Stream) Next(b []byte) ([]byte, error) {
	switch {
	case s.ended:
		return b, io.EOF
	case s.offset == 0:
		s.offset = int64(len(magic))
		return s.put(append(b, magic...), kindRegion, s.held.encoded)
	case s.packing != nil:
		return s.nextPart(b)
	}
	for ; s.section < len(engine.DataCFs); s.section++ {
		if err := s.enter(); err != nil {
			return b, err
		}
		if s.more {
			return s.putPairs(b)
		}
		if err := s.leave(); err != nil {
			return b, err
		}
	}
	s.ended = true
	return s.put(b, kindFooter, s.footer.encode())
}

// enter opens the section's column family, unless it is open.
func (s *Stream) enter() (err error) {
	if s.pairs != nil {
		return nil
	}
	at := &s.footer.sections[s.section]
	at.CF, at.start = engine.DataCFs[s.section], s.offset
	if s.pairs, err = s.open(at.CF); err != nil {
		return errors.Trace(err)
	}
	s.more = s.pairs.Next()
	return nil
}

// leave closes the column family; it returns the error that ended the iteration early, if any.
func (s *Stream) leave() error {
	pairs := s.pairs
	s.pairs = nil
	return errors.Trace(pairs.Close())
}

// putPairs appends a block of the next pairs, compressed if that makes it clearly smaller.
func (s *Stream) putPairs(b []byte) ([]byte, error) {
	if err := s.fill(); err != nil {
		return b, err
	}
	cf := byte(s.footer.sections[s.section].CF)
	begin := len(b)
	b = slices.Grow(b, headerLen+snappy.MaxEncodedLen(len(s.block)))
	packed := snappy.Encode(b[begin+headerLen:cap(b)], s.block)
	if len(packed) >= len(s.block)/8*7 {
		return s.put(b, kindData+cf, s.block)
	}
	if err := s.held.pace(len(packed)); err != nil {
		return b, err
	}
	h := header(s.offset, kindPacked+cf, packed)
	s.offset += int64(headerLen + len(packed))
	copy(b[begin:begin+headerLen], h[:])
	return b[:begin+headerLen+len(packed)], nil
}

// fill fills the block with the next pairs, at least one.
func (s *Stream) fill() error {
	s.block = s.block[:0]
	count := &s.footer.sections[s.section].CFMeta
	for s.more && len(s.block) < blockTarget {
		key, value := s.pairs.Key(), s.pairs.Value()
		if len(key)+len(value) > maxPairSpace {
			return errors.Errorf("%v has %d bytes with its value, the limit is %d",
				userdata.Key(key), len(key)+len(value), maxPairSpace)
		}
		s.block = binary.AppendUvarint(s.block, uint64(len(key)))
		s.block = binary.AppendUvarint(s.block, uint64(len(value)))
		s.block = append(append(s.block, key...), value...)
		count.Pairs++
		count.Bytes += uint64(len(key) + len(value))
		s.more = s.pairs.Next()
	}
	return nil
}

// put appends a block.
func (s *Stream) put(b []byte, kind byte, payload []byte) ([]byte, error) {
	if err := s.held.pace(len(payload)); err != nil {
		return b, err
	}
	h := header(s.offset, kind, payload)
	s.offset += int64(headerLen + len(payload))
	return append(append(b, h[:]...), payload...), nil
}

// Read returns the file as plain bytes.
func (s *Stream) Read(p []byte) (int, error) {
	if len(s.read) == 0 {
		var err error
		if s.read, err = s.Next(s.read[:0]); err != nil {
			return 0, err
		}
	}
	n := copy(p, s.read)
	s.read = s.read[n:]
	return n, nil
}

// Meta describes the file, once all of it has been read.
func (s *Stream) Meta() Meta {
	return Meta{Key: s.held.key, Region: s.held.region, Size: uint64(s.offset), CFs: s.footer.cfs()}
}

// Close releases the snapshot. It may be called twice.
func (s *Stream) Close() error {
	if s.closed {
		return nil
	}
	s.closed, s.ended = true, true
	var err error
	if s.pairs != nil {
		err = s.leave()
	}
	if s.packing != nil {
		s.packing.stop()
	}
	if given := s.release(); err == nil {
		err = given
	}
	return err
}
