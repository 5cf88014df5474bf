package outboard

import (
	"bytes"
	"cmp"
	"io"
	"slices"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// Ingest implements engine.Engine.
func (e *Engine) Ingest(in engine.Ingestion) error {
	diverted := &diverter{e: e}
	defer func() { e.settle(diverted.names...) }()
	if b, ok := in.Also.(*batch); ok {
		in.Also = b.Batch // an engine accepts only its own batches
	}
	if open := in.Open; open != nil {
		in.Open = func(cf engine.CF) (engine.Source, error) {
			source, err := open(cf)
			if err != nil || source == nil || cf != engine.Default {
				return source, err
			}
			*diverted = diverter{e: e, from: source, names: diverted.names}
			return diverted, nil
		}
	}
	return e.Engine.Ingest(in)
}

// diverter is a source in which stubs replace the parts of snapshots.
type diverter struct {
	e    *Engine
	from engine.Source
	// ahead is set if from is already at the next pair, or at its end. valid is the result of its last move.
	ahead, valid bool
	key, value   []byte
	// names are those of the files that were begun.
	names []string
	err   error
}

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

// divert writes the parts with this prefix to a file, and makes its stub the present pair. If the source ends
// with an error, the file is incomplete, but then the ingestion fails and no stub refers to it.
func (d *diverter) divert(prefix []byte) error {
	name := d.e.begin(prefix)
	d.names = append(d.names, name)
	s, err := d.e.writeFile(name, func(w io.Writer) error {
		for ; d.valid && bytes.HasPrefix(d.from.Key(), prefix); d.valid = d.from.Next() {
			if _, err := w.Write(d.from.Value()); err != nil {
				return err
			}
		}
		return nil
	})
	d.key, d.value, d.ahead = prefix, s.encode(), true
	return err
}

func (d *diverter) Key() []byte   { return d.key }
func (d *diverter) Value() []byte { return d.value }
func (d *diverter) Close() error  { return cmp.Or(d.err, d.from.Close()) }
