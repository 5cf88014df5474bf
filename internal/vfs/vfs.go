// Package vfs is the file system of the raft log, the snapshot files and the spool's queue. OS is that of the
// operating system. MemFS is the one in memory, and defines what a power failure may do to all of them.
package vfs

import (
	"io"
	"os"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// FS is a file system. Names are paths. Safe for concurrent use.
type FS interface {
	// MakeDir creates a directory, durably. Only its owner may use it afterwards, also if it has existed.
	MakeDir(name string) error
	// List returns the names in a directory, sorted. They are none if there is no such directory.
	List(dir string) ([]string, error)
	// Open opens a file for reading and writing, and creates it if there is none.
	Open(name string) (File, error)
	// OpenRead opens a file for reading. The error is fs.ErrNotExist if there is none.
	OpenRead(name string) (File, error)
	// Rename gives a file or a directory another name. It replaces a file that has this name.
	Rename(from, to string) error
	// Remove removes a file, or a directory with its content. It does nothing if there is none.
	Remove(name string) error
	// SyncDir makes the names in a directory durable.
	SyncDir(dir string) error
}

// File is an open file. It stays usable when it is removed or replaced. Reads may run beside other calls, but
// only one write runs at a time.
type File interface {
	io.ReaderAt
	io.WriterAt
	Size() (int64, error)
	Truncate(size int64) error
	// Sync makes the content durable, and FS.SyncDir the file's name.
	Sync() error
	Close() error
}

// OS is the operating system's file system.
type OS struct{}

// MakeDir implements FS.
func (OS) MakeDir(name string) error { return files.MakePrivateDir(name) }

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

// Open implements FS. The file is an OSFile.
func (OS) Open(name string) (File, error) { return openOS(name, os.O_RDWR|os.O_CREATE) }

// OpenRead implements FS.
func (OS) OpenRead(name string) (File, error) { return openOS(name, os.O_RDONLY) }

func openOS(name string, flag int) (File, error) {
	f, err := os.OpenFile(name, flag, 0o600)
	if err != nil {
		return nil, err
	}
	return OSFile{f}, nil
}

// Rename implements FS.
func (OS) Rename(from, to string) error { return os.Rename(from, to) }

// Remove implements FS.
func (OS) Remove(name string) error { return os.RemoveAll(name) }

// SyncDir implements FS.
func (OS) SyncDir(dir string) error { return files.SyncDir(dir) }

// OSFile is a file of OS.
type OSFile struct{ *os.File }

// Size implements File.
func (f OSFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Sync implements File.
func (f OSFile) Sync() error { return syncData(f.File) }
