package pebbledb

import (
	"errors"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shoal-kv/shoal/internal/files"
)

// tableBuffer is the size of one write of a table. tableWriteback is the number of cached bytes after which
// the kernel starts to write them back.
const tableBuffer, tableWriteback = 1 << 20, 1 << 20

// tableFile writes a table of unknown size once, directly to the disk if the file system supports it. Writing
// through the kernel's cache takes several times as much CPU as the disk needs, and fills the cache with data
// that may not be read soon. tableFile collects the table's small blocks in a buffer. While one buffer is
// being written, the next one is filled, because otherwise the table's builder would wait. The last part,
// whose length is not a multiple of files.DirectUnit, is written through the cache.
type tableFile struct {
	vfs.File
	// buf is aligned, and its first n bytes are in use. spare is the other buffer, which may be being written.
	buf, spare []byte
	n          int
	direct     bool
	// written holds the result of all writes so far. It is empty while a write is in progress.
	written chan error
}

func newTableFile(file vfs.File) *tableFile {
	f := &tableFile{File: file, buf: files.AlignedBuffer(tableBuffer), written: make(chan error, 1)}
	f.written <- nil
	if fd := file.Fd(); fd != vfs.InvalidFd {
		f.direct = files.SetDirect(fd, true)
	}
	if !f.direct {
		f.File = vfs.NewSyncingFile(file, vfs.SyncingFileOptions{BytesPerSync: tableWriteback})
	}
	return f
}

// Write adds to the buffer. It may return the error of an earlier write.
func (f *tableFile) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := copy(f.buf[f.n:], rest)
		rest = rest[n:]
		if f.n += n; f.n == len(f.buf) {
			if err := f.handOver(); err != nil {
				return 0, err
			}
		}
	}
	return len(p), nil
}

// handOver starts to write the full buffer when the previous write has ended.
func (f *tableFile) handOver() error {
	err := <-f.written
	if err != nil {
		f.written <- err
		return err
	}
	if f.spare == nil {
		f.spare = files.AlignedBuffer(tableBuffer)
	}
	full := f.buf
	f.buf, f.spare, f.n = f.spare, full, 0
	go func() { f.written <- f.put(full) }() // the next handOver or flush waits for it
	return nil
}

// flush writes the rest after all earlier writes have ended.
func (f *tableFile) flush() error {
	err := <-f.written
	if err == nil {
		err = f.put(f.buf[:f.n])
		f.n = 0
	}
	f.written <- err
	return err
}

// put writes b. For the last part it turns direct writes off.
func (f *tableFile) put(b []byte) error {
	if whole := len(b) &^ (files.DirectUnit - 1); f.direct && whole > 0 {
		n, err := f.File.Write(b[:whole])
		if errors.Is(err, syscall.EINVAL) { // the flag was accepted, but the write was not
			err = nil
		}
		if b = b[n:]; err != nil {
			return err
		}
	}
	if len(b) == 0 {
		return nil
	}
	if f.direct {
		f.direct = false
		files.SetDirect(f.File.Fd(), false)
	}
	_, err := f.File.Write(b)
	return err
}

// Sync writes the rest and makes the file durable.
func (f *tableFile) Sync() error { return firstError(f.flush(), f.File.Sync()) }

// Close writes the rest if Sync has not done so.
func (f *tableFile) Close() error { return firstError(f.flush(), f.File.Close()) }
