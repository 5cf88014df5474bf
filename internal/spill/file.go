// Package spill keeps data that does not fit into memory in temporary files, and sorts it there. A file has
// no name, and only this process knows its key, so neither a crash nor the disk reveals a value.
package spill

import (
	"bufio"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"io"
	"math"
	"os"
	"sync/atomic"

	"github.com/pingcap/errors"
)

// File is a temporary file that is written once, and then read any number of times. The caller must close it.
type File struct {
	file   *os.File
	block  cipher.Block
	writer io.Writer
	size   int64
}

// used is the size of all files of this process.
var used atomic.Int64

// Create returns an empty file.
func Create() (f *File, err error) {
	var key [32]byte
	_, _ = rand.Read(key[:]) // it never fails
	f = new(File)
	if f.block, err = aes.NewCipher(key[:]); err != nil {
		return nil, err
	}
	if f.file, err = os.CreateTemp("", "shoal-"); err != nil {
		return nil, inTempDir(err)
	}
	_ = os.Remove(f.file.Name()) // on Windows, only Close can remove it
	f.writer = cipher.StreamWriter{S: f.stream(), W: f.file}
	return f, nil
}

func inTempDir(err error) error {
	return errors.Annotatef(err, "a temporary file cannot be kept in %s (TMPDIR names another directory)", os.TempDir())
}

// stream returns the key stream from its start. The key encrypts only this file, so it needs no random IV.
func (f *File) stream() cipher.Stream { return cipher.NewCTR(f.block, make([]byte, aes.BlockSize)) }

// Write implements io.Writer, without a buffer.
func (f *File) Write(p []byte) (int, error) {
	n, err := f.writer.Write(p)
	f.size += int64(n)
	used.Add(int64(n))
	return n, inTempDir(err)
}

// bufferBytes is small, because Runs reads many files at the same time.
const bufferBytes = 16 << 10

// Reader returns a reader from the start of the file.
func (f *File) Reader() *bufio.Reader {
	stored := io.NewSectionReader(f.file, 0, math.MaxInt64)
	return bufio.NewReaderSize(cipher.StreamReader{S: f.stream(), R: stored}, bufferBytes)
}

// Close deletes the file.
func (f *File) Close() {
	_, _ = f.file.Close(), os.Remove(f.file.Name()) // nothing reads the file any more
	used.Add(-f.size)
	f.size = 0
}

// HasRoom reports whether the files of this process would take at most half of the free space after they
// have grown by some bytes. It is for a caller that can do without a file.
func HasRoom(bytes int) bool { return used.Load()+2*int64(bytes) <= freeSpace(os.TempDir()) }
