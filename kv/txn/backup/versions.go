package backup

import (
	"bytes"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/backup"
)

// At returns the rows of [start, end) that a transaction sees at a timestamp: stored keys without a version,
// with their values. If since is not 0, it returns only the keys that have changed after since, and a deleted
// key has an empty value. A key whose value is empty counts as deleted, unless the caller sets
// Summary.EmptyValues before it reads (backup.WithEmptyValues).
//
// The txn safe point must not be above at, nor above since: gc may have removed deletions below it.
func At(snap storage.Snapshot, start, end []byte, since, at uint64) *Rows {
	r := &Rows{snap: snap, part: engine.IterOptions{Lower: start, Upper: end}}
	r.open = func(cf engine.CF) (engine.Source, error) {
		if cf != engine.Default {
			return nothing{}, nil
		}
		records, err := mvcc.NewScanner(snap, r.part, false, false)
		if err != nil {
			return nil, err
		}
		return &versions{
			records: records, values: values{snap: snap, part: r.part}, since: since, at: at, summary: &r.Summary,
			visit: r.visit,
		}, nil
	}
	return r
}

// nothing is an empty column family.
type nothing struct{}

func (nothing) Next() bool    { return false }
func (nothing) Key() []byte   { return nil }
func (nothing) Value() []byte { return nil }
func (nothing) Close() error  { return nil }

// versions are the rows at a timestamp.
type versions struct {
	records    *mvcc.Scanner
	values     values
	visit      func() error
	since, at  uint64
	summary    *backup.Summary
	key, value []byte
	kept       []byte // memory for value
	err        error
}

func (v *versions) Key() []byte   { return v.key }
func (v *versions) Value() []byte { return v.value }

// Next moves to the next row.
func (v *versions) Next() bool {
	for v.err == nil {
		if v.err = v.visit(); v.err != nil {
			return false
		}
		if v.key, _, v.err = v.records.Next(); v.err != nil || v.key == nil {
			return false
		}
		rec, err := v.records.Change(v.key, v.at)
		if err != nil {
			v.err = err
			return false
		}
		if rec == nil || rec.CommitTS <= v.since {
			continue
		}
		if v.value, v.err = v.read(rec); v.err != nil {
			return false
		}
		exists := v.isRow(rec, v.value)
		if existed := v.since > 0 && v.replaces(); v.err == nil && (exists || existed) {
			v.count(exists)
			return true
		}
	}
	return false
}

// isRow reports whether a record with its value is a row, and not the absence of one.
func (v *versions) isRow(rec *mvcc.Record, value []byte) bool {
	return len(value) > 0 || v.summary.EmptyValues && rec.Kind == keys.KindPut
}

// count adds the present key to the summary if it exists, and marks its value among changes.
func (v *versions) count(exists bool) {
	if !exists {
		return
	}
	v.summary.Lasting.AddRow(byte(engine.Default), v.key, v.value)
	if len(v.value) == 0 {
		v.summary.Empty++
	}
	if v.since > 0 && v.summary.EmptyValues {
		v.kept = append(v.kept, backup.PutMark)
		v.value = v.kept
	}
}

// replaces reports whether the key had a row at since, and adds that to Summary.Replaced. It moves the
// present value to kept.
func (v *versions) replaces() bool {
	v.kept = append(v.kept[:0], v.value...)
	v.value = v.kept
	rec, err := v.records.Change(v.key, v.since)
	if v.err = err; err != nil || rec == nil {
		return false
	}
	before, err := v.read(rec)
	if v.err = err; !v.isRow(rec, before) {
		return false
	}
	v.summary.Replaced.AddRow(byte(engine.Default), v.key, before)
	return true
}

// read returns the value of a record, which is empty after a deletion. It is valid until the next call.
func (v *versions) read(rec *mvcc.Record) ([]byte, error) {
	if rec.Kind == keys.KindDelete || rec.Write.Value != nil {
		return rec.Write.Value, nil
	}
	return v.values.get(v.key, rec.StartTS)
}

// Close returns the error that ended the iteration early, if any.
func (v *versions) Close() error {
	err := v.records.Close()
	if closed := v.values.close(); err == nil {
		err = closed
	}
	if err == nil { // else a value may only be missing because of that error
		err = v.err
	}
	return err
}

// values reads long values from the column family default. They are mostly needed in the order in which they
// are stored, so the next one is usually found by a single step.
type values struct {
	snap   engine.Snapshot
	part   engine.IterOptions
	it     engine.Iterator
	valid  bool
	target []byte
}

// steps is the number of steps from which on a search is cheaper.
const steps = 8

func (v *values) get(key []byte, startTS uint64) (_ []byte, err error) {
	if v.it == nil {
		if v.it, err = v.snap.NewIterator(engine.Default, v.part); err != nil {
			return nil, errors.Annotate(err, "reading values")
		}
	}
	v.target = keys.AppendTimestamp(append(v.target[:0], key...), startTS)
	order := 1
	for n := 0; v.valid && n < steps; n++ {
		if order = bytes.Compare(v.it.Key(), v.target); order >= 0 {
			break
		}
		v.valid = v.it.Next()
	}
	if order != 0 {
		v.valid = v.it.SeekGE(v.target)
	}
	if !v.valid || !bytes.Equal(v.it.Key(), v.target) {
		return nil, errors.Errorf("the value of %v at timestamp %d is missing", userdata.Key(key), startTS)
	}
	return v.it.Value(), nil
}

func (v *values) close() error {
	if v.it == nil {
		return nil
	}
	return errors.Annotate(v.it.Close(), "reading values")
}
