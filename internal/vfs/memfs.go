package vfs

import (
	"io"
	"io/fs"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/pingcap/errors"
)

// MemFS is a file system in memory, for simulations and tests. It is deterministic. A crash loses unsynced
// data, and tears writes at the boundaries of sectors.
type MemFS struct {
	mu    sync.Mutex
	files map[string]*memFile // by path
	// durable are the files that remain after a crash that loses as much as possible; changes are the later
	// changes of names, in order.
	durable             map[string]*memFile
	changes             []nameChange
	crashes             int
	failWrite, failSync error
	// capacity limits the size of all files.
	capacity int64
}

const (
	sectorBytes = 512
	unlimited   = math.MaxInt64
)

// nameChange creates a file, or renames or removes a file or directory.
type nameChange struct {
	from, to string // from is empty for a new file, to for a removed one
	file     *memFile
}

func (c nameChange) dir() string {
	if c.to == "" {
		return path.Dir(c.from)
	}
	return path.Dir(c.to)
}

func (c nameChange) applyTo(names map[string]*memFile) {
	if c.file != nil {
		names[c.to] = c.file
		return
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		rest, within := strings.CutPrefix(name, c.from)
		if !within || rest != "" && rest[0] != '/' {
			continue
		}
		if c.to != "" {
			names[c.to+rest] = names[name]
		}
		delete(names, name)
	}
}

// memFile is the content of a file; MemFS.mu guards it.
type memFile struct {
	data, synced []byte
	dirty        [][2]int // the ranges that were written since the last sync
}

// NewMemFS returns an empty file system.
func NewMemFS() *MemFS {
	return &MemFS{files: make(map[string]*memFile), durable: make(map[string]*memFile), capacity: unlimited}
}

// Dir returns a directory of the file system.
func (d *MemFS) Dir(path string) Dir { return Dir{FS: d, Path: path} }

var errCrashed = errors.NewNoStackError("the file was opened before a crash")

// Crash changes the file system to a possible state after a crash of the machine. keep(n) returns how much of
// n unsynced changes stays, from 0 to n; nil keeps nothing. Open files fail from now on. Crash ends the
// failures of writes and syncs.
func (d *MemFS) Crash(keep func(n int) int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.durable = d.surviving(keep)
	d.files, d.changes = maps.Clone(d.durable), nil
	d.crashes++
	d.failWrite, d.failSync = nil, nil
}

// AfterCrash returns what Crash would leave, as another file system. Goroutines that still use this one
// cannot change the result.
func (d *MemFS) AfterCrash(keep func(n int) int) *MemFS {
	d.mu.Lock()
	defer d.mu.Unlock()
	left := d.surviving(keep)
	return &MemFS{files: left, durable: maps.Clone(left), capacity: d.capacity}
}

// surviving returns copies of the files that survive a crash.
func (d *MemFS) surviving(keep func(n int) int) map[string]*memFile {
	if keep == nil {
		keep = func(int) int { return 0 }
	}
	left := maps.Clone(d.durable)
	for _, c := range d.changes[:keep(len(d.changes))] {
		c.applyTo(left)
	}
	for _, name := range slices.Sorted(maps.Keys(left)) {
		left[name] = left[name].crash(keep)
	}
	return left
}

// Exit is the end of a process whose machine continues: open files fail from now on, and the page cache
// keeps what was written. Exit ends the failures of writes and syncs.
func (d *MemFS) Exit() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.crashes++
	d.failWrite, d.failSync = nil, nil
}

// crash returns the file after a crash that kept none, all, or some of its unsynced sectors. An unsynced
// truncation is lost.
func (f *memFile) crash(keep func(n int) int) *memFile {
	after := slices.Clone(f.synced)
	some := 0
	if len(f.dirty) > 0 {
		some = keep(2)
	}
	for _, r := range f.dirty {
		for at := r[0] - r[0]%sectorBytes; at < r[1]; at += sectorBytes {
			if some == 2 || some == 1 && keep(1) == 1 {
				after = overwrite(after, f.data[at:min(at+sectorBytes, len(f.data))], at)
			}
		}
	}
	return &memFile{data: after, synced: slices.Clone(after)}
}

// overwrite replaces the bytes from at on, and extends b if necessary.
func overwrite(b, with []byte, at int) []byte {
	if missing := at + len(with) - len(b); missing > 0 {
		b = append(b, make([]byte, missing)...)
	}
	copy(b[at:], with)
	return b
}

// FailWrites makes all changes of files and names fail with err, or succeed again if err is nil.
func (d *MemFS) FailWrites(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failWrite = err
}

// FailSyncs makes all syncs fail with err, or succeed again if err is nil. As on Linux, reads still return
// the bytes of a failed sync, and no later sync writes them.
func (d *MemFS) FailSyncs(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failSync = err
}

// Flip inverts the bit with this number in a file, in the page cache and on the disk, if the file has it.
func (d *MemFS) Flip(name string, bit int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.files[name]; f != nil {
		for _, content := range [][]byte{f.data, f.synced} {
			if bit/8 < int64(len(content)) {
				content[bit/8] ^= 1 << (bit % 8)
			}
		}
	}
}

