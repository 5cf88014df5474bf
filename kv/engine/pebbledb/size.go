package pebbledb

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shoal-kv/shoal/kv/engine"
)

// maxCounted and maxCountedBytes limit what ApproximateSize reads.
const (
	maxCounted      = 4096
	maxCountedBytes = 4 << 20
)

// ApproximateSize adds up the keys and values of a small range. Of a larger one it reads only the beginning,
// and returns what is stored, which includes old versions of a pair.
func (d *DB) ApproximateSize(cf engine.CF, start, end []byte) (uint64, error) {
	lower, upper := appendKey(nil, cf, start), appendEnd(nil, cf, end)
	if bytes.Compare(lower, upper) >= 0 {
		return 0, nil
	}
	counted, whole, err := d.countFirst(lower, upper)
	if err != nil || whole {
		return counted, err
	}
	stored, err := d.Stored(cf, engine.Range{Start: start, End: end})
	return max(counted, stored.Bytes), err
}

// countFirst adds up the first pairs of a range, and reports whether these are all.
func (d *DB) countFirst(lower, upper []byte) (size uint64, whole bool, err error) {
	it, err := d.pdb.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return 0, false, readError(err)
	}
	n, ok := 0, it.First()
	for ; ok && n < maxCounted && size < maxCountedBytes; ok = it.Next() {
		value := it.LazyValue() // its length is known without reading it
		size += uint64(len(it.Key()) - 1 + value.Len())
		n++
	}
	return size, !ok, readError(it.Close())
}

var _ engine.Sizer = (*DB)(nil)

// Stored implements engine.Sizer. It adds up the properties of the tables, and samples of the memtables.
func (d *DB) Stored(cf engine.CF, r engine.Range) (sum engine.Stored, err error) {
	lower, upper := appendKey(nil, cf, r.Start), appendEnd(nil, cf, r.End)
	if bytes.Compare(lower, upper) >= 0 {
		return sum, nil
	}
	sum = d.unflushed.stored(lower, upper) // first, so that a flush in between hides nothing
	levels, err := d.pdb.SSTables(pebble.WithKeyRangeFilter(lower, upper), pebble.WithProperties(),
		pebble.WithApproximateSpanBytes())
	if err != nil {
		return sum, readError(err)
	}
	older := false // whether the range has pairs in older tables
	for i, level := range slices.Backward(levels) {
		found := false
		for j := range level {
			s := storedIn(&level[j])
			// An ingested table deletes its own range, and keeps this tombstone when no older pairs are left.
			s.RangeDeletes = s.RangeDeletes && (older || i == 0 && len(level) > 1)
			sum, found = plus(sum, s), found || s.Pairs > 0
		}
		older = older || found
	}
	return sum, nil
}

// storedIn returns a table's part of a range. The share of a table that lies only partly in the range is that
// of its data blocks.
func storedIn(t *pebble.SSTableInfo) engine.Stored {
	p := t.Properties
	if p == nil || t.Size == 0 {
		return engine.Stored{}
	}
	all := t.Size
	if t.ApproximateSpanBytes < t.Size && !t.Virtual {
		all = p.DataSize + p.ValueBlocksSize // pebble counts filters and indexes only for a whole table
	}
	share := func(n uint64) uint64 {
		return uint64(float64(n) * min(1, float64(t.ApproximateSpanBytes)/float64(max(1, all))))
	}
	const beside = 1 + 8 // each stored key also has the column family's byte and pebble's trailer
	size := p.RawKeySize + p.RawValueSize - min(p.RawKeySize, beside*p.NumEntries+p.RawPointTombstoneKeySize)
	return engine.Stored{
		Pairs: share(p.NumEntries - min(p.NumEntries, p.NumDeletions)), Bytes: share(size),
		Deletes: share(p.NumDeletions - p.NumRangeDeletions), RangeDeletes: p.NumRangeDeletions > 0,
	}
}

func plus(a, b engine.Stored) engine.Stored {
	return engine.Stored{
		Pairs: a.Pairs + b.Pairs, Bytes: a.Bytes + b.Bytes,
		Deletes: a.Deletes + b.Deletes, RangeDeletes: a.RangeDeletes || b.RangeDeletes,
	}
}
