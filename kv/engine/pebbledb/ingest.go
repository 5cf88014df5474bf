package pebbledb

import (
	"bytes"
	"context"
	"fmt"
	"regexp"

	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/engine"
)

// An ingestion is staged as tables for each column family. They contain the new pairs, and tombstones over
// the replaced range. Pebble adds all of them with one edit. A table's tombstone hides data that is older
// than the table, and nothing in the table itself. Excising the range would be cheaper, but it removes data
// that open snapshots still show. With a tombstone the old data is removed when these snapshots are closed.
//
// The steps are:
//
//   1. The tables are written and synced, under names that Open removes.
//   2. The log is synced, so that a crash that keeps the tables cannot lose earlier commits.
//   3. Pebble links the tables, without reading or copying them, and makes this durable.
//   4. Also is committed with a sync.
//
// A failure before the third step changes nothing. A crash before the fourth leaves the data without Also.
// Therefore Also contains the marker by which the caller knows that the data is there; without it the caller
// ingests the data again. If old tables are damaged, heal.go replaces them.

var _ engine.TableStager = (*DB)(nil)

// Ingest stages the sources and commits them.
func (d *DB) Ingest(in engine.Ingestion) error {
	if err := d.usable(); err != nil {
		return err
	}
	s, err := d.stage(in.Replace)
	if err != nil {
		return errors.Annotate(err, "ingest")
	}
	defer s.Discard()
	for i := range s.families {
		if err := s.putAll(s.families[i].cf, in.Open); err != nil {
			return errors.Annotatef(err, "ingest: column family %s", s.families[i].cf)
		}
	}
	if err := s.Finish(); err != nil {
		return errors.Annotate(err, "ingest")
	}
	return s.Commit(in.Also)
}

// Stage begins an ingestion that writes its pairs to tables as they arrive.
func (d *DB) Stage(replace map[engine.CF]engine.Range) (engine.Staged, error) {
	if err := d.usable(); err != nil {
		return nil, err
	}
	return d.stage(replace)
}

func (d *DB) stage(replace map[engine.CF]engine.Range) (*staged, error) {
	s := &staged{db: d, replace: replace, closed: make(chan error, 1)}
	s.closed <- nil
	for cf := engine.CF(0); cf < engine.NumCFs; cf++ {
		r, ok := replace[cf]
		if ok && (len(r.End) == 0 || bytes.Compare(r.Start, r.End) < 0) {
			s.families = append(s.families, family{cf: cf, Range: r})
		}
	}
	return s, nil
}

// staged writes the tables of an ingestion, one after the other. It fills the next table while the last one
// is being synced.
type staged struct {
	db       *DB
	replace  map[engine.CF]engine.Range
	families []family
	at       int // the current column family
	key      []byte
	// made are the tables that are built from its pairs; came are the tables that arrive in parts.
	made *tables
	came [engine.TableLanes]comingTable
	// closed holds the result of closing the previous table. The goroutine that closes the next one receives it.
	closed chan error
}

// family is a replaced range and the tables that replace it.
type family struct {
	cf engine.CF
	engine.Range
	paths []string
	// packed is set if the column family arrives as tables. covered is, for each lane, the part of the range
	// that its closed tables replace, and counts is their content. Only the goroutine that closes a table may
	// use both.
	packed  bool
	covered [engine.TableLanes]keyrange.Range
	counts  engine.Packed
}

func (f *family) span() keyrange.Range { return storedRange(f.cf, f.Start, f.End) }

func (f *family) holds(key []byte) bool {
	return bytes.Compare(key, f.Start) >= 0 && (len(f.End) == 0 || bytes.Compare(key, f.End) < 0)
}

// putAll adds all pairs of a source.
func (s *staged) putAll(cf engine.CF, open func(engine.CF) (engine.Source, error)) error {
	if open == nil {
		return nil
	}
	src, err := open(cf)
	if err != nil || src == nil {
		return err
	}
	for err == nil && src.Next() {
		err = s.Put(cf, src.Key(), src.Value())
	}
	return firstError(err, src.Close())
}

// Put adds a pair.
func (s *staged) Put(cf engine.CF, key, value []byte) error {
	f, err := s.advanceTo(cf)
	switch {
	case err != nil:
		return err
	case f.packed:
		return errors.Errorf("a pair of column family %s, of which tables have come", cf)
	case !f.holds(key):
		return errors.Errorf("%v is outside of the replaced range %v", userdata.Key(key), userdata.Range(f.Start, f.End))
	}
	s.key = appendKey(s.key[:0], cf, key)
	return s.make().put(s.key, value)
}

