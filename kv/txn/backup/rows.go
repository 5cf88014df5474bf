// Package backup (internal) reads the rows of a part of a region for a backup: raw values, or the values that
// a transaction would see at a timestamp. It reads them in the order of their keys, with as few searches as
// possible, and counts them for the summary.
//
// For keys of transactions, the caller must resolve the locks up to the timestamp before it takes the
// snapshot, and must prevent later commits at or below the timestamp, as a scan of the locks does. Therefore
// only commit records matter here.
package backup

import (
	"time"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// Rows are the rows of a part of a region in one snapshot.
type Rows struct {
	// Summary describes the rows read so far.
	Summary backup.Summary
	// Visit is called before each key is read, also one that is omitted. It may wait, and its error ends the
	// reading. It may be nil.
	Visit func() error

	snap engine.Snapshot
	part engine.IterOptions
	open func(engine.CF) (engine.Source, error)
}

// Raw returns the stored raw values of [start, end). It omits values that have expired at the time now.
func Raw(snap engine.Snapshot, start, end []byte, layout keyspace.Layout, now time.Time) *Rows {
	r := &Rows{snap: snap, part: engine.IterOptions{Lower: start, Upper: end}}
	if layout != keyspace.V1 {
		r.Summary.Time = uint64(max(0, now.Unix()))
	}
	r.open = func(cf engine.CF) (engine.Source, error) {
		it, err := snap.NewIterator(cf, r.part)
		return &rawRows{Iterator: it, visit: r.visit, summary: &r.Summary, cf: cf, layout: layout}, err
	}
	return r
}

// Open returns the sorted rows of a column family. Its error is the error of the snapshot.
func (r *Rows) Open(cf engine.CF) (engine.Source, error) { return r.open(cf) }

func (r *Rows) visit() error {
	if r.Visit == nil {
		return nil
	}
	return r.Visit()
}

// SumUp reads all rows, which computes the Summary.
func (r *Rows) SumUp() error {
	for _, cf := range engine.DataCFs {
		rows, err := r.Open(cf)
		if err != nil {
			return err
		}
		for rows.Next() { // Next counts the rows
		}
		if err := rows.Close(); err != nil {
			return err
		}
	}
	return nil
}

// rawRows are the raw values of a column family.
type rawRows struct {
	engine.Iterator
	visit   func() error
	summary *backup.Summary
	cf      engine.CF
	layout  keyspace.Layout
	begun   bool
	err     error
}

// Next moves to the next value that has not expired.
func (r *rawRows) Next() bool {
	for r.move() {
		value, expiry, err := keyspace.SplitValue(r.layout, r.Value())
		if r.err = err; err != nil {
			return false
		}
		if value == nil && r.layout == keyspace.V2 || keys.Expired(expiry, r.summary.Time) {
			continue
		}
		r.summary.AddRow(byte(r.cf), r.Key(), value, expiry)
		return true
	}
	return false
}

func (r *rawRows) move() bool {
	if r.err = r.visit(); r.err != nil {
		return false
	}
	if r.begun {
		return r.Iterator.Next()
	}
	r.begun = true
	return r.SeekGE(nil)
}

// Close returns the error that ended the iteration early, if any.
func (r *rawRows) Close() error {
	if err := r.Iterator.Close(); err != nil {
		return err
	}
	return r.err
}
