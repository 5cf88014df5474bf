package boltstore

import (
	"cmp"
	"os"
	"runtime/debug"

	"github.com/pingcap/errors"
	"go.etcd.io/bbolt"

	"github.com/shoal-kv/shoal/internal/files"
)

// guard calls f, and converts a panic or a memory fault into an error. bbolt causes both on damaged pages.
// guard also passes that error to failed.
func guard(failed func(error), f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if reason := recover(); reason != nil {
			err = damaged("%v", reason)
			failed(err)
		}
	}()
	return f()
}

func ignore(error) {}

// verify checks an existing file without changing it.
func verify(path string) error {
	file, err := os.Open(path)
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // nothing was written
	if info, err := file.Stat(); err != nil || info.Size() == 0 {
		return err
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, ReadOnly: true}) // it takes the lock
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if err := verifyPages(file, uint64(info.Size())); err != nil {
		return err
	}
	return db.View(verifyContent)
}

func verifyContent(tx *bbolt.Tx) error {
	name, _ := tx.Cursor().First()
	switch logs, records := tx.Bucket(logsBucket) != nil, tx.Bucket(stableBucket) != nil; {
	case name == nil && tx.ID() <= 1: // bbolt has created the file, and nobody has written to it
		return nil
	case name != nil && !logs && !records:
		return errors.Errorf("the file has the bucket %q of another program", name)
	case !logs || !records:
		return damaged("a bucket is missing")
	}
	sum, err := computeSum(tx)
	if stored, current := storedSum(tx, tx.ID()); err == nil && current && sum != stored {
		return damaged("its content has a wrong checksum")
	}
	return err
}

// transact calls f in a transaction, and commits that if it is writable.
//
// A panic may leave one of bbolt's locks taken. So no call reaches bbolt after the first damage. And each
// transaction runs on its own goroutine, so that a call that is already in progress can return even if its
// transaction blocks on such a lock.
func transact[T any](s *Store, writable bool, f func(*bbolt.Tx) (T, error)) (none T, _ error) {
	if err := s.failure(); err != nil {
		return none, err
	}
	var result T
	done := make(chan error, 1)
	go func() {
		done <- guard(s.fail, func() error {
			return s.run(writable, func(tx *bbolt.Tx) (err error) {
				result, err = f(tx)
				return err
			})
		})
	}()
	select {
	case err := <-done:
		if s.pins.Check() != nil { // writes to a deleted file succeed
			s.fail(files.ErrGone)
		}
		if err = cmp.Or(s.failure(), errors.Annotate(err, s.path)); err != nil {
			return none, err
		}
		return result, nil
	case <-s.failed:
		return none, s.failure()
	}
}

// run does not use DB.Update, which after a panic checks all pages, and ends the program if one is damaged.
func (s *Store) run(writable bool, f func(*bbolt.Tx) error) error {
	least := s.committed.Load()
	tx, err := s.db.Begin(writable)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // it does nothing after Commit
	seen := int64(tx.ID())
	if writable {
		seen--
	}
	if seen < least {
		s.fail(damaged("it has returned from transaction %d to %d", least, seen))
		return s.failure()
	}
	return guard(s.fail, func() error { // before Rollback, which may wait for a lock
		if err := f(tx); err != nil || !writable {
			return err
		}
		if err := tx.Commit(); err != nil {
			return err
		}
		s.committed.Store(seen + 1)
		return nil
	})
}

// fail makes all calls return an error, now and later.
func (s *Store) fail(cause error) {
	s.failOnce.Do(func() {
		s.cause = errors.Annotate(cause, s.path)
		close(s.failed)
	})
}

func (s *Store) failure() error {
	select {
	case <-s.failed:
		return s.cause
	default:
		return nil
	}
}
