package pebbledb

import (
	"context"
	stderrors "errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/errors"
	"go.uber.org/zap"
)

// disk is the file system that pebble uses, and hides its failures from pebble. Pebble reacts to a failed
// write of its log with a panic under its commit lock, or ends the process, and it repeats failed flushes at
// once and forever. Instead, the first failed change poisons the engine, and disk then ignores every change
// in the engine's directory. The files stay as the failure left them, as after a crash. Pebble's waiting
// writers continue, and Commit finds the failure afterwards and acknowledges nothing. In the same way a
// recovery continues, and Open finds the failure. (Later reads may fail if they need a table that was never
// written.)
//
// disk also measures the syncs of the log, notes the durable length of each log (syncedLengths), and makes a
// new manifest's name durable before the marker names it.
type disk struct {
	vfs.FS
	dir    string
	fault  *fault
	synced *syncedLengths
	log    logStats
	logger *zap.Logger
	short  shortages
	spare  spareLog
	// serving is true while the engine is open.
	serving atomic.Bool
	// logWritten is called after each write to a log.
	logWritten func()
	// blobDamaged is called when damage of a blob file is found.
	blobDamaged func(*blobDamage)
	// rewritten is the path of the blob file that pebble is replacing.
	rewritten atomic.Pointer[string]
	// used has the blocks that a rewrite reads, for the last blob file that has blocked rewrites.
	used atomic.Pointer[usedBlocks]
	// makeRoom, mayCompact and mayReclaim may be nil; see room.go.
	makeRoom, mayCompact, mayReclaim func() bool
	// full is set while the disk is full, reclaiming while tables with much garbage wait for their compaction.
	full, reclaiming atomic.Bool
	// onNoRoom ends the reclaimer's compaction.
	onNoRoom atomic.Pointer[context.CancelCauseFunc]
	// noRoomAt is when a compaction ended for lack of space, in nanoseconds.
	noRoomAt atomic.Int64
	// seldomSynced is Options.SeldomSynced.
	seldomSynced bool
	// reads is Options.FileReads.
	reads      FileReads
	readTotals readTotals
}

// mine reports whether a file lies in the engine's directory. Checkpoints and staged tables lie elsewhere:
// their failures concern only the caller.
func (d *disk) mine(name string) bool { return name == d.dir || d.PathDir(name) == d.dir }

// frozen reports whether changes to the file are ignored.
func (d *disk) frozen(name string) bool {
	return d.fault.err() != nil && d.mine(name)
}

// failed records the error of a change and returns the error that pebble must see: nil for the engine's own
// files.
func (d *disk) failed(op, name string, err error) error {
	if err == nil || !d.mine(name) {
		return err
	}
	d.fault.fail(errors.Annotatef(err, "%s %s", op, name))
	return nil
}

func (d *disk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	open := d.FS.Create
	if kind, _ := parseName(d.PathBase(name)); kind == logFile && d.mine(name) {
		open = d.createLog
	}
	create := func() (vfs.File, error) { return open(name, category) }
	if d.mine(name) && !d.frozen(name) {
		if category == rewriteCategory {
			if _, err := d.verifyBlob(*d.rewritten.Load()); err != nil {
				return nil, err
			}
		}
		if category == compactionCategory || category == rewriteCategory {
			return d.buffered(func() (vfs.File, error) {
				return d.createForCompaction(name, category == rewriteCategory || d.reclaiming.Load())
			})
		}
		if category == flushCategory {
			return d.buffered(func() (vfs.File, error) { return d.create("create", name, create) })
		}
	}
	return d.create("create", name, create)
}

func (d *disk) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return d.create("reuse", to, func() (vfs.File, error) { return d.FS.ReuseForWrite(from, to, category) })
}

func (d *disk) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return d.create("open", name, func() (vfs.File, error) { return d.FS.OpenReadWrite(name, category, opts...) })
}

func (d *disk) OpenDir(name string) (vfs.File, error) {
	return d.create("open", name, func() (vfs.File, error) { return d.FS.OpenDir(name) })
}

