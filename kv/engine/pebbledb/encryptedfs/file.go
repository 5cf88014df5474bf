package encryptedfs

import (
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/files"
)

var (
	errOverwrite = errors.NewNoStackError("a file with users' data is only appended to")
	errWrongMode = errors.NewNoStackError("the file is open either for reading or for writing")
)

// writePiece is the size of the largest write.
const writePiece = 256 << 10

var writeBuffers = sync.Pool{New: func() any { return (*[writePiece]byte)(files.AlignedBuffer(writePiece)) }}

// writer appends to an encrypted file.
type writer struct {
	vfs.File
	stream *encryption.Stream
	end    int64
}

// Write leaves p unchanged. The engine repeats a write that has found the disk full with the same slice, and
// bytes that are encrypted in place twice are plaintext again.
func (w *writer) Write(p []byte) (done int, err error) {
	buf := writeBuffers.Get().(*[writePiece]byte)
	defer writeBuffers.Put(buf)
	for done < len(p) && err == nil {
		n := min(len(p)-done, writePiece)
		w.stream.XOR(buf[:n], p[done:done+n], w.end)
		n, err = w.File.Write(buf[:n])
		done, w.end = done+n, w.end+int64(n)
	}
	return done, err
}

func (w *writer) WriteAt([]byte, int64) (int, error) { return 0, errOverwrite }
func (w *writer) Read([]byte) (int, error)           { return 0, errWrongMode }
func (w *writer) ReadAt([]byte, int64) (int, error)  { return 0, errWrongMode }
func (w *writer) Stat() (vfs.FileInfo, error)        { return content{file: w.File, skip: headerSize}.stat() }
func (w *writer) SyncTo(length int64) (bool, error)  { return w.File.SyncTo(headerSize + length) }

func (w *writer) Preallocate(offset, length int64) error {
	return w.File.Preallocate(headerSize+offset, length)
}

// reader reads a file, whether it is encrypted or not.
type reader struct {
	fs   *FS
	name string
	next int64 // the offset of Read
	// stale is set if Reencrypt may replace content. Only then does mu guard it.
	stale   bool
	mu      sync.RWMutex
	content content
}

// hold returns the content, which stays open until release.
func (r *reader) hold() content {
	if r.stale {
		r.mu.RLock()
	}
	return r.content
}

func (r *reader) release() {
	if r.stale {
		r.mu.RUnlock()
	}
}

func (r *reader) ReadAt(p []byte, at int64) (int, error) {
	defer r.release()
	return r.hold().ReadAt(p, at)
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.ReadAt(p, r.next)
	if r.next += int64(n); n > 0 {
		return n, nil // the next call finds the error again
	}
	return 0, err
}

func (r *reader) Stat() (vfs.FileInfo, error) {
	defer r.release()
	return r.hold().stat()
}

func (r *reader) Prefetch(offset, length int64) error {
	defer r.release()
	c := r.hold()
	return c.file.Prefetch(c.skip+offset, length)
}

func (r *reader) Sync() error {
	defer r.release()
	return r.hold().file.Sync()
}

func (r *reader) Fd() uintptr {
	defer r.release()
	return r.hold().file.Fd()
}

func (r *reader) Close() error {
	if r.stale {
		r.fs.mu.Lock()
		defer r.fs.mu.Unlock()
		delete(r.fs.stale, r)
	}
	return r.content.file.Close()
}

func (r *reader) SyncData() error                    { return r.Sync() }
func (r *reader) SyncTo(int64) (bool, error)         { return false, errWrongMode }
func (r *reader) Write([]byte) (int, error)          { return 0, errWrongMode }
func (r *reader) WriteAt([]byte, int64) (int, error) { return 0, errWrongMode }
func (r *reader) Preallocate(_, _ int64) error       { return errWrongMode }
