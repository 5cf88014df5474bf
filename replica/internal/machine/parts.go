package machine

import (
	"io"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
)

// A state is stored in parts, under keys with a common prefix and the number of the part.

const (
	// PartSize is the size of a snapshot's parts.
	PartSize = 256 << 10
	// syncedParts is the number of parts after which a writer waits for the disk. Otherwise a large snapshot
	// would fill all memtables, and the engine would stop the writes of all groups.
	syncedParts = 4
)

// Keeper is an engine that keeps the parts of snapshots elsewhere. Its iterators return them like other
// pairs.
type Keeper interface {
	// Keep stores what write writes as the parts with this prefix.
	Keep(prefix []byte, write func(io.Writer) error) error
}

// partWriter writes a state into the engine.
type partWriter struct {
	from *Applier
	// keeper, unless nil, receives the parts instead of the engine.
	keeper io.Writer
	engine engine.Engine
	cf     engine.CF
	prefix []byte
	// blocks is set if commands wait for this writer. Then its progress is that of the Applier.
	blocks      bool
	parts, size uint64
	buf         []byte
	// err is the first error. It is kept because the state machine may ignore it.
	err error
}

// writeAll stores all that write writes.
func (w *partWriter) writeAll(write func(io.Writer) error) error {
	if err := write(w); err != nil {
		return err
	}
	if w.err == nil {
		w.err = w.flush()
	}
	return w.err
}

// writeSnapshot is like writeAll, but uses a Keeper if the engine is one.
func (w *partWriter) writeSnapshot(write func(io.Writer) error) error {
	keeper, ok := w.engine.(Keeper)
	if !ok {
		return w.writeAll(write)
	}
	return keeper.Keep(w.prefix, func(to io.Writer) error {
		w.keeper = to
		return w.writeAll(write)
	})
}

// Write implements io.Writer.
func (w *partWriter) Write(p []byte) (n int, err error) {
	if w.blocks {
		w.from.moved.Add(1)
	}
	for len(p) > 0 && w.err == nil {
		room := min(PartSize-len(w.buf), len(p))
		w.buf = append(w.buf, p[:room]...)
		n, p = n+room, p[room:]
		if w.from.interrupted.Load() {
			w.err = errInterrupted
		} else if len(w.buf) == PartSize {
			w.err = w.flush()
		}
	}
	return n, w.err
}

func (w *partWriter) flush() error {
	part := w.buf
	w.size, w.buf = w.size+uint64(len(part)), part[:0]
	if w.keeper != nil {
		_, err := w.keeper.Write(part)
		return err
	}
	batch := w.engine.NewBatch()
	defer func() { _ = batch.Close() }()
	batch.Put(w.cf, PartKey(w.prefix, w.parts), part)
	w.parts++
	return batch.Commit(w.parts%syncedParts == 0)
}

// readParts passes the content of parts with this size to read.
func (a *Applier) readParts(snap engine.Snapshot, cf engine.CF, parts engine.IterOptions, size uint64,
	read func(io.Reader) error,
) (err error) {
	it, err := snap.NewIterator(cf, parts)
	if err != nil {
		return err
	}
	r := &partReader{to: a, it: it, left: size}
	defer func() {
		if closed := it.Close(); closed != nil {
			err = closed // the reason why the parts ended early
		}
	}()
	if err := read(r); r.err == nil {
		return err
	}
	return r.err
}

// partReader reads a state from the engine.
type partReader struct {
	to     *Applier
	it     engine.Iterator
	begun  bool
	unread []byte
	// left is the number of bytes that are not read.
	left uint64
	// err is the first error. It is kept because the state machine may ignore it.
	err error
}

// Read implements io.Reader.
func (r *partReader) Read(p []byte) (int, error) {
	r.to.moved.Add(1)
	if r.to.interrupted.Load() {
		r.err = errInterrupted
	}
	for len(r.unread) == 0 && r.err == nil {
		if r.left == 0 {
			return 0, io.EOF
		}
		more := false
		if r.begun {
			more = r.it.Next()
		} else {
			more, r.begun = r.it.SeekGE(nil), true
		}
		if more {
			r.unread = r.it.Value()
		} else {
			r.err = errors.Errorf("the last %d bytes are missing", r.left)
		}
	}
	if r.err != nil {
		return 0, r.err
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	r.left -= min(r.left, uint64(n))
	return n, nil
}
