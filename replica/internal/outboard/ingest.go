package outboard

import (
	"bytes"
	"cmp"
	"context"
	"hash/crc32"
	"io"
	"slices"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// content identifies the parts of a received snapshot. The prefix alone does not: a transfer also carries the
// parts of a snapshot that its sender is still writing.
type content struct {
	prefix string
	size   uint64
	sum    uint32
}

// arrival is a file with received parts. It is settled when it has no users any more.
type arrival struct {
	content
	stub  stub
	users int
}

// Receive writes the parts in a source to the store, so that Ingest can accept that source. It closes the
// source. The files stay until release is called, and after that if a stub refers to them.
func (e *Engine) Receive(ctx context.Context, source engine.Source) (release func(), err error) {
	var written []*arrival
	d := &diverter{from: source, stubOf: func(prefix []byte, read readParts) (stub, error) {
		a, name := &arrival{users: 1}, e.begin(prefix)
		s, err := e.writeFile(name, func(w io.Writer) (err error) {
			a.content, err = read(untilDone{ctx, w})
			return err
		})
		if err != nil {
			e.settle(name)
			return s, err
		}
		a.stub, written = s, append(written, a)
		e.mu.Lock()
		defer e.mu.Unlock()
		e.arrivals = append(e.arrivals, a)
		return s, nil
	}}
	for d.Next() {
	}
	if err := d.Close(); err != nil {
		e.release(written)
		return nil, err
	}
	return func() { e.release(written) }, nil
}

// untilDone is a writer that fails when its context has ended.
type untilDone struct {
	ctx context.Context
	to  io.Writer
}

func (w untilDone) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.to.Write(p)
}

// use returns the file with this content and adds a user to it, or returns nil.
func (e *Engine) use(c content) *arrival {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, a := range e.arrivals {
		if a.content == c {
			a.users++
			return a
		}
	}
	return nil
}

func (e *Engine) release(used []*arrival) {
	var unused []string
	e.mu.Lock()
	for _, a := range used {
		if a.users--; a.users == 0 {
			unused = append(unused, a.stub.name)
		}
	}
	e.arrivals = slices.DeleteFunc(e.arrivals, func(a *arrival) bool { return a.users == 0 })
	e.mu.Unlock()
	e.settle(unused...)
}

// Ingest implements engine.Engine. Parts that Receive has not stored fail like a snapshot whose file is gone:
// nothing changes, and the leader sends another snapshot.
func (e *Engine) Ingest(in engine.Ingestion) error {
	var used []*arrival
	defer func() { e.release(used) }()
	stubOf := func(_ []byte, read readParts) (stub, error) {
		c, err := read(io.Discard)
		a := e.use(c)
		if a == nil {
			return stub{}, cmp.Or(err, snapfile.ErrNotFound)
		}
		used = append(used, a)
		return a.stub, err
	}
	if b, ok := in.Also.(*batch); ok {
		in.Also = b.Batch // an engine accepts only its own batches
	}
	if open := in.Open; open != nil {
		in.Open = func(cf engine.CF) (engine.Source, error) {
			source, err := open(cf)
			if err != nil || source == nil || cf != engine.Default {
				return source, err
			}
			return &diverter{from: source, stubOf: stubOf}, nil
		}
	}
	return e.Engine.Ingest(in)
}

// diverter is a source in which stubs replace the parts of snapshots.
type diverter struct {
	from engine.Source
	// stubOf returns the stub for the parts with a prefix. It calls read once, unless it fails.
	stubOf func(prefix []byte, read readParts) (stub, error)
	// ahead is set if from is already at the next pair, or at its end. valid is the result of its last move.
	ahead, valid bool
	key, value   []byte
	err          error
}

// readParts writes the parts with one prefix to w.
type readParts func(w io.Writer) (content, error)

func (d *diverter) Next() bool {
	if !d.ahead {
		d.valid = d.from.Next()
	}
	d.ahead = false
	if !d.valid {
		return false
	}
	d.key, d.value = d.from.Key(), d.from.Value()
	if prefix := machine.PrefixOf(d.key); prefix != nil {
		d.err = d.divert(slices.Clone(prefix))
	}
	return d.err == nil
}

// divert makes the stub of the parts with this prefix the present pair. If the source ends with an error, the
// parts are incomplete, but then Close fails.
func (d *diverter) divert(prefix []byte) error {
	s, err := d.stubOf(prefix, func(w io.Writer) (content, error) {
		c := content{prefix: string(prefix)}
		for ; d.valid && bytes.HasPrefix(d.from.Key(), prefix); d.valid = d.from.Next() {
			part := d.from.Value()
			c.size, c.sum = c.size+uint64(len(part)), crc32.Update(c.sum, castagnoli, part)
			if _, err := w.Write(part); err != nil {
				return c, err
			}
		}
		return c, nil
	})
	d.key, d.value, d.ahead = prefix, s.encode(), true
	return err
}

func (d *diverter) Key() []byte   { return d.key }
func (d *diverter) Value() []byte { return d.value }
func (d *diverter) Close() error  { return cmp.Or(d.from.Close(), d.err) }
