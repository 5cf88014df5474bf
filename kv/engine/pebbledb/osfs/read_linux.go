//go:build (amd64 || arm64) && !race

package osfs

import (
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Default replaces vfs.Default.
var Default vfs.FS = &fileSystem{
	FS:    vfs.Default,
	limit: sync.OnceValue(func() int64 { return int64(max(1, runtime.GOMAXPROCS(0)/2)) }),
}

type fileSystem struct {
	vfs.FS
	// reads counts the reads in progress. limit returns how many of them may hold a processor.
	reads int64
	limit func() int64
}

func (fs *fileSystem) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	raw, err := f.(syscall.Conn).SyscallConn() // the files of vfs.Default embed an os.File
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return &file{File: f, fs: fs, raw: raw}, nil
}

func (fs *fileSystem) Unwrap() vfs.FS { return fs.FS }

type file struct {
	vfs.File
	fs  *fileSystem
	raw syscall.RawConn
}

// ReadAt repeats a failed or short read with the ordinary call, which returns the usual errors.
func (f *file) ReadAt(p []byte, at int64) (int, error) {
	if atomic.LoadInt64(&f.fs.reads) >= f.fs.limit() && f.readWithoutProcessor(p, at) {
		return len(p), nil
	}
	atomic.AddInt64(&f.fs.reads, 1)
	defer atomic.AddInt64(&f.fs.reads, -1)
	return f.File.ReadAt(p, at)
}

// readWithoutProcessor reports whether one system call has filled p.
func (f *file) readWithoutProcessor(p []byte, at int64) (filled bool) {
	err := f.raw.Control(func(fd uintptr) { // it keeps the descriptor open
		filled = f.fs.pread(fd, unsafe.Pointer(unsafe.SliceData(p)), len(p), at) == len(p)
	})
	return err == nil && filled
}

// pread returns the number of bytes, or -1. Between the two calls of the runtime, the stack must not grow.
// So it may call only functions that never check the stack, which excludes the methods of atomic.Int64.
//
// The wait for a new processor does not count as a read. Otherwise the next reads would give their
// processors away because of it, and then wait too.
//
//go:nosplit
func (fs *fileSystem) pread(fd uintptr, p unsafe.Pointer, size int, at int64) int {
	atomic.AddInt64(&fs.reads, 1)
	entersyscallblock()
	n, _, _ := syscall.RawSyscall6(syscall.SYS_PREAD64, fd, uintptr(p), uintptr(size), uintptr(at), 0, 0)
	atomic.AddInt64(&fs.reads, -1)
	exitsyscall()
	return int(n)
}

// Go has no exported way to announce that a call will block, but promises to keep these two functions
// (https://go.dev/issue/67401).

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()
