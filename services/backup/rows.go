package backup

import (
	"context"
	stderrors "errors"
	"io"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// Row is a row of a backup, with the user's key. It is valid until the next row is read.
type Row struct {
	Key, Value []byte
	// Delete is set for a key that was deleted.
	Delete bool
	// Version is the commit timestamp of a change in a log, and otherwise 0.
	Version uint64
	// expiry is the unix time at which a raw key expires, or 0. For Load, TTL has the seconds until then.
	expiry, TTL uint64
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
	ctx   context.Context
	m     *Manifest
	files []File
	cf    engine.CF
	// sum gets the rows that were read, unless it is nil.
	sum *backup.Summary

	first bool // the next row is already read, but not yet returned
	at    File // the current file
	file  *snapfile.Reader
	pairs engine.Source
	key   []byte
	err   error
}

func newSource(ctx context.Context, m *Manifest, files []File, cf engine.CF) *source {
	return &source{ctx: ctx, m: m, files: files, cf: cf}
}

// mayHave reports whether a file may have rows of a column family. Opening it costs requests.
func (m *Manifest) mayHave(f *File, cf engine.CF) bool {
	return cf == engine.Default || m.Data == registration.RawData && (f.OtherFamilies || m.Format < format)
}

// split returns the user's value in a pair of a file, and when it expires. deleted is set for a deletion.
func (m *Manifest) split(of space, stored []byte) (value []byte, expiry uint64, deleted bool, err error) {
	switch {
	case of.data == registration.RawData:
		value, expiry, err = keyspace.SplitValue(of.layout(m.TTL), stored)
		return value, expiry, false, err
	case m.Since == 0:
		return stored, 0, false, nil
	case len(stored) > 0 && m.EmptyValues:
		return stored[:len(stored)-1], 0, false, nil // without backup.PutMark
	}
	return stored, 0, len(stored) == 0, nil
}

// readFile calls each for all rows of a file. Then it compares their sums with the manifest, because a file
// of another backup has valid checksums too.
func (m *Manifest) readFile(ctx context.Context, f *File, each func(Row) error) error {
	var sum backup.Summary
	for _, cf := range engine.DataCFs {
		rows := newSource(ctx, m, []File{*f}, cf)
		rows.sum = &sum
		if err := rows.all(each); err != nil {
			return err
		}
	}
	if sum.Lasting != f.Lasting || sum.Expiring != f.Expiring {
		sum.Lasting.Add(sum.Expiring)
		return &DamagedError{m.place.Path(f.Name), errors.Errorf("it has %s, which are not those in the manifest", sum.Lasting)}
	}
	return nil
}

// all calls each for the remaining rows, and closes the source.
func (s *source) all(each func(Row) error) error {
	for {
		row, err := s.next()
		if err == io.EOF {
			return s.close()
		}
		if err == nil {
			err = s.ctx.Err()
		}
		if err == nil {
			err = each(row)
		}
		if err != nil {
			_ = s.close() // err is the cause
			return err
		}
	}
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
	value, expiry, deleted, err := s.m.split(s.at.rows, s.pairs.Value())
	row.Value, row.Delete, row.expiry = value, deleted, expiry
	if s.sum != nil && !deleted {
		s.sum.AddRow(byte(s.cf), s.pairs.Key(), value, expiry)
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
		if s.at, s.files = s.files[0], s.files[1:]; s.m.mayHave(&s.at, s.cf) {
			s.err = s.enter()
		}
	}
	return false
}

func (s *source) enter() error {
	file, err := s.m.place.Open(s.ctx, s.at.Name, s.at.Size)
	if err != nil {
		return s.named(err)
	}
	if s.file, err = snapfile.OpenFile(file, s.at.Name, s.at.Region); err == nil {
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
func (s *source) named(err error) error { return damaged(s.m.place.Path(s.at.Name), err) }

// damaged returns a *DamagedError for the error of reading a file, unless only a request has failed.
func damaged(file string, err error) error {
	var failed *storage.RequestError
	if stderrors.As(err, &failed) {
		return failed
	}
	if err == nil || storage.Interrupted(err) {
		return err
	}
	return &DamagedError{File: file, Err: err}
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
