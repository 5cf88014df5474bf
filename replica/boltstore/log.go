package boltstore

import (
	"bytes"

	"go.etcd.io/bbolt"

	"github.com/shoal-kv/shoal/replica"
)

// log is the bucket of one log:
//
//	index     → term data    an entry
//	stateKey  → bytes        the log's state
//
// The bucket's sequence is the index below which all entries are compacted. They count as deleted, and later
// Writes free their space in steps. stateKey is above all indexes, so it shares a page with the newest
// entries.
type log struct{ bucket }

var stateKey = []byte{0xff}

const numberSize = 8

// findLog reports whether a log exists. sum is the file's checksum, or nil if the log is only read.
func findLog(tx *bbolt.Tx, sum *uint32, n uint64) (log, bool) {
	name := key(n)
	b := tx.Bucket(logsBucket).Bucket(name)
	if b != nil {
		b.FillPercent = 1 // entries are appended, so no page needs room for insertions
	}
	return log{bucket{b, name, sum}}, b != nil
}

// eachLog visits the logs for reading.
func eachLog(tx *bbolt.Tx, visit func(n uint64, l log)) error {
	return tx.Bucket(logsBucket).ForEachBucket(func(name []byte) error {
		l, _ := findLog(tx, nil, number(name))
		visit(number(name), l)
		return nil
	})
}

func isEntry(key []byte) bool { return len(key) == numberSize }

func (l log) state() []byte { return l.Get(stateKey) }

// apply applies an update to its log.
func apply(tx *bbolt.Tx, sum *uint32, u *replica.LogUpdate) error {
	logs, state := tx.Bucket(logsBucket), u.State
	l, exists := findLog(tx, sum, u.Log)
	if exists && (u.Destroy || u.Reset) {
		if len(state) == 0 && !u.Destroy {
			state = bytes.Clone(l.state())
		}
		*sum -= l.total()
		if err := logs.DeleteBucket(l.name); err != nil {
			return err
		}
		exists = false
	}
	if !exists {
		if len(state) == 0 && len(u.Entries) == 0 {
			return nil
		}
		if _, err := logs.CreateBucket(l.name); err != nil {
			return err
		}
		l, _ = findLog(tx, sum, u.Log)
	}
	if err := l.SetSequence(max(l.Sequence(), u.CompactTo)); err != nil {
		return err
	}
	if err := l.replaceEnd(u.Entries); err != nil || len(state) == 0 {
		return err
	}
	return l.Put(stateKey, state)
}

// replaceEnd replaces the entries from the first new one on.
func (l log) replaceEnd(entries []replica.LogEntry) error {
	if len(entries) == 0 {
		return nil
	}
	from := entries[0].Index
	if _, err := l.deleteEntries(from, 1<<63, -1); err != nil {
		return err
	}
	if from < l.Sequence() { // all that remains is compacted
		if err := l.SetSequence(from); err != nil {
			return err
		}
	}
	for _, e := range entries {
		value := append(make([]byte, 0, numberSize+len(e.Data)), key(e.Term)...)
		if err := l.Put(key(e.Index), append(value, e.Data...)); err != nil {
			return err
		}
	}
	return nil
}

// deleteEntries deletes the entries in [lo, hi), but at most limit of them unless limit is negative. It lists
// them first, because a cursor skips keys after a deletion.
func (l log) deleteEntries(lo, hi uint64, limit int) (deleted int, err error) {
	var indexes []uint64
	c := l.Cursor()
	for k, _ := c.Seek(key(lo)); isEntry(k) && number(k) < hi && len(indexes) != limit; k, _ = c.Next() {
		indexes = append(indexes, number(k))
	}
	for _, index := range indexes {
		if err := l.Delete(key(index)); err != nil {
			return 0, err
		}
	}
	return len(indexes), nil
}

// untidy reports whether compacted entries take space.
func (l log) untidy() bool {
	k, _ := l.Cursor().First()
	return isEntry(k) && number(k) < l.Sequence()
}

// tidy deletes at most limit compacted entries.
func (l log) tidy(limit int) (deleted int, err error) { return l.deleteEntries(0, l.Sequence(), limit) }

// bounds returns the indexes of the first and the last entry, or zeros.
func (l log) bounds() (first, last uint64) {
	c := l.Cursor()
	k, _ := c.Seek(key(l.Sequence()))
	if !isEntry(k) {
		return 0, 0
	}
	first = number(k)
	k, _ = c.Last()
	if !isEntry(k) {
		k, _ = c.Prev()
	}
	return first, number(k)
}

// entries returns copies, because bbolt's memory is valid only in the transaction.
func (l log) entries(lo, hi, maxBytes uint64) (entries []replica.LogEntry) {
	if lo < l.Sequence() {
		return nil
	}
	c, next, size := l.Cursor(), lo, uint64(0)
	for k, v := c.Seek(key(lo)); isEntry(k) && number(k) == next && next < hi && size < maxBytes; k, v = c.Next() {
		e := replica.LogEntry{Index: next, Term: number(v), Data: bytes.Clone(v[numberSize:])}
		entries = append(entries, e)
		next, size = next+1, size+uint64(len(e.Data))
	}
	return entries
}
