package snapfile

import (
	"hash/crc32"
	"sync"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
)

const (
	// partSize is the length of a block that has a part of a table, except the last part: one message each.
	partSize = 1 << 20
	// partsAhead is the number of parts that may wait to be sent.
	partsAhead = 16
)

// packing makes a snapshot's tables, concurrently with the stream that sends them.
type packing struct {
	// parts is closed after the last part, or after an error, which is in err. spare returns the memory of sent
	// parts.
	parts chan []byte
	spare chan []byte
	quit  chan struct{}
	err   error
	// pace precedes each write of a lane. If only the sending waited for it, the lanes would run at full speed
	// until partsAhead parts are ready.
	pace Pace
	// sections are complete when parts is closed; section is the index of the one in progress.
	sections [len(engine.DataCFs)]section
	section  int
	lanes    [engine.TableLanes]lane
	// next is locked by the lane that sends the file's next block, which begins at offset.
	next   sync.Mutex
	offset int64
}

// lane receives the engine's tables of one lane. It belongs to one goroutine until parts is closed.
type lane struct {
	*packing
	number int
	// block is nil before its first byte. sum is its payload's checksum, computed while the written bytes are
	// still in the CPU's cache.
	block []byte
	sum   uint32
}

// SendTables makes the stream send tables instead of pairs, if the held snapshot's engine makes tables of the
// form that the receiver accepts. It must be called before the first Next, once.
func (s *Stream) SendTables(form string) {
	packer, ok := s.held.snap.(engine.Packer)
	if !ok || packer.TableForm() != form {
		return
	}
	p := newPacking(int64(len(magic)+headerLen+len(s.held.encoded)), s.held.pace)
	s.packing = p
	region := s.held.region
	go func() { // joined by stop
		defer close(p.parts)
		p.err = p.pack(packer, engine.Range{Start: region.StartKey, End: region.EndKey})
	}()
}

func newPacking(offset int64, pace Pace) *packing {
	p := &packing{
		parts: make(chan []byte, partsAhead), spare: make(chan []byte, partsAhead+engine.TableLanes+1),
		quit: make(chan struct{}), offset: offset, pace: pace,
	}
	for i := range p.lanes {
		p.lanes[i] = lane{packing: p, number: i}
	}
	return p
}

func (p *packing) pack(packer engine.Packer, all engine.Range) error {
	var sinks [engine.TableLanes]engine.TableSink
	for i := range p.lanes {
		sinks[i] = &p.lanes[i]
	}
	for i, cf := range engine.DataCFs {
		at := &p.sections[i]
		p.section, at.CF, at.start = i, cf, p.offset
		packed, err := packer.Pack(cf, all, sinks)
		if err != nil {
			return err
		}
		at.Pairs, at.Bytes = packed.Pairs, packed.Bytes
	}
	return nil
}

// Write puts a table's next bytes into blocks.
func (l *lane) Write(b []byte) error {
	select {
	case <-l.quit: // at a slow pace, stop would wait long for the end of the block
		return errStopped
	default:
	}
	if err := l.pace(len(b)); err != nil {
		return err
	}
	for len(b) > 0 {
		if len(l.block) == partSize {
			if err := l.hand(false); err != nil {
				return err
			}
		}
		l.begin()
		n := min(len(b), partSize-len(l.block))
		l.block = append(l.block, b[:n]...)
		l.sum = crc32.Update(l.sum, castagnoli, b[:n])
		b = b[n:]
	}
	return nil
}

// EndTable sends the table's last part.
func (l *lane) EndTable() error {
	l.begin()
	return l.hand(true)
}

// begin allocates a block if there is none.
func (l *lane) begin() {
	if l.block != nil {
		return
	}
	l.sum = 0
	select {
	case b := <-l.spare:
		l.block = b[:headerLen]
	default:
		l.block = make([]byte, headerLen, partSize)
	}
}

// hand passes the block to the stream. Its position in the file is known only now.
func (l *lane) hand(last bool) error {
	block := l.block
	l.block = nil
	l.next.Lock()
	defer l.next.Unlock()
	h := partHeader(l.offset, tableKind(engine.DataCFs[l.section], l.number, last), len(block)-headerLen, l.sum)
	copy(block, h[:])
	select {
	case l.parts <- block:
		l.offset += int64(len(block))
		return nil
	case <-l.quit:
		return errStopped
	}
}

var errStopped = errors.New("the stream has been closed")

// reuse keeps memory for a later block.
func (p *packing) reuse(b []byte) {
	if cap(b) < partSize {
		return
	}
	select {
	case p.spare <- b:
	default:
	}
}

// stop ends the packing.
func (p *packing) stop() {
	close(p.quit)
	for range p.parts { // until it is closed
	}
}

// nextPart appends the next part of a table, or the footer after the last part. If b is empty, the part's own
// memory replaces it.
func (s *Stream) nextPart(b []byte) ([]byte, error) {
	p := s.packing
	block, more := <-p.parts
	switch {
	case !more && p.err != nil:
		return b, errors.Trace(p.err)
	case !more:
		s.footer.sections, s.ended = p.sections, true
		return s.put(b, kindFooter, s.footer.encode())
	}
	s.offset += int64(len(block))
	if len(b) == 0 {
		p.reuse(b)
		return block, nil
	}
	b = append(b, block...)
	p.reuse(block)
	return b, nil
}
