//go:build badger

package badgerdb

import (
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/Connor1996/badger"
	"github.com/Connor1996/badger/options"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/engine"
)

// DB is an open engine.
type DB struct {
	opts  Options
	bdb   *badger.DB
	fault *fault
	notes *notes

	writes chan *request
	quit   chan struct{} // closed by Close
	done   chan struct{} // closed when the writer has ended
	stamp  uint64        // of the last commit; owned by the writer

	begin     sync.Mutex // held while a transaction begins; see beginTxn
	snapshots atomic.Int64
	closed    atomic.Bool
}

var _ engine.Engine = (*DB)(nil)

// Open opens the engine in opts.Dir, or creates a new one. It returns a LostWritesError for a database that
// has lost acknowledged writes.
func Open(opts Options) (_ *DB, err error) {
	opts, err = opts.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := files.MakeDir(opts.Dir, 0o755); err != nil {
		return nil, errors.Annotate(err, "open engine")
	}
	d := &DB{
		opts: opts, fault: newFault(opts.Logger, opts.OnFatal),
		writes: make(chan *request, maxWaiting), quit: make(chan struct{}), done: make(chan struct{}),
	}
	if d.bdb, err = openBadger(opts.badger()); err != nil {
		return nil, errors.Annotatef(err, "open engine %s", opts.Dir)
	}
	if err := d.checkStamp(); err != nil {
		_ = d.bdb.Close()
		return nil, errors.Annotatef(err, "open engine %s", opts.Dir)
	}
	go d.runWriter()
	return d, nil
}

// openBadger converts a panic during recovery to an error.
func openBadger(opts badger.Options) (db *badger.DB, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = errors.Errorf("recovery panicked: %v", p)
		}
	}()
	return badger.Open(opts)
}

// checkStamp compares the last stamp in the database with the noted one.
func (d *DB) checkStamp() (err error) {
	if d.stamp, err = d.readStamp(); err != nil {
		return err
	}
	if d.opts.UnsafeNoSync {
		return nil // commits are not synced, so a note could be wrong
	}
	var noted uint64
	if d.notes, noted, err = openNotes(filepath.Join(d.opts.Dir, notesName)); err != nil {
		return err
	}
	if noted > d.stamp {
		_ = d.notes.close()
		return &LostWritesError{Acknowledged: noted, Found: d.stamp}
	}
	return nil
}

// badger converts the options. Values stay in the tables, because separate value files could be lost
// separately.
func (o Options) badger() badger.Options {
	b := badger.DefaultOptions
	b.Dir, b.ValueDir = o.Dir, o.Dir
	b.SyncWrites = !o.UnsafeNoSync
	b.ValueThreshold = 0
	b.TableLoadingMode = options.MemoryMap
	b.MaxTableSize = o.MemTableBytes
	b.NumMemtables = 3
	b.NumCompactors = 2
	b.DoNotCompact = o.NoCompaction
	b.MaxCacheSize = o.BlockCacheBytes
	b.ValueLogFileSize = o.LogFileBytes
	b.TableBuilderOptions.Compression = o.Compression.badger()
	return b
}

// beginTxn begins a transaction under a lock. Between reading its timestamp and registering it, a transaction
// is unknown to compaction. If a younger transaction ended in this time, compaction could drop versions that
// the older one still reads.
func (d *DB) beginTxn(update bool) *badger.Txn {
	d.begin.Lock()
	defer d.begin.Unlock()
	return d.bdb.NewTransaction(update)
}

// usable returns nil while the engine accepts writes.
func (d *DB) usable() error {
	if err := d.fault.err(); err != nil {
		return err
	}
	if d.closed.Load() {
		return engine.ErrClosed
	}
	return nil
}

// NewBatch returns an empty batch.
func (d *DB) NewBatch() engine.Batch { return &batch{db: d} }

// NewSnapshot returns a snapshot of the present state.
func (d *DB) NewSnapshot() engine.Snapshot {
	if d.closed.Load() {
		return closedSnapshot{}
	}
	return d.newSnapshot()
}

func (d *DB) newSnapshot() *snapshot {
	d.snapshots.Add(1)
	return &snapshot{db: d, txn: d.beginTxn(false)}
}

// Sync only reports a failure, because every commit is synced before it is acknowledged.
func (d *DB) Sync() error { return d.usable() }

// maxCounted limits the number of keys that ApproximateSize reads.
const maxCounted = 1 << 20

// ApproximateSize adds up the keys and values of the range, up to a million keys. This takes 150 ms at most.
func (d *DB) ApproximateSize(cf engine.CF, start, end []byte) (size uint64, err error) {
	if d.closed.Load() {
		return 0, engine.ErrClosed
	}
	s := d.newSnapshot()
	it := s.newIterator(physicalStart(cf, start), physicalEnd(cf, end))
	for i, ok := 0, it.SeekGE(nil); ok && i < maxCounted; i, ok = i+1, it.Next() {
		size += uint64(len(it.Key()) + it.at.Item().ValueSize())
	}
	return size, firstError(it.Close(), s.Close())
}

// DiskBytes returns the disk space of tables and log, updated once a minute. A new log counts with its full
// preallocated size.
func (d *DB) DiskBytes() uint64 {
	tables, log := d.bdb.Size()
	return uint64(tables + log)
}

// Close writes the memtable to a table and releases everything. It returns an error and keeps the database
// open if snapshots are open, because their reads would crash. A poisoned engine keeps its files until the
// process ends, because badger could hang on them.
func (d *DB) Close() error {
	if d.closed.Swap(true) {
		return engine.ErrClosed
	}
	close(d.quit)
	if err := d.fault.err(); err != nil {
		return err
	}
	<-d.done
	if err := d.fault.err(); err != nil {
		return err
	}
	if n := d.snapshots.Load(); n != 0 {
		return errors.Errorf("badgerdb: closed with %d open snapshots", n)
	}
	err := d.bdb.Close()
	if d.notes != nil {
		err = firstError(err, d.notes.close())
	}
	return err
}

func firstError(a, b error) error {
	if a != nil {
		return a
	}
	return b
}
