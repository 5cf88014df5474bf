package pebbledb

import (
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shoal-kv/shoal/internal/files"
)

// Handling a full disk. Unlike a failed sync, a write that found no space may be repeated, because it was
// written partly or not at all. So before such a write poisons the engine, the engine calls Options.MakeRoom:
// a store then frees the space of its reserve.
//
// A compaction needs as much space as its input, and can be repeated at any time. So it does not use the
// reserve: it ends without an effect when little space is left, and the next one begins after a pause.
//
// But a full disk becomes free only through compactions. So those that free space may use the reserve:
// rewrites of blob files, and all compactions while tables hold much garbage (reclaim.go).

// maxRoomTries limits the repetitions of one write, because other writes may use the freed space.
const maxRoomTries = 3

// hasRoomNow reports whether a change failed for lack of space and space was freed since.
func (d *disk) hasRoomNow(err error, tries int) bool {
	if !files.IsFull(err) || tries >= maxRoomTries || d.makeRoom == nil {
		return false
	}
	d.dropSpare()
	return d.makeRoom()
}

// openWithRoom opens a file for changes, and tries again after space was freed.
func (d *disk) openWithRoom(open func() (vfs.File, error)) (vfs.File, error) {
	f, err := d.withDescriptor(open)
	for tries := 0; d.hasRoomNow(err, tries); tries++ {
		f, err = d.withDescriptor(open)
	}
	return f, err
}

// writeWithRoom writes p, and continues with the rest after space was freed.
func (f *diskFile) writeWithRoom(p []byte) (int, error) {
	n, err := f.File.Write(p)
	for tries := 0; f.disk.hasRoomNow(err, tries); tries++ {
		var more int
		more, err = f.File.Write(p[n:])
		n += more
	}
	return n, err
}

// logStep is the size by which a log grows on disk. Preallocated blocks make its syncs cheaper. Pebble would
// allocate the size of the largest memtable for each log at once, also for the small first ones: hundreds of
// megabytes for a nearly empty store.
const logStep = 8 << 20

// Preallocate does nothing for a log, because Write allocates its space in steps.
func (f *diskFile) Preallocate(offset, length int64) error {
	if f.kind == logFile {
		return nil
	}
	return f.File.Preallocate(offset, length)
}

// preallocate allocates space for n more bytes of a log. If it fails, the write is slower or reports the lack
// of space.
func (f *diskFile) preallocate(n int) {
	if f.kind != logFile || f.disk.seldomSynced || f.length+int64(n) <= f.room {
		return
	}
	step := (f.length + int64(n) - f.room + logStep - 1) / logStep * logStep
	_ = f.File.Preallocate(f.room, step)
	f.room += step
}

// Flush starts to write the memtables to tables, so that logs and deleted data can be removed. It does not
// wait.
func (d *DB) Flush() error {
	if err := d.usable(); err != nil {
		return err
	}
	_, err := d.pdb.AsyncFlush()
	return err
}

// Pebble's names for the files that a flush and a compaction write.
const (
	flushCategory      vfs.DiskWriteCategory = "pebble-memtable-flush"
	compactionCategory vfs.DiskWriteCategory = "pebble-compaction"
)

const (
	// compactionStep is the number of bytes after which a compaction looks again for space.
	compactionStep = 1 << 20
	// compactionPause is the time from a compaction that found no space to the next one.
	compactionPause = 5 * time.Second
)

// compactionFile is a table that a compaction writes.
type compactionFile struct {
	*diskFile
	// checked is the length up to which there was space.
	checked int64
	// frees is set if the compaction frees space.
	frees bool
}

// smallTable is the size up to which a compaction that frees space does not ask for room. The tables of
// deleted data, and those that refer to blob files, are usually smaller.
const smallTable = 128 << 10

// createForCompaction creates a table or a blob file. It uses the reserve only if the compaction frees space.
func (d *disk) createForCompaction(name string, frees bool) (vfs.File, error) {
	open := d.withDescriptor
	if frees {
		open = d.openWithRoom
	}
	f, err := open(func() (vfs.File, error) { return d.FS.Create(name, compactionCategory) })
	if files.IsFull(err) {
		return nil, d.noRoomToCompact()
	}
	f, err = d.create("create", name, func() (vfs.File, error) { return f, err })
	if err != nil {
		return nil, err
	}
	return &compactionFile{diskFile: f.(*diskFile), frees: frees}, nil
}

func (f *compactionFile) Write(p []byte) (int, error) {
	d := f.disk
	if d.frozen(f.name) {
		return len(p), nil
	}
	may, write, end := d.mayCompact, f.File.Write, f.length+int64(len(p))
	if f.frees {
		may, write, f.checked = d.mayReclaim, f.writeWithRoom, max(f.checked, smallTable)
	}
	if may != nil && end > f.checked {
		if !may() {
			return 0, d.noRoomToCompact()
		}
		f.checked = end + compactionStep
	}
	n, err := write(p)
	f.length += int64(n)
	if files.IsFull(err) {
		return n, d.noRoomToCompact()
	}
	return n, d.failed("write", f.name, err)
}

// noRoomToCompact returns the error that ends a compaction, and records the time.
func (d *disk) noRoomToCompact() error {
	d.noRoomAt.Store(time.Now().UnixNano())
	if cancel := d.onNoRoom.Load(); cancel != nil {
		(*cancel)(errNoRoom)
	}
	return fmt.Errorf("%w: the disk has no room for it", pebble.ErrCancelledCompaction)
}

// lacksRoomToCompact reports whether a compaction has just found no space.
func (d *disk) lacksRoomToCompact() bool {
	at := d.noRoomAt.Load()
	return at != 0 && time.Now().UnixNano()-at < int64(compactionPause)
}

func (d *DB) compacting(info pebble.CompactionInfo) {
	d.compactingBytes.Add(inputBytes(&info))
	d.compactionTime.add(1)
}

func inputBytes(info *pebble.CompactionInfo) (size int64) {
	for _, level := range info.Input {
		for _, t := range level.Tables {
			size += int64(t.Size)
		}
	}
	return size
}

// pendingBytes adds up the logs, which flushes copy to tables, and the input of compactions: of those that
// run, or of the next one from level 0 with the level below. Short-lived data is mostly deleted by then.
func (d *DB) pendingBytes(p *pebble.Metrics) uint64 {
	if d.opts.ShortLived {
		return p.WAL.Size
	}
	next := p.Levels[0].TablesSize
	for _, level := range p.Levels[1:] {
		if next > 0 && level.TablesSize > 0 {
			next += min(level.TablesSize, d.popts.LBaseMaxBytes)
			break
		}
	}
	running := d.compactingBytes.Load() - p.Compact.InProgressBytes
	return p.WAL.Size + uint64(max(0, running, next))
}