// advanceTo changes to another column family, and ends the previous ones.
func (s *staged) advanceTo(cf engine.CF) (*family, error) {
	for s.at < len(s.families) && s.families[s.at].cf != cf {
		if err := s.leave(); err != nil {
			return nil, err
		}
	}
	if s.at == len(s.families) {
		return nil, errors.Errorf("column family %s, which is not replaced or not in its turn", cf)
	}
	return &s.families[s.at], nil
}

// make returns the tables for the pairs of the current column family.
func (s *staged) make() *tables {
	if s.made == nil {
		all := s.families[s.at].span()
		s.made = &tables{
			db: s.db, start: all.Start, end: all.End,
			open: func() (objstorage.Writable, error) {
				file, _, err := s.create()
				if err != nil {
					return nil, err
				}
				return objstorageprovider.NewFileWritable(file), nil
			},
			done: func(table *sstable.Writer) error { s.afterTheOneBefore(table.Close); return nil },
		}
	}
	return s.made
}

// ingestFile matches the names of newIngestPath.
var ingestFile = regexp.MustCompile(`^\d+\.sst$`)

// newIngestPath returns the path for a new file that Open removes.
func (d *DB) newIngestPath() (string, error) {
	fs := d.opts.FS
	return fs.PathJoin(d.ingestDir(), fmt.Sprintf("%d.sst", d.ingests.Add(1))), fs.MkdirAll(d.ingestDir(), 0o755)
}

// create opens the file of the next table.
func (s *staged) create() (_ *tableFile, path string, err error) {
	if path, err = s.db.newIngestPath(); err != nil {
		return nil, "", err
	}
	f := &s.families[s.at]
	f.paths = append(f.paths, path)
	file, err := s.db.opts.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, "", err
	}
	return newTableFile(file), path, nil
}

// afterTheOneBefore closes a table, which syncs its file, after the previous one is closed. It returns at
// once.
func (s *staged) afterTheOneBefore(closeTable func() error) {
	before := <-s.closed
	go func() { s.closed <- firstError(before, closeTable()) }() // the next call, Finish or Discard waits
}

// leave ends a column family.
func (s *staged) leave() error {
	for _, table := range s.came {
		if table.file != nil {
			return errors.Errorf("column family %s ends within a table", s.families[s.at].cf)
		}
	}
	if !s.families[s.at].packed {
		if err := s.make().finish(); err != nil {
			return err
		}
	}
	s.made = nil
	s.at++
	return nil
}

// Finish writes the remaining data, and waits until all of it is durable.
func (s *staged) Finish() error {
	for s.at < len(s.families) {
		if err := s.leave(); err != nil {
			return err
		}
	}
	err := <-s.closed
	s.closed <- err
	for i := 0; err == nil && i < len(s.families); i++ {
		err = s.families[i].whole()
	}
	return err
}

// Commit links the tables into the engine.
func (s *staged) Commit(also engine.Batch) error {
	defer s.Discard()
	d := s.db
	if err := d.usable(); err != nil {
		return err
	}
	if len(s.families) > 0 {
		if err := d.Sync(); err != nil {
			return err
		}
		defer d.addsLocks()()
		var err error
		damaged, end := d.damagedIn(s.replace), d.announce(s.describe)
		if !damaged {
			err = d.pdb.Ingest(context.Background(), s.paths())
			damaged = d.opts.SurviveDamage && isDamage(err) // found by the ingest itself
		}
		if damaged {
			err = s.heal()
		}
		end()
		d.pin.drop()
		d.reclaim.soon()
		if fatal := d.fault.err(); fatal != nil {
			return fatal
		}
		if err != nil {
			return errors.Annotate(err, "ingest")
		}
	}
	if also != nil {
		return also.Commit(true)
	}
	return nil
}

// Discard removes the tables; pebble has already removed those that it linked. The next Open removes any that
// remain.
func (s *staged) Discard() {
	if s.made != nil { // an unfinished table
		s.made.abort()
	}
	for i := range s.came {
		s.came[i].abort()
	}
	s.closed <- <-s.closed
	for _, path := range s.paths() {
		_ = s.db.opts.FS.Remove(path)
	}
	s.families = nil
}

// paths returns the paths of all tables.
func (s *staged) paths() (paths []string) {
	for i := range s.families {
		paths = append(paths, s.families[i].paths...)
	}
	return paths
}

func firstError(a, b error) error {
	if a != nil {
		return a
	}
	return b
}
