// Package pebbledb is the engine on pebble, the default for the applied state.
//
// A column family is one byte in front of every key (key.go). Batches and reads use
// pebble's own directly (batch.go, snapshot.go, pin.go). Ranges are replaced by tables that contain a
// tombstone (ingest.go). Failures are caught at the file system, below pebble, where they only poison the
// engine (disk.go, fault.go). The durable length of every log is noted beside it, so that Open can
// distinguish a damaged log from one that a crash has cut short (synced.go). One goroutine frees the space of
// deleted data (reclaim.go). Short-lived locks stay in memory (deferred.go).
//
// Open works in this order: it locks the directory, compares the logs and the manifest with the notes,
// removes the tables of unfinished ingests, lets pebble recover, looks for the blob files, and checks whether
// the disk has failed in the meantime.
package pebbledb

import (
	"bytes"
	"context"
	stderrors "errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/internal/newest"
)

// DB is an open engine.
type DB struct {
	opts  Options
	popts *pebble.Options
	pdb   *pebble.DB
	disk  *disk
	fault *fault
	// iterating is the context of iterators.
	iterating context.Context

	// newest is nil if the engine has no such cache, and deferred if it defers no writes.
	newest       *newest.Cache
	deferred     *deferred
	damage       damage
	pin          pin
	restDetector rest
	reclaim      reclaimer
	rewrites     rewrites
	versions     versionGate
	// checked is set when Open has found all blob files. No compaction begins before that.
	checked atomic.Bool
	closed  atomic.Bool
	stalls  atomic.Uint64
	ingests atomic.Uint64
	// searches and writes are those of Metrics.
	searches, writes atomic.Uint64
	// rangeDeletes counts the range tombstones since the last flush that their number has caused.
	rangeDeletes atomic.Int64
	// manifest is the number of the current manifest, or 0 while that is one from before Open.
	manifest atomic.Uint64
	// compactingBytes is the size of the input of the compactions in progress.
	compactingBytes atomic.Int64
	compactionTime  busyTime
	// tableTarget is the target size of new tables, halvedFrom that of the ranges that packing divides.
	tableTarget int
	halvedFrom  uint64
	cacheBytes  atomic.Int64 // the size of the cache of table blocks
	separated   atomic.Int64 // the size from which values are kept apart, or 0
	unflushed   unflushed
	// writesBlobs is true once the engine has created a blob file.
	writesBlobs atomic.Bool
	bufs        sync.Pool // *[]byte, for keys with their column family's byte
}

var _ engine.Engine = (*DB)(nil)

// Open opens the engine in opts.Dir, or creates a new one. It returns an error if another engine has the
// directory open, or if a file is damaged, which the error names. In these cases it changes nothing.
func Open(opts Options) (*DB, error) {
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	d := &DB{
		opts: opts, fault: &fault{onFatal: opts.OnFatal, logger: opts.Logger}, tableTarget: tableTarget,
		halvedFrom: halvedFrom, iterating: opts.iteratorContext(),
	}
	d.damage.tables, d.damage.timeout = make(map[string]*damagedTable), L0Patience
	d.bufs.New = func() any { return new([]byte) }
	synced := &syncedLengths{fs: opts.FS, path: opts.FS.PathJoin(opts.Dir, syncedName)}
	d.disk = &disk{
		FS: opts.FS, dir: opts.Dir, fault: d.fault, synced: synced, logger: opts.Logger,
		makeRoom: opts.MakeRoom, mayCompact: opts.MayCompact, mayReclaim: opts.MayReclaim,
		short: shortages{logger: opts.Logger}, seldomSynced: opts.SeldomSynced, reads: opts.FileReads,
	}
	d.reclaim.wake = make(chan struct{}, 1)
	d.pin.age, d.restDetector.after = pinAge, restAfter
	d.disk.logWritten, d.disk.blobDamaged = d.busy, d.blobDamaged
	d.popts = opts.pebble(d)
	d.cacheBytes.Store(opts.BlockCacheBytes)
	if opts.NewestCacheBytes > 0 {
		d.newest = newest.New(opts.NewestCacheBytes, d.readRecords)
	}
	if opts.DeferredBytes > 0 {
		d.deferred = newDeferred()
	}
	err = d.prepare()
	if err == nil {
		if d.pdb, err = openPebble(opts.Dir, d.popts); err != nil {
			err = d.blameOptions(err)
		} else {
			err = d.checkBlobFiles()
		}
	}
	if err == nil && opts.SurviveDamage {
		d.replaceHidden()
	}
	if fatal := d.fault.err(); fatal != nil { // it caused the other errors
		err = fatal
	}
	if err != nil {
		if d.pdb != nil {
			_ = d.pdb.Close()
		}
		_ = d.release()
		return nil, errors.Annotatef(err, "open engine %s", opts.Dir)
	}
	d.disk.serving.Store(true)
	d.startReclaimer()
	return d, nil
}

