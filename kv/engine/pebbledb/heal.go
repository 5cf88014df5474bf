package pebbledb

import (
	"bytes"
	"context"
	stderrors "errors"
	"os"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Ingest for a range whose old tables are damaged.
//
// A tombstone would hide the damage, but compactions would find it again. Therefore the range is cut out:
// pebble replaces each old table by two that share its file and omit the keys in between. This happens for
// one column family after the other, and a crash between two leaves them in different states. So the caller
// must be able to begin again, and to repeat the writes since then. The data disappears from open snapshots
// too, and they detect this (healed).
//
// To find the ends of the two new tables, pebble reads the old one at the boundaries of the range. If this
// fails, it assumes that there are no keys, and would silently lose keys of other regions. So readBoundaries
// reads the boundaries first. If these are damaged, the whole data is written as a batch after a tombstone,
// which reads no old data.

// heal replaces the ranges of an ingestion whose tables are written.
func (s *staged) heal() error {
	d := s.db
	d.damage.replaced.Add(1)
	var spans []keyrange.Range
	for i := range s.families {
		spans = append(spans, s.families[i].span())
	}
	for _, each := range spans {
		// Pebble cannot cut among the records of one key, or at a raw key that looks like a record. If the hidden
		// damage then stops the compactions, the next start cuts it out with wider bounds (hidden.go).
		if hasSuffix(each.Start) || hasSuffix(each.End) {
			return s.rewrite()
		}
		if err := d.readBoundaries(each); err != nil {
			d.opts.Logger.Warn("damage at the boundary of a range: it is hidden, not cut out", zap.Error(err))
			return s.rewrite()
		}
	}
	d.damage.healed.begin(spans)
	for i := range s.families {
		cut := pebble.KeyRange{Start: spans[i].Start, End: spans[i].End}
		if _, err := d.pdb.IngestAndExcise(context.Background(), s.families[i].paths, nil, nil, cut); err != nil {
			return errors.Annotate(err, "cut out what is damaged")
		}
	}
	d.damage.healed.end()
	d.opts.Logger.Info("a damaged range has been replaced")
	return nil
}

// readBoundaries reads the keys on both sides of the span's ends, in every table that extends beyond the
// span.
func (d *DB) readBoundaries(s keyrange.Range) error {
	levels, err := d.pdb.SSTables(pebble.WithKeyRangeFilter(s.Start, s.End))
	if err != nil {
		return err
	}
	for _, tables := range levels {
		for _, t := range tables {
			if bytes.Compare(t.Smallest.UserKey, s.Start) >= 0 && bytes.Compare(t.Largest.UserKey, s.End) < 0 {
				continue // the whole table is removed
			}
			path := d.opts.FS.PathJoin(d.opts.Dir, t.BackingSSTNum.String()+tableSuffix)
			// If the file is gone, a compaction has read the whole table, so it was intact.
			if err := d.readBoundariesIn(path, s); err != nil && !stderrors.Is(err, os.ErrNotExist) {
				return errors.Annotate(err, path)
			}
		}
	}
	return nil
}

func (d *DB) readBoundariesIn(path string, s keyrange.Range) error {
	return d.withTable(path, sstable.DebugHandlesBlobContext, func(it sstable.Iterator) error { // only keys
		it.SeekLT(s.Start, 0)
		if it.Error() == nil {
			it.SeekGE(s.End, 0)
		}
		return it.Error()
	})
}

// withTable calls read with an iterator over one table's file. blobs determines how it reads values in
// blob files.
func (d *DB) withTable(path string, blobs sstable.TableBlobContext, read func(sstable.Iterator) error) error {
	return d.withTableReader(path, func(table *sstable.Reader) (err error) {
		it, err := table.NewIter(sstable.NoTransforms, nil, nil, blobs)
		if err != nil {
			return err
		}
		defer func() { err = firstError(err, it.Close()) }()
		return read(it)
	})
}

// withTableReader calls read with a reader of one table's file.
func (d *DB) withTableReader(path string, read func(*sstable.Reader) error) (err error) {
	file, err := d.opts.FS.Open(path)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return firstError(err, file.Close())
	}
	table, err := sstable.NewReader(context.Background(), readable, d.popts.MakeReaderOptions())
	if err != nil {
		return err // NewReader has closed the file
	}
	defer func() { err = firstError(err, table.Close()) }()
	return read(table)
}

// maxRewrite limits the memory that rewrite uses. It exceeds the largest region of the default settings.
const maxRewrite = 1 << 30

// rewrite writes the content of the tables as one batch. It needs memory, and writes everything twice.
func (s *staged) rewrite() (err error) {
	b := s.db.pdb.NewBatch()
	defer func() { err = firstError(err, b.Close()) }()
	for i := range s.families {
		f := &s.families[i]
		if err := b.DeleteRange(f.span().Start, f.span().End, nil); err != nil {
			return err
		}
		for _, path := range f.paths {
			err := s.db.withTable(path, sstable.AssertNoBlobHandles, func(it sstable.Iterator) error {
				for kv := it.First(); kv != nil && b.Len() < maxRewrite; kv = it.Next() {
					value, _, err := kv.Value(nil)
					if err == nil {
						err = b.Set(kv.K.UserKey, value, nil)
					}
					if err != nil {
						return err
					}
				}
				return it.Error()
			})
			if err != nil {
				return err
			}
		}
	}
	if b.Len() >= maxRewrite {
		return errors.Errorf("the range is damaged, and what is to replace it takes more than %d bytes", maxRewrite)
	}
	return b.Commit(s.db.writeOptions(true))
}
