package pebbledb

import (
	"bufio"
	"os"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// bufferedFile is a table or blob file that pebble writes. Pebble passes on one block at a time, and the
// kernel needs much less CPU time for the same bytes in large writes.
type bufferedFile struct {
	vfs.File
	w *bufio.Writer // nil after Close
}

// writeBuffer is the size of one write.
const writeBuffer = 256 << 10

var writeBuffers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, writeBuffer) }}

// buffered wraps a file that was just created, or passes on the error.
func buffered(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	w := writeBuffers.Get().(*bufio.Writer)
	w.Reset(f)
	return &bufferedFile{f, w}, nil
}

// Write adds to the buffer. After an error, all later writes and syncs return it.
func (f *bufferedFile) Write(p []byte) (int, error) {
	if f.w == nil {
		return 0, os.ErrClosed
	}
	return f.w.Write(p)
}

func (f *bufferedFile) Sync() error     { return f.afterFlush(f.File.Sync) }
func (f *bufferedFile) SyncData() error { return f.afterFlush(f.File.SyncData) }

// afterFlush closes the file if its bytes cannot be written. Pebble syncs a file before it closes it, and
// leaves it open if that fails: the space of a cancelled compaction would never become free.
func (f *bufferedFile) afterFlush(sync func() error) error {
	if f.w == nil {
		return os.ErrClosed
	}
	if err := f.w.Flush(); err != nil {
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
	if f.w == nil {
		return nil
	}
	err := firstError(f.w.Flush(), f.File.Close())
	f.w.Reset(nil)
	writeBuffers.Put(f.w)
	f.w = nil
	return err
}