// Used returns the size of all files.
func (d *MemFS) Used() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return uint64(d.used())
}

func (d *MemFS) used() (bytes int64) {
	for _, f := range d.files { // order-free: a sum
		bytes += int64(len(f.data))
	}
	return bytes
}

// SetCapacity limits the size of all files. A write beyond it writes what fits, and fails with ENOSPC.
func (d *MemFS) SetCapacity(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.capacity = bytes
}

// Copy returns another file system with the same files, all of them durable.
func (d *MemFS) Copy() *MemFS {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := NewMemFS()
	for name, f := range d.files { // order-free: a map of them
		c.files[name] = &memFile{data: slices.Clone(f.data), synced: slices.Clone(f.data)}
	}
	c.durable = maps.Clone(c.files)
	return c
}

// MakeDir implements FS. Directories exist only as parts of paths.
func (d *MemFS) MakeDir(string) error { return nil }

// List implements FS.
func (d *MemFS) List(dir string) (names []string, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(d.files)) {
		if rest, within := strings.CutPrefix(name, dir+"/"); within {
			rest, _, _ = strings.Cut(rest, "/")
			names = append(names, rest)
		}
	}
	return slices.Compact(names), nil
}

func (d *MemFS) change(c nameChange) error {
	if d.failWrite != nil {
		return d.failWrite
	}
	c.applyTo(d.files)
	d.changes = append(d.changes, c)
	return nil
}

// Open implements FS.
func (d *MemFS) Open(name string) (File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.files[name]
	if f == nil {
		f = new(memFile)
		if err := d.change(nameChange{to: name, file: f}); err != nil {
			return nil, err
		}
	}
	return &memHandle{fs: d, file: f, crashes: d.crashes}, nil
}

// OpenRead implements FS.
func (d *MemFS) OpenRead(name string) (File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.files[name]
	if f == nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	return &memHandle{fs: d, file: f, crashes: d.crashes}, nil
}

// Rename implements FS.
func (d *MemFS) Rename(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.change(nameChange{from: from, to: to})
}

// Remove implements FS.
func (d *MemFS) Remove(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.change(nameChange{from: name})
}

// SyncDir implements FS. Like a file system with a journal, it makes changes of names durable in their order.
func (d *MemFS) SyncDir(dir string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failSync != nil {
		return d.failSync
	}
	for i := len(d.changes); i > 0; i-- {
		if d.changes[i-1].dir() == dir {
			for _, c := range d.changes[:i] {
				c.applyTo(d.durable)
			}
			d.changes = slices.Clone(d.changes[i:])
			break
		}
	}
	return nil
}

// memHandle is an open file.
type memHandle struct {
	fs      *MemFS
	file    *memFile
	crashes int
}

// do runs an operation on the file's content.
func (h *memHandle) do(op func(f *memFile) error) error {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	if h.crashes != h.fs.crashes {
		return errCrashed
	}
	return op(h.file)
}

func (h *memHandle) Close() error { return nil }

func (h *memHandle) Size() (size int64, err error) {
	err = h.do(func(f *memFile) error {
		size = int64(len(f.data))
		return nil
	})
	return size, err
}

func (h *memHandle) ReadAt(p []byte, at int64) (n int, err error) {
	err = h.do(func(f *memFile) error {
		if at < int64(len(f.data)) {
			n = copy(p, f.data[at:])
		}
		if n < len(p) {
			return io.EOF
		}
		return nil
	})
	return n, err
}

func (h *memHandle) WriteAt(p []byte, at int64) (n int, err error) {
	err = h.do(func(f *memFile) error {
		if h.fs.failWrite != nil {
			return h.fs.failWrite
		}
		if n = len(p); h.fs.capacity != unlimited {
			end := int64(len(f.data)) + max(0, h.fs.capacity-h.fs.used())
			n = int(min(int64(n), max(0, end-at)))
		}
		if n > 0 {
			f.data = overwrite(f.data, p[:n], int(at))
			f.dirty = append(f.dirty, [2]int{int(at), int(at) + n})
		}
		if n < len(p) {
			return syscall.ENOSPC
		}
		return nil
	})
	return n, err
}

func (h *memHandle) Truncate(size int64) error {
	return h.do(func(f *memFile) error {
		if h.fs.failWrite != nil {
			return h.fs.failWrite
		}
		f.data = overwrite(f.data, nil, int(size))[:size]
		for i, r := range f.dirty {
			f.dirty[i] = [2]int{min(r[0], int(size)), min(r[1], int(size))}
		}
		return nil
	})
}

func (h *memHandle) Sync() error {
	return h.do(func(f *memFile) error {
		if h.fs.failSync != nil {
			f.dirty = f.dirty[:0]
			return h.fs.failSync
		}
		for _, r := range f.dirty {
			f.synced = overwrite(f.synced, f.data[r[0]:r[1]], r[0])
		}
		f.synced, f.dirty = f.synced[:min(len(f.synced), len(f.data))], f.dirty[:0]
		return nil
	})
}
