package pebbledb

import (
	"os"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// bufferedFile is a table or blob file that pebble writes. Pebble passes on one block at a time, and the
// kernel needs much less CPU time for the same bytes in large writes. It needs least if each write ends at a
// multiple of its size, because then one large page of its cache holds the write.
type bufferedFile struct {
	vfs.File
	// buf[from:to] is not written yet. buf is nil after Close.
	buf      *[writeBuffer]byte
	from, to int
	err      error
}

// writeBuffer is the size of one write.
const writeBuffer = 256 << 10

var writeBuffers = sync.Pool{New: func() any { return new([writeBuffer]byte) }}

// buffered creates a file, and wraps it. If the file system puts a header before the content, the first write
// is that much shorter.
func (d *disk) buffered(create func() (vfs.File, error)) (vfs.File, error) {
	f, err := create()
	if err != nil {
		return nil, err
	}
	header := 0
	if fs, ok := d.FS.(interface{ HeaderSize() int }); ok {
		header = fs.HeaderSize()
	}
	buf := writeBuffers.Get().(*[writeBuffer]byte)
	return &bufferedFile{File: f, buf: buf, from: header, to: header}, nil
}

// Write adds to the buffer. After an error, all later writes and syncs return it.
func (f *bufferedFile) Write(p []byte) (done int, err error) {
	if f.buf == nil {
		return 0, os.ErrClosed
	}
	for err = f.err; done < len(p) && err == nil; {
		n := copy(f.buf[f.to:], p[done:])
		if done, f.to = done+n, f.to+n; f.to == writeBuffer {
			err = f.flush()
		}
	}
	return done, err
}

func (f *bufferedFile) flush() error {
	if f.err == nil && f.from < f.to {
		_, f.err = f.File.Write(f.buf[f.from:f.to])
	}
	f.to %= writeBuffer
	f.from = f.to
	return f.err
}

func (f *bufferedFile) Sync() error     { return f.afterFlush(f.File.Sync) }
func (f *bufferedFile) SyncData() error { return f.afterFlush(f.File.SyncData) }

// afterFlush closes the file if its bytes cannot be written. Pebble syncs a file before it closes it, and
// leaves it open if that fails: the space of a cancelled compaction would never become free.
func (f *bufferedFile) afterFlush(sync func() error) error {
	if f.buf == nil {
		return os.ErrClosed
	}
	if err := f.flush(); err != nil {
		return firstError(err, f.Close())
	}
	return sync()
}

// SyncTo starts the write-back. It guarantees nothing, because the last bytes may be in the buffer.
func (f *bufferedFile) SyncTo(length int64) (bool, error) {
	_, err := f.File.SyncTo(length)
	return false, err
}

// Close may be called again, and does nothing then.
func (f *bufferedFile) Close() error {
	if f.buf == nil {
		return nil
	}
	err := firstError(f.flush(), f.File.Close())
	writeBuffers.Put(f.buf)
	f.buf = nil
	return err
}
