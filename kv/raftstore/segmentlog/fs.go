package segmentlog

import (
	"io"
	"os"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// FS is the file system of a log. Names are paths. Safe for concurrent use.
type FS interface {
	// MakeDir creates a directory, durably.
	MakeDir(name string) error
	// List returns the names in a directory, sorted. They are none if there is no such directory.
	List(dir string) ([]string, error)
	// Open opens a file for reading and writing, and creates it if there is none.
	Open(name string) (File, error)
	// Rename gives a file or a directory another name, which nothing else may have.
	Rename(from, to string) error
	// Remove removes a file, or a directory with its content. It does nothing if there is none.
	Remove(name string) error
	// SyncDir makes the names in a directory durable.
	SyncDir(dir string) error
}

// File is a file of a log. Reads may run beside other calls, but only one write runs at a time.
type File interface {
	io.ReaderAt
	io.WriterAt
	Size() (int64, error)
	// Sync makes the written data durable, and FS.SyncDir the file's name.
	Sync() error
	Close() error
}

// durableWriter performs the steps of a synced batch together, which costs less CPU time (ring_linux.go).
type durableWriter interface {
	// writeDurably writes at most maxDurableWrite bytes to a segment, and makes these bytes durable, but no
	// earlier ones. Only then does it write the note. If it returns false without an error, any part of this may
	// have happened, and the caller must do all of it again. An error is final, like that of a sync.
	writeDurably(segment File, b []byte, at int64, note File, content noteBytes) (done bool, err error)
	close() error
}

// maxDurableWrite is the size of the largest batch for a durableWriter. Larger ones cost less as direct
// writes.
const maxDurableWrite = 64 << 10

// OS is the operating system's file system.
type OS struct{}

// MakeDir implements FS.
func (OS) MakeDir(name string) error { return files.MakeDir(name, 0o755) }

// List implements FS.
func (OS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		return nil, errors.Trace(err)
	}
	names := make([]string, 0, len(entries))
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, nil
}

// Open implements FS.
func (OS) Open(name string) (File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if strings.HasSuffix(name, suffix) {
		return openDirect(osFile{f})
	}
	return osFile{f}, nil
}

// Rename implements FS.
func (OS) Rename(from, to string) error { return os.Rename(from, to) }

// Remove implements FS.
func (OS) Remove(name string) error { return os.RemoveAll(name) }

// SyncDir implements FS.
func (OS) SyncDir(dir string) error { return files.SyncDir(dir) }

type osFile struct{ *os.File }

func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f osFile) Sync() error { return syncData(f.File) }
