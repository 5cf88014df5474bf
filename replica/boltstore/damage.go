package boltstore

import (
	"bytes"
	"os"
	"runtime/debug"

	"github.com/pingcap/errors"
	"go.etcd.io/bbolt"
)

// guard returns an error where bbolt panics or reads beyond its file, which it does on damaged pages.
func guard(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if reason := recover(); reason != nil {
			err = errors.Errorf("the file is damaged: %v", reason)
		}
	}()
	return f()
}

// verify checks an existing file without changing it. When bbolt opens a file for writing, it checks the keys
// too, but reports damage with a panic in a goroutine of its own, which would end the program.
func verify(path string) error {
	info, err := os.Stat(path)
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil || info.Size() == 0 {
		return err
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, ReadOnly: true})
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }() // nothing was written
	return guard(func() error {
		return db.View(func(tx *bbolt.Tx) error {
			if name, _ := tx.Cursor().First(); name != nil && tx.Bucket(logsBucket) == nil {
				return errors.Errorf("the file has the bucket %q of another program", name)
			}
			return verifyBucket(tx.Cursor().Bucket())
		})
	})
}

// verifyBucket checks that the keys ascend, and that a search finds each of them.
func verifyBucket(b *bbolt.Bucket) error {
	var last []byte
	walk, search := b.Cursor(), b.Cursor()
	for k, v := walk.First(); k != nil; k, v = walk.Next() {
		if found, _ := search.Seek(k); !bytes.Equal(found, k) || bytes.Compare(last, k) >= 0 {
			return errors.New("the file is damaged: its keys are out of order")
		}
		last = k
		if v != nil {
			continue
		}
		if inner := b.Bucket(k); inner != nil {
			if err := verifyBucket(inner); err != nil {
				return err
			}
		}
	}
	return nil
}