// prepare prepares an existing directory. It takes the lock that pebble would otherwise take, so that no
// other process uses the files, checks them, and removes the tables of unfinished ingests and a spare log.
func (d *DB) prepare() error {
	fs, dir := d.opts.FS, d.opts.Dir
	if _, err := fs.Stat(dir); err != nil {
		if stderrors.Is(err, os.ErrNotExist) {
			return nil // pebble creates the directory and syncs its parent
		}
		return err
	}
	lock, err := pebble.LockDirectory(dir, fs)
	if err != nil {
		return fmt.Errorf("is it open elsewhere? %w", err)
	}
	d.popts.Lock = lock
	if err := d.disk.synced.check(dir); err != nil {
		return err
	}
	if err := fs.RemoveAll(fs.PathJoin(dir, spareName)); err != nil && !stderrors.Is(err, os.ErrNotExist) {
		return err
	}
	// This removes an empty directory, or a link: the names behind a link may be those of another engine.
	_ = fs.Remove(d.ingestDir())
	return firstError(d.removeMatching(d.ingestDir(), ingestFile), d.removeMatching(d.importDir(), unfinishedCopy))
}

// removeMatching removes the engine's own files from a directory. The directory may be a mount point, which
// cannot be removed, and has other files such as lost+found.
func (d *DB) removeMatching(dir string, own *regexp.Regexp) error {
	names, err := d.opts.FS.List(dir)
	if stderrors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		if own.MatchString(name) {
			err = firstError(err, d.opts.FS.Remove(d.opts.FS.PathJoin(dir, name)))
		}
	}
	return err
}

// release releases the resources that pebble does not own.
func (d *DB) release() error {
	d.popts.Cache.Unref()
	err := d.disk.synced.close()
	if d.popts.Lock != nil {
		err = firstError(err, d.popts.Lock.Close())
	}
	return err
}

// openPebble adds pebble's messages to an error: they name the log and the position in it. It also converts a
// panic during recovery to an error: the data on disk may be damaged, and no running part of pebble is left
// that could be in an invalid state.
func openPebble(dir string, opts *pebble.Options) (db *pebble.DB, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = errors.Errorf("recovery panicked: %v", p)
		}
	}()
	db, err = pebble.Open(dir, opts)
	var detailed interface{ ErrorDetail() string }
	if stderrors.As(err, &detailed) {
		err = errors.Annotate(err, detailed.ErrorDetail())
	}
	return db, err
}

