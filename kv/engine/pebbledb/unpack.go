package pebbledb

import (
	"bytes"
	"context"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/engine"
)

// Tables that another engine packed are written as they arrive, and opened when they are complete. Their
// properties must fit the range and the previous tables. The transport has already verified that their blocks
// are unchanged.

var _ engine.TableStaged = (*staged)(nil)

// comingTable is a table that arrives in parts. Between two tables it has no file.
type comingTable struct {
	file *tableFile
	path string
}

func (c *comingTable) abort() {
	if c.file != nil {
		_ = c.file.Close() // it will not be read
		c.file = nil
	}
}

// PutTable adds a part.
func (s *staged) PutTable(cf engine.CF, lane int, part []byte, end bool) error {
	if lane < 0 || lane >= len(s.came) {
		return errors.Errorf("a table of lane %d, where there are %d", lane, len(s.came))
	}
	f, err := s.advanceTo(cf)
	if err == nil && s.made != nil {
		err = errors.Errorf("a table of column family %s, of which pairs have come", cf)
	}
	if err != nil {
		return err
	}
	table := &s.came[lane]
	if table.file == nil {
		f.packed = true
		if table.file, table.path, err = s.create(); err != nil {
			return err
		}
	}
	if _, err := table.file.Write(part); err != nil || !end {
		return err
	}
	file, path := table.file, table.path
	table.file = nil
	s.afterTheOneBefore(func() error {
		if err := firstError(file.Sync(), file.Close()); err != nil {
			return err
		}
		if err := s.db.withTableReader(path, func(t *sstable.Reader) error { return f.admit(lane, t) }); err != nil {
			return errors.Annotatef(err, "a table that came for column family %s", f.cf)
		}
		return nil
	})
	return nil
}

// Packed returns the counts of a column family's tables.
func (s *staged) Packed(cf engine.CF) engine.Packed {
	for i := range s.families {
		if s.families[i].cf == cf {
			return s.families[i].counts
		}
	}
	return engine.Packed{}
}

// whole returns an error unless the received tables replace the whole range: each lane must begin where the
// previous one ends.
func (f *family) whole() error {
	if !f.packed {
		return nil
	}
	all := f.span()
	due := all.Start
	for _, lane := range f.covered {
		if lane.End == nil {
			continue
		}
		if !bytes.Equal(lane.Start, due) {
			return errors.Errorf("the tables that came for column family %s go on at %v, not at %v",
				f.cf, userdata.Key(lane.Start), userdata.Key(due))
		}
		due = lane.End
	}
	if !bytes.Equal(due, all.End) {
		return errors.Errorf("the tables that came for column family %s end at %v, not at %v",
			f.cf, userdata.Key(due), userdata.Key(all.End))
	}
	return nil
}

// admit checks that a table begins where the previous one of its lane ended, lies within the range, and
// contains only pairs and a tombstone that covers them.
func (f *family) admit(lane int, table *sstable.Reader) error {
	ctx := context.Background()
	props, err := table.ReadPropertiesBlock(ctx, nil)
	if err != nil {
		return err
	}
	if props.NumRangeDeletions != 1 || props.NumDeletions != 1 || props.NumMergeOperands+props.NumRangeKeys() != 0 {
		return errors.Errorf("it holds %d deletions (of ranges: %d), %d merges, %d range keys; one deletion of its range is what it may",
			props.NumDeletions, props.NumRangeDeletions, props.NumMergeOperands, props.NumRangeKeys())
	}
	covers, err := tombstone(table)
	if err != nil {
		return err
	}
	covered, all := &f.covered[lane], f.span()
	if covered.End != nil && !bytes.Equal(covers.Start, covered.End) {
		return errors.Errorf("it replaces %v, where a part of %v from its start on is due",
			userdata.Range(covers.Start, covers.End), userdata.Range(covered.End, all.End))
	}
	if bytes.Compare(covers.Start, all.Start) < 0 || bytes.Compare(covers.End, all.End) > 0 {
		return errors.Errorf("it replaces %v, which is no part of %v",
			userdata.Range(covers.Start, covers.End), userdata.Range(all.Start, all.End))
	}
	if err := within(table, covers); err != nil {
		return err
	}
	pairs := props.NumEntries - 1
	f.counts.Pairs += pairs
	// The raw size of a pair's key includes its trailer of eight bytes and the column family's byte. The
	// tombstone counts with its two ends.
	f.counts.Bytes += props.RawKeySize + props.RawValueSize - uint64(len(covers.Start)+len(covers.End)) - 9*pairs
	if covered.End == nil {
		covered.Start = covers.Start
	}
	covered.End = covers.End
	return nil
}

// tombstone returns the span of the table's only tombstone.
func tombstone(table *sstable.Reader) (keyrange.Range, error) {
	it, err := table.NewRawRangeDelIter(context.Background(), sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if err != nil || it == nil {
		return keyrange.Range{}, firstError(err, errNoTombstone)
	}
	defer it.Close()
	t, err := it.First()
	if err != nil || t == nil {
		return keyrange.Range{}, firstError(err, errNoTombstone)
	}
	return keyrange.Range{Start: bytes.Clone(t.Start), End: bytes.Clone(t.End)}, nil
}

var errNoTombstone = errors.NewNoStackError("it has no tombstone")

// within returns an error unless the table's first and last key lie in the span.
func within(table *sstable.Reader, s keyrange.Range) (err error) {
	it, err := table.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return err
	}
	defer func() { err = firstError(err, it.Close()) }()
	if kv := it.First(); kv != nil && bytes.Compare(kv.K.UserKey, s.Start) < 0 {
		return errors.Errorf("its first %v lies before %v", userdata.Key(kv.K.UserKey), userdata.Range(s.Start, s.End))
	}
	if kv := it.Last(); kv != nil && bytes.Compare(kv.K.UserKey, s.End) >= 0 {
		return errors.Errorf("its last %v lies behind %v", userdata.Key(kv.K.UserKey), userdata.Range(s.Start, s.End))
	}
	return it.Error()
}
