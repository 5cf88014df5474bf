// Package boltstore is a replica.LogStore and a replica.StableStore in one file of bbolt.
//
//	store, err := boltstore.Open("data/raft.db")
//	defer store.Close() // after the host's Close
//	h, err := replica.Start(replica.Config{Log: store, Stable: store, …})
//
// Each Write is one transaction, and is synced whether or not the host asks for that: without syncs, a power
// failure can corrupt the whole file. The file never shrinks, but reuses the space of deleted entries. Its
// format is not that of hashicorp's raft-boltdb.
package boltstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	stderrors "errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/replica"
)

// The file has two buckets. All numbers are big-endian, with 8 bytes.
//
//	stable   key    → value
//	logs     number → the bucket of a log (log.go)
var (
	stableBucket = []byte("shoal-stable")
	logsBucket   = []byte("shoal-logs")
)

// lockTimeout is how long Open waits for another process to release the file.
const lockTimeout = time.Second

// Store is an open file.
type Store struct {
	db *bbolt.DB
	mu sync.Mutex // guards untidy, and is held during a Write
	// untidy has the logs in which compacted entries still take space.
	untidy map[uint64]bool
}

var (
	_ replica.LogStore    = (*Store)(nil)
	_ replica.StableStore = (*Store)(nil)
)

// Open opens the file, and creates it and its directory if necessary. It fails if the file is in use, or has
// the data of another program.
func Open(path string) (*Store, error) {
	if err := files.MakeDir(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	s := &Store{untidy: make(map[uint64]bool)}
	err := verify(path)
	if err == nil {
		// After a compaction most pages are free. Writing their list with each transaction would cost more than
		// the entries, so bbolt rebuilds it at the start.
		s.db, err = bbolt.Open(path, 0o600, &bbolt.Options{
			Timeout: lockTimeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
		})
	}
	if stderrors.Is(err, bolterrors.ErrTimeout) {
		return nil, errors.Errorf("%s is in use by another host", path)
	}
	if err != nil {
		return nil, errors.Annotatef(err, "open %s", path)
	}
	if err := cmp.Or(s.update(s.prepare), files.SyncDir(filepath.Dir(path))); err != nil {
		_ = s.db.Close()
		return nil, err
	}
	return s, nil
}

// prepare creates the buckets of a new file, and finds the untidy logs of an old one.
func (s *Store) prepare(tx *bbolt.Tx) error {
	if logs := tx.Bucket(logsBucket); logs != nil {
		return logs.ForEachBucket(func(name []byte) error {
			if openLog(logs.Bucket(name)).untidy() {
				s.untidy[number(name)] = true
			}
			return nil
		})
	}
	if _, err := tx.CreateBucket(stableBucket); err != nil {
		return err
	}
	_, err := tx.CreateBucket(logsBucket)
	return err
}

// Close closes the file. The host must be closed first.
func (s *Store) Close() error { return s.db.Close() }

func (s *Store) view(f func(*bbolt.Tx) error) error {
	return errors.Annotate(guard(func() error { return s.db.View(f) }), s.db.Path())
}

func (s *Store) update(f func(*bbolt.Tx) error) error {
	return errors.Annotate(guard(func() error { return s.db.Update(f) }), s.db.Path())
}

func key(n uint64) []byte    { return binary.BigEndian.AppendUint64(nil, n) }
func number(b []byte) uint64 { return binary.BigEndian.Uint64(b) }

// Get implements replica.StableStore.
func (s *Store) Get(key []byte) (value []byte, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		value = bytes.Clone(tx.Bucket(stableBucket).Get(key)) // bbolt's memory is valid only in the transaction
		return nil
	})
	return value, err
}

// Set implements replica.StableStore.
func (s *Store) Set(key, value []byte) error {
	return s.update(func(tx *bbolt.Tx) error { return tx.Bucket(stableBucket).Put(key, value) })
}

// tidyEntries is the number of compacted entries that a Write deletes beyond the number that it adds.
// Deleting a long log at once would delay the commands of all groups.
const tidyEntries = 256

// Write implements replica.LogStore.
func (s *Store) Write(updates []replica.LogUpdate, _ bool) error {
	if len(updates) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.update(func(tx *bbolt.Tx) error {
		logs, budget := tx.Bucket(logsBucket), tidyEntries
		for i := range updates {
			u := &updates[i]
			if err := apply(logs, u); err != nil {
				return errors.Annotatef(err, "log %d", u.Log)
			}
			if u.CompactTo > 0 {
				s.untidy[u.Log] = true
			}
			budget += len(u.Entries)
		}
		return s.tidy(logs, budget)
	})
}

// tidy deletes at most budget compacted entries.
func (s *Store) tidy(logs *bbolt.Bucket, budget int) error {
	for n := range s.untidy { // order-free: each log gets its turn
		if b := logs.Bucket(key(n)); b != nil {
			deleted, err := openLog(b).tidy(budget)
			budget -= deleted
			if err != nil || budget == 0 {
				return err
			}
		}
		delete(s.untidy, n)
	}
	return nil
}

// Entries implements replica.LogStore.
func (s *Store) Entries(log, lo, hi, maxBytes uint64) (entries []replica.LogEntry, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		if b := tx.Bucket(logsBucket).Bucket(key(log)); b != nil {
			entries = openLog(b).entries(lo, hi, maxBytes)
		}
		return nil
	})
	return entries, err
}

// State implements replica.LogStore.
func (s *Store) State(log uint64) (state replica.LogState, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		if b := tx.Bucket(logsBucket).Bucket(key(log)); b != nil {
			l := openLog(b)
			state.State = bytes.Clone(l.state())
			state.First, state.Last = l.bounds()
		}
		return nil
	})
	return state, err
}

// Logs implements replica.LogStore.
func (s *Store) Logs() (numbers []uint64, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		logs := tx.Bucket(logsBucket)
		return logs.ForEachBucket(func(name []byte) error {
			if openLog(logs.Bucket(name)).state() != nil {
				numbers = append(numbers, number(name))
			}
			return nil
		})
	})
	return numbers, err
}
