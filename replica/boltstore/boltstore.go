// Package boltstore is a replica.LogStore and a replica.StableStore in one file of bbolt.
//
//	store, err := boltstore.Open("data/raft.db")
//	defer store.Close() // after the host's Close
//	h, err := replica.Start(replica.Config{Log: store, Stable: store, …})
//
// Each Write is one transaction, and is synced whether or not the host asks for that: without syncs, a power
// failure can corrupt the whole file. The file never shrinks, but reuses the space of deleted entries. Its
// format is not that of hashicorp's raft-boltdb.
//
// Open reads the whole file, and fails if any of it is damaged. If the file is deleted later, or a call meets
// damage, all further calls fail.
package boltstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	stderrors "errors"
	"path/filepath"
	"sync"
	"sync/atomic"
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
	path string
	db   *bbolt.DB
	pins *files.Pins
	// committed is the number of the last transaction that has written.
	committed atomic.Int64
	// failed is closed when cause is set.
	failed   chan struct{}
	cause    error
	failOnce sync.Once
	// untidy has the logs in which compacted entries still take space. Only writable transactions use it, and
	// bbolt runs one of these at a time.
	untidy map[uint64]bool
}

var (
	_ replica.LogStore    = (*Store)(nil)
	_ replica.StableStore = (*Store)(nil)
)

// Open opens the file, and creates it and its directory if necessary. It fails if the file is in use, is
// damaged, or has the data of another program.
func Open(path string) (*Store, error) {
	if err := files.MakeDir(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	s := &Store{path: path, failed: make(chan struct{}), untidy: make(map[uint64]bool)}
	err := guard(ignore, s.open)
	if stderrors.Is(err, bolterrors.ErrTimeout) {
		return nil, errors.Errorf("%s is in use by another host", path)
	}
	if err != nil {
		return nil, errors.Annotatef(err, "open %s", path)
	}
	if err := cmp.Or(s.prepare(), files.SyncDir(filepath.Dir(path))); err != nil {
		_ = s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Store) open() error {
	absolute, err := filepath.Abs(s.path) // the program may change its directory
	if err = cmp.Or(err, verify(s.path)); err != nil {
		return err
	}
	// After a compaction most pages are free. Writing their list with each transaction would cost more than the
	// entries, so bbolt rebuilds it at the start.
	s.db, err = bbolt.Open(s.path, 0o600, &bbolt.Options{
		Timeout: lockTimeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
	})
	if err != nil {
		return err
	}
	if s.pins, err = files.Pin(absolute); err != nil {
		_ = s.db.Close()
	}
	return err
}

// prepare gives the file its buckets and its checksum, and finds the untidy logs. It always commits, because
// a process that was killed may have left its last transaction without a sync.
func (s *Store) prepare() error {
	_, err := transact(s, true, func(tx *bbolt.Tx) (_ any, err error) {
		for _, name := range [][]byte{stableBucket, logsBucket} {
			if _, err := tx.CreateBucketIfNotExists(name); err != nil {
				return nil, err
			}
		}
		sum, current := storedSum(tx, tx.ID()-1)
		if !current {
			if sum, err = computeSum(tx); err != nil {
				return nil, err
			}
		}
		return nil, cmp.Or(storeSum(tx, sum), eachLog(tx, func(n uint64, l log) {
			if l.untidy() {
				s.untidy[n] = true
			}
		}))
	})
	return err
}

// Close closes the file. The host must be closed first. If the file is damaged or gone, Close returns that
// error. Such a file may stay locked until the program ends.
func (s *Store) Close() error {
	defer s.pins.Close()
	closed := make(chan error, 1)
	go func() { closed <- guard(s.fail, s.db.Close) }()
	select {
	case err := <-closed:
		return cmp.Or(s.failure(), err)
	case <-s.failed:
	}
	select {
	case err := <-closed:
		return cmp.Or(s.failure(), err)
	case <-time.After(lockTimeout):
		return s.failure()
	}
}

// update calls f in a writable transaction, with the checksum that f must adjust.
func (s *Store) update(f func(tx *bbolt.Tx, sum *uint32) error) error {
	_, err := transact(s, true, func(tx *bbolt.Tx) (any, error) {
		sum, _ := storedSum(tx, 0)
		if err := f(tx, &sum); err != nil {
			return nil, err
		}
		return nil, storeSum(tx, sum)
	})
	return err
}

func key(n uint64) []byte    { return binary.BigEndian.AppendUint64(nil, n) }
func number(b []byte) uint64 { return binary.BigEndian.Uint64(b) }

// Get implements replica.StableStore.
func (s *Store) Get(key []byte) (value []byte, err error) {
	return transact(s, false, func(tx *bbolt.Tx) ([]byte, error) {
		return bytes.Clone(stable(tx, nil).Get(key)), nil // bbolt's memory is valid only in the transaction
	})
}

// Set implements replica.StableStore.
func (s *Store) Set(key, value []byte) error {
	return s.update(func(tx *bbolt.Tx, sum *uint32) error { return stable(tx, sum).Put(key, value) })
}

// tidyEntries is the number of compacted entries that a Write deletes beyond the number that it adds.
// Deleting a long log at once would delay the commands of all groups.
const tidyEntries = 256

// Write implements replica.LogStore.
func (s *Store) Write(updates []replica.LogUpdate, _ bool) error {
	if len(updates) == 0 {
		return s.failure()
	}
	return s.update(func(tx *bbolt.Tx, sum *uint32) error {
		budget := tidyEntries
		for i := range updates {
			u := &updates[i]
			if err := apply(tx, sum, u); err != nil {
				return errors.Annotatef(err, "log %d", u.Log)
			}
			if u.CompactTo > 0 {
				s.untidy[u.Log] = true
			}
			budget += len(u.Entries)
		}
		return s.tidy(tx, sum, budget)
	})
}

// tidy deletes at most budget compacted entries.
func (s *Store) tidy(tx *bbolt.Tx, sum *uint32, budget int) error {
	for n := range s.untidy { // order-free: each log is visited
		if l, ok := findLog(tx, sum, n); ok {
			deleted, err := l.tidy(budget)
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
	return transact(s, false, func(tx *bbolt.Tx) (entries []replica.LogEntry, _ error) {
		if l, ok := findLog(tx, nil, log); ok {
			entries = l.entries(lo, hi, maxBytes)
		}
		return entries, nil
	})
}

// State implements replica.LogStore.
func (s *Store) State(log uint64) (state replica.LogState, err error) {
	return transact(s, false, func(tx *bbolt.Tx) (state replica.LogState, _ error) {
		if l, ok := findLog(tx, nil, log); ok {
			state.State = bytes.Clone(l.state())
			state.First, state.Last = l.bounds()
		}
		return state, nil
	})
}

// Logs implements replica.LogStore.
func (s *Store) Logs() (numbers []uint64, err error) {
	return transact(s, false, func(tx *bbolt.Tx) (numbers []uint64, err error) {
		err = eachLog(tx, func(n uint64, l log) {
			if l.state() != nil {
				numbers = append(numbers, n)
			}
		})
		return numbers, err
	})
}