// create opens a file for changes. On a frozen disk it returns an empty file in memory, so that no change
// reaches the real disk.
func (d *disk) create(op, name string, open func() (vfs.File, error)) (vfs.File, error) {
	if !d.mine(name) {
		return open()
	}
	f := vfs.NewMemFile(nil)
	if !d.frozen(name) {
		onDisk, err := d.openWithRoom(open)
		if d.failed(op, name, err) == nil && err == nil {
			f = onDisk
		}
	}
	kind, num := parseName(d.PathBase(name))
	if kind == manifestFile && !d.frozen(name) {
		// Pebble syncs the directory once for a new manifest and for the marker that names it. If the file system
		// reorders directory entries, a power cut could keep only the marker.
		if err := d.failed("sync", d.dir, syncDir(d, d.dir)); err != nil {
			return nil, err
		}
	}
	return &diskFile{File: f, disk: d, name: name, kind: kind, num: num}, nil
}

func syncDir(fs interface {
	OpenDir(string) (vfs.File, error)
}, name string,
) error {
	dir, err := fs.OpenDir(name)
	if err != nil {
		return err
	}
	return firstError(dir.Sync(), dir.Close())
}

// Open opens a file for reading. On a frozen disk pebble may look for tables that were never written, and
// repeat this forever.
func (d *disk) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.withDescriptor(func() (vfs.File, error) { return d.FS.Open(name, opts...) })
	switch missing := stderrors.Is(err, os.ErrNotExist); {
	case missing && d.frozen(name):
		time.Sleep(50 * time.Millisecond)
	case missing && isBlob(name) && d.mine(name):
		err = (&blobFile{disk: d, path: name}).damaged("it is missing")
	}
	if err != nil {
		return nil, err
	}
	if slices.Contains(opts, vfs.SequentialReadsOption) {
		f = &sequentialFile{File: f}
	} else if d.reads != nil {
		f = reportedFile{f, d.reads, &d.readTotals}
	}
	if isBlob(name) && d.mine(name) {
		return d.openBlob(f, name)
	}
	if strings.HasSuffix(name, tableSuffix) && d.mine(name) {
		f = wholeTable{f}
	}
	return f, nil
}

func (d *disk) Rename(from, to string) error {
	if d.frozen(to) {
		return nil
	}
	return d.failed("rename", to, d.FS.Rename(from, to))
}

// Link returns its errors, because pebble copies a file that it cannot link.
func (d *disk) Link(from, to string) error {
	if d.frozen(to) {
		return nil
	}
	return d.FS.Link(from, to)
}

// Remove returns its errors, because a remaining file does no harm.
func (d *disk) Remove(name string) error {
	if d.frozen(name) {
		return nil
	}
	if kind, _ := parseName(d.PathBase(name)); kind == logFile && d.mine(name) && d.keepLog(name) {
		return nil
	}
	return d.FS.Remove(name)
}

func (d *disk) MkdirAll(name string, perm os.FileMode) error {
	if d.frozen(name) {
		return nil
	}
	return d.failed("mkdir", name, d.FS.MkdirAll(name, perm))
}

func (d *disk) Unwrap() vfs.FS { return d.FS }

// fileKind distinguishes logs and manifests, whose ends are checked, from other files.
type fileKind uint8

const (
	otherFile fileKind = iota
	logFile
	manifestFile
)

// parseName parses pebble's names of logs (000012.log) and manifests (MANIFEST-000012).
func parseName(base string) (fileKind, uint64) {
	kind, digits := otherFile, ""
	if s, ok := strings.CutSuffix(base, ".log"); ok {
		kind, digits = logFile, s
	} else if s, ok := strings.CutPrefix(base, "MANIFEST-"); ok {
		kind, digits = manifestFile, s
	}
	num, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return otherFile, 0
	}
	return kind, num
}

