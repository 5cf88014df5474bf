package feed

import (
	"bytes"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// rowsOf returns the changes in the body of an applied write, for a feed of transactions, and the ranges that
// the write has deleted. Only a record of a Put or a Delete is a change: the value of a transaction is
// written earlier, with its lock, and is not committed until the record is there. gc deletes records that no
// feed needs.
func rowsOf(body []byte, index uint64) (rows []*Row, deleted []engine.Range, err error) {
	err = entry.DecodeOps(body, func(op entry.Op, cf engine.CF, key, value []byte) error {
		if cf == engine.Write && op == entry.DeleteRange {
			deleted = append(deleted, engine.Range{Start: key, End: value})
		}
		if cf != engine.Write || op != entry.Put {
			return nil
		}
		w, err := keys.DecodeWrite(value)
		if err != nil || w.Kind != keys.KindPut && w.Kind != keys.KindDelete {
			return err
		}
		r := &Row{Index: index, StartTS: w.StartTS, Deleted: w.Kind == keys.KindDelete, Value: w.Value}
		r.Key, r.CommitTS, err = keys.SplitVersion(key)
		rows = append(rows, r)
		return err
	})
	return rows, deleted, errors.Annotate(err, "changes of a region")
}

// rawRowsOf returns the changes in the body of an applied write, for a feed of raw keys, and the ranges that
// the write has deleted.
func rawRowsOf(body []byte, index uint64, layout keyspace.Layout) (rows []*Row, deleted []engine.Range, err error) {
	err = entry.DecodeOps(body, func(op entry.Op, cf engine.CF, key, value []byte) error {
		switch {
		case cf != engine.Default:
		case op == entry.DeleteRange:
			deleted = append(deleted, engine.Range{Start: key, End: value})
		case layout == keyspace.V2 && !isRaw(key): // a long value of a transaction
		default:
			r := &Row{Key: key, Index: index, Deleted: op == entry.Delete}
			rows = append(rows, r)
			if !r.Deleted {
				return r.setRaw(layout, value)
			}
		}
		return nil
	})
	return rows, deleted, errors.Annotate(err, "changes of a region")
}

func isRaw(key []byte) bool {
	mode, ok := keyspace.ModeOf(key)
	return ok && mode == keyspace.Raw
}

// setRaw sets the value and the expiry of a raw key from its stored value, which may mark the key as deleted.
func (r *Row) setRaw(layout keyspace.Layout, stored []byte) (err error) {
	if stored == nil {
		stored = []byte{}
	}
	r.Value, r.Expires, err = keyspace.SplitValue(layout, stored)
	r.Deleted = err == nil && r.Value == nil
	return err
}

func overlaps(start, end []byte, r engine.Range) bool {
	return (len(r.End) == 0 || bytes.Compare(start, r.End) < 0) && (len(end) == 0 || bytes.Compare(r.Start, end) < 0)
}
