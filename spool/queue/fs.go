package queue

import (
	"io"
	"os"
	"path/filepath"

	"github.com/shoal-kv/shoal/internal/files"
)

// FS is the part of a file system that a queue uses, within one directory. Tests replace it by a file system
// that loses what was not synced.
type FS interface {
	// Create creates an empty file for writing, in place of one with this name.
	Create(name string) (File, error)
	// Append opens a file for writing at its end, and creates it if necessary.
	Append(name string) (File, error)
	// Open opens a file for reading.
	Open(name string) (File, error)
	// Size returns a file's size.
	Size(name string) (int64, error)
	Truncate(name string, size int64) error
	// Rewrite makes the bytes from an offset on durable, even if an earlier sync of them has failed.
	Rewrite(name string, from int64) error
	Remove(name string) error
	List() ([]string, error)
	// Sync makes the names of new and removed files durable.
	Sync() error
}

// File is an open file.
type File interface {
	io.ReadWriteCloser
	io.ReaderAt
	Sync() error
}

// Dir is a directory of the operating system.
type Dir string

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

// Create implements FS, as do the other methods.
func (d Dir) Create(name string) (File, error) {
	return os.OpenFile(d.path(name), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
}

// Append opens a file for writing at its end.
func (d Dir) Append(name string) (File, error) {
	return os.OpenFile(d.path(name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
}

// Open opens a file for reading.
func (d Dir) Open(name string) (File, error) { return os.Open(d.path(name)) }

// Size returns a file's size.
func (d Dir) Size(name string) (int64, error) {
	info, err := os.Stat(d.path(name))
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Truncate cuts a file.
func (d Dir) Truncate(name string, size int64) error { return os.Truncate(d.path(name), size) }

// Rewrite writes the end of a file again, and syncs it.
func (d Dir) Rewrite(name string, from int64) error { return files.Rewrite(d.path(name), from) }

// Remove removes a file.
func (d Dir) Remove(name string) error { return os.Remove(d.path(name)) }

// List returns the names of all files.
func (d Dir) List() ([]string, error) {
	entries, err := os.ReadDir(string(d))
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, err
}

// Sync syncs the directory.
func (d Dir) Sync() error {
	f, err := os.Open(string(d))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // only syncs
	return f.Sync()
}
