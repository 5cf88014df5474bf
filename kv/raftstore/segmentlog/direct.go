package segmentlog

import (
	"cmp"
	stderrors "errors"
	"io"
	"os"
	"sync"
	"syscall"

	"github.com/shoal-kv/shoal/internal/files"
)

// directFile is a segment whose writes bypass the kernel's cache. A batch is synced at once and seldom read,
// and its way through the cache costs up to three times as much CPU time. Reads use the cache, because a
// replica that catches up reads many small entries. Each write removes its pages from the cache, so a read
// never finds old content.
//
// A direct write consists of whole pages. A batch is padded at its end, but begins within a page. So the
// beginning of this page is written again with the same bytes, as the kernel would do.
type directFile struct {
	osFile
	// direct is the same file, opened for direct writes; nil after the file system has refused one.
	direct *os.File
	// last is the content of the last page that was written, and lastAt its offset; -1 if it is not known.
	last   [pageSize]byte
	lastAt int64
	// placed is the aligned buffer in which the next write already lies, or nil.
	placed []byte
}

// directPiece is the size of the largest direct write through a pooled buffer.
const directPiece = 512 << 10

var directBuffers = sync.Pool{New: func() any { return (*[directPiece]byte)(files.AlignedBuffer(directPiece)) }}

// openDirect returns f with direct writes, if its file system has them. After an error f is closed.
func openDirect(f osFile) (File, error) {
	direct, err := os.OpenFile(f.Name(), os.O_WRONLY, 0)
	if err != nil {
		_ = f.Close() // nothing was written
		return nil, err
	}
	if !files.SetDirect(direct.Fd(), true) {
		_ = direct.Close() // nothing was written
		return f, nil
	}
	return &directFile{osFile: f, direct: direct, lastAt: -1}, nil
}

// place returns an empty slice with room for a batch of n bytes at an offset. If the batch is put there, the
// next write needs no copy. The slice is a part of space, which grows if necessary.
func (f *directFile) place(space *[]byte, at int64, n int) []byte {
	head := int(at % pageSize)
	if need := head + n + pageSize; len(*space) < need {
		*space = files.AlignedBuffer(2 * need)
	}
	f.placed = *space
	return f.placed[head:head]
}

// buffer returns the aligned memory through which b is written. The caller calls free afterwards.
func (f *directFile) buffer(b []byte, at int64) (buf []byte, free func()) {
	buf, f.placed = f.placed, nil
	if buf != nil && len(b) > 0 && &buf[at%pageSize] == &b[0] {
		return buf, func() {} // writePiece copies b onto itself, which costs nothing
	}
	pooled := directBuffers.Get().(*[directPiece]byte)
	return pooled[:], func() { directBuffers.Put(pooled) }
}

// WriteAt implements File. It may be repeated after an error.
func (f *directFile) WriteAt(b []byte, at int64) (int, error) {
	if f.direct == nil || (at+int64(len(b)))%pageSize != 0 {
		f.lastAt, f.placed = -1, nil
		return f.osFile.WriteAt(b, at)
	}
	buf, free := f.buffer(b, at)
	defer free()
	for done := 0; done < len(b); {
		n, err := f.writePiece(buf, b[done:], at+int64(done), f.direct.WriteAt)
		if stderrors.Is(err, syscall.EINVAL) { // the flag was accepted, but the write was not
			_ = f.direct.Close() // Sync uses the other descriptor
			f.direct = nil
			return f.osFile.WriteAt(b, at)
		}
		if err != nil {
			return done, err
		}
		done += n
	}
	return len(b), nil
}

// writePiece passes as much of b as fits into buf to write, as whole pages, and returns that length.
func (f *directFile) writePiece(buf, b []byte, at int64, write func([]byte, int64) (int, error)) (int, error) {
	head := int(at % pageSize)
	page := at - int64(head)
	if err := f.readHead(buf[:head], page); err != nil {
		return 0, err
	}
	n := copy(buf[head:], b)
	buf, f.lastAt = buf[:head+n], -1
	if _, err := write(buf, page); err != nil {
		return 0, err
	}
	copy(f.last[:], buf[len(buf)-pageSize:])
	f.lastAt = page + int64(len(buf)-pageSize)
	return n, nil
}

// readHead reads the beginning of a page.
func (f *directFile) readHead(head []byte, page int64) error {
	if page == f.lastAt || len(head) == 0 {
		copy(head, f.last[:])
		return nil
	}
	n, err := f.ReadAt(head, page)
	clear(head[n:])
	if stderrors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// Close implements File.
func (f *directFile) Close() error {
	if f.direct == nil {
		return f.osFile.Close()
	}
	return cmp.Or(f.direct.Close(), f.osFile.Close())
}
