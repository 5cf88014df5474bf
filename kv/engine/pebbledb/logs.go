package pebbledb

import (
	"errors"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"
)

// The space of logs. A log that was written before is written and synced faster than a new one, so pebble
// keeps up to five old logs, each of the size of a memtable, for later use. For a store with little data that
// is many times the data. Therefore the engine keeps only one itself. When almost nothing has been written
// for some time, the engine rests: it flushes long logs, and keeps no old one.

// spareName is the file that the next log will use. Pebble ignores it, and Open removes it.
const spareName = "SPARE"

// spareLog is the old log that is kept.
type spareLog struct {
	mu     sync.Mutex
	held   bool
	length int64
	// reused is the length of the old log in whose space the current log is written, or 0. Pebble knows only
	// what it has written there.
	reused int64
	// wanted is false while the engine rests: pebble may remove a log long after its last write.
	wanted bool
	// newest is the number of the current log. The logs up to retired are not kept.
	newest, retired uint64
}

func (d *disk) wantSpare(wanted bool) {
	d.spare.mu.Lock()
	defer d.spare.mu.Unlock()
	d.spare.wanted = wanted
}

// keepLog keeps an old log if it is longer than the one that is kept. It returns false if the log must be
// removed.
func (d *disk) keepLog(name string) bool {
	d.spare.mu.Lock()
	defer d.spare.mu.Unlock()
	info, err := d.FS.Stat(name)
	_, num := parseName(d.PathBase(name))
	if err != nil || !d.serving.Load() || !d.spare.wanted || d.full.Load() || num <= d.spare.retired ||
		d.spare.held && info.Size() <= d.spare.length {
		return false
	}
	if d.FS.Rename(name, d.FS.PathJoin(d.dir, spareName)) != nil {
		return false
	}
	d.spare.held, d.spare.length = true, info.Size()
	return true
}

// createLog creates a log, in the space of the old one if there is one.
func (d *disk) createLog(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	d.spare.mu.Lock()
	defer d.spare.mu.Unlock()
	d.spare.reused = 0
	_, d.spare.newest = parseName(d.PathBase(name))
	if d.spare.held {
		d.spare.held = false
		f, err := d.FS.ReuseForWrite(d.FS.PathJoin(d.dir, spareName), name, category)
		if err == nil || errors.Is(err, syscall.EIO) { // an encrypted log is synced here, and a failed sync is final
			d.spare.reused = d.spare.length
			return f, err
		}
	}
	return d.FS.Create(name, category)
}

func (d *disk) reusedBytes() int64 {
	d.spare.mu.Lock()
	defer d.spare.mu.Unlock()
	return d.spare.reused
}

func (d *disk) dropSpare() {
	d.spare.mu.Lock()
	defer d.spare.mu.Unlock()
	d.removeSpare()
}

// retireLogs keeps later logs from using the space of the present ones, whose ends would stay in it.
func (d *disk) retireLogs() {
	d.spare.mu.Lock()
	defer d.spare.mu.Unlock()
	d.spare.retired = d.spare.newest
	d.removeSpare()
}

// removeSpare needs spare.mu.
func (d *disk) removeSpare() {
	if d.spare.held {
		d.spare.held = false
		_ = d.FS.Remove(d.FS.PathJoin(d.dir, spareName)) // the next Open tries again
	}
}

// cleaner removes files as pebble's default does. It embeds the other cleaner only because pebble then gives
// it the old logs, too. T is a type that pebble does not export.
type cleaner[T any] struct{ pebble.ArchiveCleaner }

func newCleaner[T any](func(pebble.ArchiveCleaner, vfs.FS, T, string) error) cleaner[T] {
	return cleaner[T]{}
}

func (cleaner[T]) Clean(fs vfs.FS, _ T, path string) error { return fs.Remove(path) }
func (cleaner[T]) String() string                          { return "delete" }

// rest detects when an engine is no longer written to.
type rest struct {
	// watching is true from the first write until the engine rests.
	watching atomic.Bool
	// resting is true after that, until restBytes more bytes than restedAt were written to the logs.
	resting  atomic.Bool
	restedAt atomic.Uint64
	mu       sync.Mutex
	timer    *time.Timer
	closed   bool
	// written is the number of bytes in all logs when the timer was set.
	written uint64
	after   time.Duration
	// flushed is closed when the last requested flush is done.
	flushed <-chan struct{}
}

const (
	// An engine rests when fewer than restBytes were written to its log in restAfter.
	restAfter = 10 * time.Second
	restBytes = 64 << 10
	// longLogs is the size from which an engine that rests flushes its logs.
	longLogs = 4 << 20
)

// busy is called after each write to a log.
func (d *DB) busy() {
	r := &d.restDetector
	if r.resting.Load() && d.disk.log.bytes.Load()-r.restedAt.Load() >= restBytes &&
		r.resting.CompareAndSwap(true, false) {
		d.opts.OnRest(false)
	}
	if !r.watching.Load() && r.watching.CompareAndSwap(false, true) {
		r.mu.Lock()
		defer r.mu.Unlock()
		d.disk.wantSpare(true)
		d.watchRest()
	}
}

func (d *DB) watchRest() {
	if r := &d.restDetector; !r.closed {
		r.written = d.disk.log.bytes.Load()
		r.timer = time.AfterFunc(r.after, d.lookForRest)
	}
}

func (d *DB) lookForRest() {
	if d.restsNow() {
		d.opts.OnRest(true)
		d.reclaim.soon()
		debug.FreeOSMemory() // without further allocations the garbage collector would do it minutes later
	}
}

// restsNow returns true once when the engine begins to rest.
func (d *DB) restsNow() bool {
	r := &d.restDetector
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.closed || d.fault.err() != nil:
	case d.disk.log.bytes.Load()-r.written >= restBytes:
		d.watchRest()
	case r.flushed != nil && !isClosed(r.flushed):
		d.watchRest()
	case d.manyLogs():
		d.disk.dropSpare() // otherwise the next log would be as long
		var err error
		if r.flushed, err = d.pdb.AsyncFlush(); err != nil {
			d.opts.Logger.Warn("cannot flush an engine that rests", zap.String("dir", d.opts.Dir), zap.Error(err))
		}
		d.watchRest() // the old log will be the spare one soon
	default:
		r.watching.Store(false)
		d.disk.wantSpare(false)
		d.disk.dropSpare()
		r.restedAt.Store(d.disk.log.bytes.Load())
		return !r.resting.Swap(true)
	}
	return false
}

// manyLogs reports whether a flush would free much space of logs.
func (d *DB) manyLogs() bool {
	wal := d.pdb.Metrics().WAL
	return wal.Files > 1 || wal.Size >= longLogs || d.disk.reusedBytes() >= longLogs
}

func (r *rest) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	if r.timer != nil {
		r.timer.Stop()
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