// blameOptions adds the name of pebble's options file to an error that this file causes, because pebble does
// not name it.
func (d *DB) blameOptions(err error) error {
	names, _ := d.opts.FS.List(d.opts.Dir) // on failure the error stays unchanged
	newest := ""
	for _, name := range names {
		if strings.HasPrefix(name, "OPTIONS-") && (len(name) > len(newest) || (len(name) == len(newest) && name > newest)) {
			newest = name
		}
	}
	if newest == "" {
		return err
	}
	path := d.opts.FS.PathJoin(d.opts.Dir, newest)
	file, openErr := d.opts.FS.Open(path)
	if openErr != nil {
		return err
	}
	defer func() { _ = file.Close() }() // opened for reading only
	text, readErr := io.ReadAll(file)
	if readErr != nil || (bytes.HasPrefix(text, []byte("[Version]")) && !bytes.Contains(text, []byte{0})) {
		return err
	}
	return fmt.Errorf("%s is damaged: %w. It lists settings and holds no data: move it out of the directory, "+
		"and the next start writes another", path, err)
}

func (d *DB) ingestDir() string { return d.opts.FS.PathJoin(d.opts.Dir, "ingest") }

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

func (d *DB) writeOptions(sync bool) *pebble.WriteOptions {
	if sync && !d.opts.UnsafeNoSync {
		return pebble.Sync
	}
	return pebble.NoSync
}

// keptBatch is the size up to which Reset keeps a batch's buffer. A busy store applies batches of a little
// more than a MiB, which is pebble's default.
const keptBatch = 4 << 20

// NewBatch returns an empty batch. Its buffer comes from pebble's pool, and Close returns it.
func (d *DB) NewBatch() engine.Batch { return d.newBatch() }

func (d *DB) newBatch() *batch {
	return &batch{db: d, b: d.pdb.NewBatch(pebble.WithMaxRetainedSizeBytes(keptBatch))}
}

// NewSnapshot returns a snapshot of the present state.
func (d *DB) NewSnapshot() engine.Snapshot { return d.newSnapshot() }

func (d *DB) newSnapshot() *snapshot {
	s := &snapshot{db: d, healed: d.damage.healed.done.Load(), replaced: d.damage.replaced.Load(), newest: d.newest.View()}
	if d.deferred == nil {
		s.snap = d.pin.newSnapshot(d.pdb) // after the counters
	} else {
		s.snap, s.deferred = d.deferred.newSnapshot(d)
	}
	return s
}

// Sync writes an empty record to the log and syncs it, which also syncs all earlier records: the records of a
// log reach the disk in order, and a log is synced completely before the next one begins.
func (d *DB) Sync() error {
	if err := d.usable(); err != nil {
		return err
	}
	if err := d.writeBack(); err != nil || d.opts.UnsafeNoSync {
		return err
	}
	if err := d.pdb.LogData(nil, pebble.Sync); err != nil {
		d.fault.fail(err)
	}
	return d.fault.err()
}

// Checkpoint links the tables into dir, and syncs and copies the log. dir must lie outside the engine's own
// directory; on the same file system the links cost little. A failed checkpoint does not poison the engine.
func (d *DB) Checkpoint(dir string) error {
	if err := d.usable(); err != nil {
		return err
	}
	if err := d.writeBack(); err != nil {
		return err
	}
	err := d.pdb.Checkpoint(dir, pebble.WithFlushedWAL())
	if fatal := d.fault.err(); fatal != nil {
		return fatal
	}
	if err != nil {
		return errors.Annotate(err, "checkpoint")
	}
	return nil
}

// Close syncs the log and releases everything. It returns an error for snapshots and iterators that are still
// open, or the failure that poisoned the engine.
func (d *DB) Close() error {
	if d.closed.Swap(true) {
		return engine.ErrClosed
	}
	if d.fault.err() == nil {
		_ = d.writeBack() // an error poisons the engine
	}
	d.disk.serving.Store(false)
	d.reclaim.close()
	d.versions.close()
	d.pin.drop()
	d.restDetector.close()
	err := d.pdb.Close()
	d.disk.dropSpare()
	err = firstError(err, d.release())
	if fatal := d.fault.err(); fatal != nil {
		return fatal
	}
	return err
}

func (d *DB) getBuf() *[]byte    { return d.bufs.Get().(*[]byte) }
func (d *DB) putBuf(buf *[]byte) { d.bufs.Put(buf) }
