package pebbledb

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// tableTarget is the size of keys and values at which a table ends. Tests use a smaller one.
const tableTarget = 128 << 20

// tables builds the one or more tables that replace a range, one after the other. Each holds pairs, and a
// tombstone over its part of the range; together the tombstones cover the range. Keys and ends are pebble's,
// with the column family's byte.
type tables struct {
	db         *DB
	start, end []byte // the part of the range that the complete tables do not cover
	// open creates the file of the next table. done receives a table with all its pairs and closes it.
	open  func() (objstorage.Writable, error)
	done  func(*sstable.Writer) error
	table *sstable.Writer // nil between two tables
	size  int
}

// put adds a pair, which it copies. The table rejects keys that are out of order.
func (t *tables) put(key, value []byte) error {
	if t.table != nil && t.size >= t.db.tableTarget {
		if err := t.cut(bytes.Clone(key)); err != nil {
			return err
		}
	}
	if err := t.begin(); err != nil {
		return err
	}
	t.size += len(key) + len(value)
	return t.table.Set(key, value)
}

// begin creates a table if there is none to write to.
func (t *tables) begin() error {
	if t.table != nil {
		return nil
	}
	file, err := t.open()
	if err != nil {
		return err
	}
	opts := t.db.writerOptions()
	opts.BlockSize = snapshotBlock
	t.table, t.size = sstable.NewWriter(file, opts), 0
	return nil
}

// cut ends the table. Its tombstone covers the range from the previous table's end to end.
func (t *tables) cut(end []byte) error {
	if err := t.table.DeleteRange(t.start, end); err != nil {
		return err
	}
	table := t.table
	t.table, t.start = nil, end
	return t.done(table)
}

// finish covers the rest of the range.
func (t *tables) finish() error {
	if err := t.begin(); err != nil {
		return err
	}
	return t.cut(t.end)
}

// abort discards the unfinished table.
func (t *tables) abort() {
	if t.table != nil {
		_ = t.table.Close() // it will not be read
		t.table = nil
	}
}
