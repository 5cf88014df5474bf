//go:build badger

package badgerdb

import (
	"bytes"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Ingest reads the sources into one batch, commits it, and then commits Also. Badger could import tables, but
// it has no range tombstone that could be imported with them. If a source fails, nothing has changed.
func (d *DB) Ingest(in engine.Ingestion) error {
	if err := d.usable(); err != nil {
		return err
	}
	b := &batch{db: d}
	for cf := engine.CF(0); cf < engine.NumCFs; cf++ {
		r, ok := in.Replace[cf]
		if !ok || len(r.End) > 0 && bytes.Compare(r.Start, r.End) >= 0 {
			continue
		}
		b.DeleteRange(cf, r.Start, r.End)
		if err := b.addSource(cf, r, in.Open); err != nil {
			return errors.Annotatef(err, "ingest: column family %s", cf)
		}
	}
	if err := b.Commit(true); err != nil {
		return err
	}
	if in.Also != nil {
		return in.Also.Commit(true)
	}
	return nil
}

func (b *batch) addSource(cf engine.CF, r engine.Range, open func(engine.CF) (engine.Source, error)) (err error) {
	if open == nil {
		return nil
	}
	src, err := open(cf)
	if err != nil || src == nil {
		return err
	}
	defer func() { err = firstError(err, src.Close()) }()
	return r.Each(src, func(key, value []byte) error {
		b.Put(cf, key, value)
		if b.size > MaxBatchBytes {
			return &LimitError{"batch", int64(b.size), MaxBatchBytes}
		}
		return nil
	})
}
