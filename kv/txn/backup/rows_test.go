package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// read returns all rows of a column family.
func read(t require.TestingT, r *Rows, cf engine.CF) map[string]string {
	rows, err := r.Open(cf)
	require.NoError(t, err)
	found, last := make(map[string]string), ""
	for rows.Next() {
		require.Greater(t, string(rows.Key()), last)
		last = string(rows.Key())
		found[last] = string(rows.Value())
	}
	require.NoError(t, rows.Close())
	return found
}

// sumOf returns the sum of rows; those without a value do not exist.
func sumOf(rows map[string]string) (s backup.Sum) {
	for key, value := range rows {
		if value != "" {
			s.AddRow(byte(engine.Default), []byte(key), []byte(value))
		}
	}
	return s
}

// history has the values of keys after each timestamp.
type history map[uint64]map[string]string

// write puts a random history of n timestamps into an engine. Some transactions leave records that change
// nothing.
func write(t *rapid.T, db engine.Engine, n uint64) history {
	batch := db.NewBatch()
	defer func() { require.NoError(t, batch.Close()) }()
	h := history{0: {}}
	for at := uint64(1); at <= n; at++ {
		h[at] = make(map[string]string)
		for key, value := range h[at-1] {
			h[at][key] = value
		}
		key := string(keys.EncodeBytes(nil, fmt.Appendf(nil, "key %d", rapid.IntRange(0, 5).Draw(t, "key"))))
		w := keys.Write{StartTS: at - 1}
		w.Kind = rapid.SampledFrom([]keys.Kind{
			keys.KindPut, keys.KindPut, keys.KindDelete, keys.KindLock, keys.KindRollback,
		}).Draw(t, "kind")
		switch w.Kind {
		case keys.KindPut:
			value := fmt.Sprint("value ", at)
			if rapid.Bool().Draw(t, "long") {
				value += strings.Repeat(".", keys.MaxShortValue)
				batch.Put(engine.Default, keys.Version([]byte(key), w.StartTS), []byte(value))
			} else {
				w.Value = []byte(value)
			}
			h[at][key] = value
		case keys.KindDelete:
			delete(h[at], key)
		}
		batch.Put(engine.Write, keys.Version([]byte(key), at), w.AppendTo(nil))
	}
	require.NoError(t, batch.Commit(false))
	return h
}

// inRegion is a snapshot of a region that has no version.
type inRegion struct{ engine.Snapshot }

func (inRegion) Region() *metapb.Region { return nil }
func (inRegion) Term() uint64           { return 0 }

// TestVersions compares the rows of a backup at a timestamp, and the changes since an earlier one, with a
// plain map for each timestamp.
func TestVersions(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		db := memdb.New()
		defer func() { require.NoError(t, db.Close()) }()
		const end = 40
		h := write(t, db, end)
		snap := db.NewSnapshot()
		defer func() { require.NoError(t, snap.Close()) }()
		at := rapid.Uint64Range(1, end).Draw(t, "at")
		full := At(inRegion{snap}, nil, nil, 0, at)
		require.Equal(t, h[at], read(t, full, engine.Default))
		require.Equal(t, sumOf(h[at]), full.Summary.Lasting)
		require.Empty(t, read(t, full, engine.Write))

		since := rapid.Uint64Range(1, at).Draw(t, "since")
		later := At(inRegion{snap}, nil, nil, since, at)
		then := make(map[string]string)
		for key, value := range h[since] {
			then[key] = value
		}
		for key, value := range read(t, later, engine.Default) {
			if then[key] = value; value == "" {
				delete(then, key)
			}
		}
		require.Equal(t, h[at], then)
		total := sumOf(h[since])
		total.Remove(later.Summary.Replaced)
		total.Add(later.Summary.Lasting)
		require.Equal(t, sumOf(h[at]), total)
	})
}

// An empty value is a row for a client that asks for it, and a deletion for one of an earlier release.
func TestEmptyValues(t *testing.T) {
	db := memdb.New()
	defer func() { require.NoError(t, db.Close()) }()
	batch, stored := db.NewBatch(), func(key string) string { return string(keys.EncodeBytes(nil, []byte(key))) }
	for key, values := range map[string][]string{"emptied": {"a", ""}, "filled": {"", "b"}, "deleted": {"", "-"}} {
		for i, value := range values {
			w := keys.Write{Kind: keys.KindPut, StartTS: uint64(i + 1), Value: []byte(value)}
			if value == "-" {
				w.Kind, w.Value = keys.KindDelete, nil
			}
			batch.Put(engine.Write, keys.Version([]byte(stored(key)), uint64(i+2)), w.AppendTo(nil))
		}
	}
	require.NoError(t, batch.Commit(false))
	require.NoError(t, batch.Close())
	snap := db.NewSnapshot()
	defer func() { require.NoError(t, snap.Close()) }()
	at := func(since, ts uint64, empty bool) (map[string]string, backup.Summary) {
		rows := At(inRegion{snap}, nil, nil, since, ts)
		rows.Summary.EmptyValues = empty
		return read(t, rows, engine.Default), rows.Summary
	}
	rows, base := at(0, 2, true)
	require.Equal(t, map[string]string{stored("emptied"): "a", stored("filled"): "", stored("deleted"): ""}, rows)
	require.EqualValues(t, 2, base.Empty)
	rows, changes := at(2, 3, true)
	require.Equal(t, map[string]string{stored("emptied"): "\x01", stored("filled"): "b\x01", stored("deleted"): ""}, rows)
	_, later := at(0, 3, true)
	base.Lasting.Add(changes.Lasting)
	base.Lasting.Remove(changes.Replaced)
	require.Equal(t, later.Lasting, base.Lasting)
	rows, _ = at(2, 3, false)
	require.Equal(t, map[string]string{stored("emptied"): "", stored("filled"): "b"}, rows)
}

func TestRawValuesThatExpired(t *testing.T) {
	db := memdb.New()
	defer func() { require.NoError(t, db.Close()) }()
	batch := db.NewBatch()
	for key, expiry := range map[string]uint64{"a": 0, "b": 100, "c": 101, "d": 102} {
		batch.Put(engine.Default, []byte(key), keys.AppendRawValue(nil, []byte("value"), expiry))
	}
	batch.Put(engine.Write, []byte("a"), []byte("short"))
	require.NoError(t, batch.Commit(false))
	require.NoError(t, batch.Close())
	snap := db.NewSnapshot()
	defer func() { require.NoError(t, snap.Close()) }()
	rows := Raw(snap, nil, []byte("d"), keyspace.V1TTL, time.Unix(100, 0))
	require.Len(t, read(t, rows, engine.Default), 2)
	require.Equal(t, sumOf(map[string]string{"a": "value"}), rows.Summary.Lasting)
	require.Equal(t, sumOf(map[string]string{"c": "value"}), rows.Summary.Expiring)
	require.EqualValues(t, 100, rows.Summary.Time)
	require.ErrorContains(t, rows.SumUp(), "shorter than the expiry")
}
