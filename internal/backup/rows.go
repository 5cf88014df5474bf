package backup

import (
	"context"
	"io"
	"path/filepath"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Row is a row of a backup, with the user's key. It is valid until the next row is read.
type Row struct {
	Key, Value []byte
	// Delete is set for a key that was deleted.
	Delete bool
	// TTL is the remaining TTL in seconds, or 0 for a row that never expires.
	TTL uint64
}

// Part is what Load writes: sorted rows of one column family. Source returns io.EOF after the last one.
type Part struct {
	// Data is RawData or TxnData.
	Data registration.Data
	// Keyspace is the name of the keyspace that gets the rows. It is empty for keys of API version 1.
	Keyspace string
	CF       engine.CF
	Source   func() (Row, error)
	Progress func(rows, bytes uint64)
}

// Load writes rows, and returns when all of them are visible.
type Load func(ctx context.Context, p Part) error

// source reads files one after the other.
type source struct {
	dir   string
	m     *Manifest
	files []File
	cf    engine.CF

	first bool // the next row is already read, but not yet returned
	at    File // the current file
	file  *snapfile.Reader
	pairs engine.Source
	key   []byte
	err   error
}

func newSource(dir string, m *Manifest, files []File, cf engine.CF) *source {
	return &source{dir: dir, m: m, files: files, cf: cf}
}

// any reports whether there is a row, or an error.
func (s *source) any() bool {
	s.first = s.move()
	return s.first || s.err != nil
}

// next returns the next row.
func (s *source) next() (row Row, err error) {
	if !s.first && !s.move() {
		if s.err != nil {
			return row, s.err
		}
		return row, io.EOF
	}
	s.first = false
	if row.Key, err = s.at.rows.user(&s.key, s.pairs.Key()); err != nil {
		s.err = s.named(err)
		return row, s.err
	}
	if s.at.rows.data == registration.TxnData {
		row.Value = s.pairs.Value()
		row.Delete = len(row.Value) == 0
		return row, nil
	}
	value, expiry, err := keyspace.SplitValue(s.at.rows.layout(s.m.TTL), s.pairs.Value())
	if row.Value = value; expiry > 0 {
		row.TTL = max(expiry, s.at.Time+1) - s.at.Time // both times come from the store that sent the row
	}
	s.err = s.named(err)
	return row, s.err
}

// move advances to the next pair, in the next file if necessary.
func (s *source) move() bool {
	for s.err == nil {
		if s.pairs != nil {
			if s.pairs.Next() {
				return true
			}
			if s.err = s.leave(); s.err != nil {
				return false
			}
		}
		if len(s.files) == 0 {
			return false
		}
		s.at, s.files = s.files[0], s.files[1:]
		s.err = s.enter()
	}
	return false
}

func (s *source) enter() error {
	dir, err := snapfile.OSDir(s.dir)
	if err != nil {
		return err
	}
	if s.file, err = snapfile.OpenFile(dir, s.at.Name, s.at.Region); err == nil {
		s.pairs, err = s.file.Source(s.cf)
	}
	return s.named(err)
}

// leave closes the current file. It returns the error that ended the reading early, for example because of
// damage.
func (s *source) leave() error {
	err := s.pairs.Close()
	if closed := s.file.Close(); err == nil {
		err = closed
	}
	s.pairs, s.file = nil, nil
	return s.named(err)
}

// named adds the path of the file to an error.
func (s *source) named(err error) error {
	if err == nil {
		return nil
	}
	return &DamagedError{File: filepath.Join(s.dir, s.at.Name), Err: err}
}

// close closes the current file, and returns the error that ended the reading early, if any.
func (s *source) close() error {
	if s.pairs != nil {
		if err := s.leave(); s.err == nil {
			s.err = err
		}
	}
	return s.err
}

// DamagedError names a file of a backup that cannot be read.
type DamagedError struct {
	File string
	Err  error
}

func (e *DamagedError) Error() string {
	return "the backup cannot be read from " + e.File + ": " + e.Err.Error()
}

// Unwrap returns the cause.
func (e *DamagedError) Unwrap() error { return e.Err }
