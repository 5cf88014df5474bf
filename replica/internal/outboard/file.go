package outboard

import (
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// A file has the parts of one snapshot, each followed by its checksum. All but the last one have
// machine.PartSize bytes. So a reader checks each part before a state machine or another host sees it.

// stub is the value that stands for the parts in the engine.
type stub struct {
	// size is that of all parts, without the checksums.
	size uint64
	name string
}

func (s stub) encode() []byte { return append(binary.BigEndian.AppendUint64(nil, s.size), s.name...) }

func decodeStub(b []byte) (stub, error) {
	if len(b) <= 8 {
		return stub{}, errors.Errorf("the reference to a snapshot has %d bytes", len(b))
	}
	return stub{binary.BigEndian.Uint64(b), string(b[8:])}, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum covers the place of a part too, so that a part of another file or position counts as damaged.
func checksum(name string, number uint64, part []byte) uint32 {
	place := binary.BigEndian.AppendUint64([]byte(name), number)
	return crc32.Update(crc32.Checksum(place, castagnoli), castagnoli, part)
}

// writeFile commits a file with what write writes, or aborts it.
func (e *Engine) writeFile(name string, write func(io.Writer) error) (stub, error) {
	to, err := e.store.Create(name)
	if err != nil {
		return stub{}, e.failed(err, "cannot create %s", name)
	}
	complete := false
	defer func() {
		if !complete { // also after a panic of the state machine
			_ = e.failed(to.Abort(), "cannot abort %s", name)
		}
	}()
	w := &fileWriter{e: e, to: to, stub: stub{name: name}}
	if err := write(w); err != nil {
		return stub{}, err
	}
	if err := w.flush(); err != nil {
		return stub{}, err
	}
	complete = true
	return w.stub, e.failed(to.Commit(), "has failed to commit %s", name)
}

// fileWriter divides bytes into parts.
type fileWriter struct {
	e  *Engine
	to io.Writer
	stub
	part []byte
}

func (w *fileWriter) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		room := min(machine.PartSize-len(w.part), len(p)-n)
		w.part = append(w.part, p[n:n+room]...)
		n += room
		if len(w.part) == machine.PartSize {
			err = w.flush()
		}
	}
	return n, err
}

func (w *fileWriter) flush() error {
	if len(w.part) == 0 {
		return nil
	}
	sum := checksum(w.name, w.size/machine.PartSize, w.part)
	w.size += uint64(len(w.part))
	sealed := binary.BigEndian.AppendUint32(w.part, sum)
	w.part = sealed[:0]
	n, err := w.to.Write(sealed)
	if err == nil && n < len(sealed) {
		err = io.ErrShortWrite
	}
	return w.e.failed(err, "has failed a write to %s", w.name)
}

// fileReader reads and checks the parts of a file.
type fileReader struct {
	e    *Engine
	from io.ReadCloser
	stub
	// parts is the number of parts that were read.
	parts uint64
	buf   []byte
}

func (e *Engine) openFile(s stub) (*fileReader, error) {
	from, err := e.store.Open(s.name)
	if err != nil {
		return nil, e.failed(err, "cannot open %s", s.name)
	}
	return &fileReader{e: e, from: from, stub: s, buf: make([]byte, min(s.size, machine.PartSize)+crc32.Size)}, nil
}

// next returns the next part, which is valid until the next call, or nil after the last one.
func (r *fileReader) next() ([]byte, error) {
	offset := r.parts * machine.PartSize
	if offset >= r.size {
		return nil, nil
	}
	n := min(r.size-offset, machine.PartSize)
	if _, err := io.ReadFull(r.from, r.buf[:n+crc32.Size]); err != nil {
		if err == io.EOF { // a state machine would take it for the regular end
			err = io.ErrUnexpectedEOF
		}
		return nil, r.e.failed(err, "cannot read part %d of %s", r.parts, r.name)
	}
	if binary.BigEndian.Uint32(r.buf[n:]) != checksum(r.name, r.parts, r.buf[:n]) {
		return nil, r.e.failed(errChecksum, "has returned damaged bytes in part %d of %s", r.parts, r.name)
	}
	r.parts++
	return r.buf[:n], nil
}

var errChecksum = errors.NewNoStackError("wrong checksum")

func (r *fileReader) close() error { return r.e.failed(r.from.Close(), "cannot close %s", r.name) }