// diskFile is a file or directory that pebble changes. Writes and syncs of one file do not run at the same
// time, but several syncs of a directory do.
type diskFile struct {
	vfs.File
	disk   *disk
	name   string
	kind   fileKind
	num    uint64
	length int64 // written so far
	room   int64 // preallocated so far, for a log
	// gathered are the bytes of a log that follow those in the file.
	gathered []byte
}

// Write gathers the blocks of a log that is seldom synced, until they fill writeBuffer or a sync needs them.
// Each blocking system call makes Go's monitor thread poll for a while. In a store that is often idle, that
// costs several times as much CPU time as the write of one block.
func (f *diskFile) Write(p []byte) (int, error) {
	if f.kind != logFile {
		return len(p), f.write(p)
	}
	f.disk.log.bytes.Add(uint64(len(p)))
	f.disk.logWritten()
	if !f.disk.seldomSynced {
		return len(p), f.write(p)
	}
	if f.gathered = append(f.gathered, p...); len(f.gathered) < writeBuffer {
		return len(p), nil
	}
	return len(p), f.writeGathered()
}

func (f *diskFile) writeGathered() error {
	if len(f.gathered) == 0 {
		return nil
	}
	p := f.gathered
	f.gathered = p[:0]
	return f.write(p)
}

func (f *diskFile) write(p []byte) error {
	if f.disk.frozen(f.name) {
		return nil
	}
	f.preallocate(len(p))
	n, err := f.writeWithRoom(p)
	f.length += int64(n)
	return f.disk.failed("write", f.name, err)
}

func (f *diskFile) WriteAt(p []byte, off int64) (int, error) {
	if f.disk.frozen(f.name) {
		return len(p), nil
	}
	_, err := f.File.WriteAt(p, off)
	for tries := 0; f.disk.hasRoomNow(err, tries); tries++ {
		_, err = f.File.WriteAt(p, off)
	}
	return len(p), f.disk.failed("write", f.name, err)
}

func (f *diskFile) Sync() error     { return f.sync(f.File.Sync) }
func (f *diskFile) SyncData() error { return f.sync(f.File.SyncData) }

func (f *diskFile) sync(do func() error) error {
	if err := f.writeGathered(); err != nil || f.disk.frozen(f.name) {
		return err
	}
	start := time.Now()
	if err := do(); err != nil {
		return f.disk.failed("sync", f.name, err)
	}
	if took := time.Since(start); f.kind == logFile {
		f.disk.log.add(took)
		if took > time.Second {
			f.disk.logger.Warn("slow sync of the log", zap.String("file", f.name), zap.Duration("took", took))
		}
	}
	if f.kind == otherFile {
		return nil
	}
	err := f.disk.synced.note(f.kind, f.num, f.length)
	for tries := 0; f.disk.hasRoomNow(err, tries); tries++ {
		err = f.disk.synced.note(f.kind, f.num, f.length)
	}
	return f.disk.failed("note the length of", f.name, err)
}

// SyncTo only starts the write-back. false means that nothing is guaranteed to be durable.
func (f *diskFile) SyncTo(length int64) (bool, error) {
	if f.disk.frozen(f.name) {
		return false, nil
	}
	full, err := f.File.SyncTo(length)
	return full && len(f.gathered) == 0, f.disk.failed("sync", f.name, err)
}

// Close always closes the file: no descriptor may leak, and the owner of a frozen engine may need its
// directory.
func (f *diskFile) Close() error {
	return firstError(f.writeGathered(), f.disk.failed("close", f.name, f.File.Close()))
}

// logStats measures the writes to the log.
type logStats struct {
	bytes atomic.Uint64
	mu    sync.Mutex
	syncs uint64
	total time.Duration
	max   time.Duration
}

func (l *logStats) add(took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.syncs++
	l.total += took
	l.max = max(l.max, took)
}

func (l *logStats) metrics() Metrics {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Metrics{LogBytes: l.bytes.Load(), LogSyncs: l.syncs, LogSyncTime: l.total, LogSyncMax: l.max}
}
