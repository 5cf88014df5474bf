package vfs

import (
	"cmp"
	"io"
	"math"
	"path"
)

// Dir is one directory of a file system, for users that write their files from beginning to end.
type Dir struct {
	FS   FS
	Path string
}

// Join returns the path of a file in the directory.
func (d Dir) Join(name string) string { return path.Join(d.Path, name) }

// List returns the names of all files, sorted.
func (d Dir) List() ([]string, error) { return d.FS.List(d.Path) }

// Rename gives a file another name, and replaces a file that has that name.
func (d Dir) Rename(from, to string) error { return d.FS.Rename(d.Join(from), d.Join(to)) }

// Remove removes a file. It does nothing if there is none.
func (d Dir) Remove(name string) error { return d.FS.Remove(d.Join(name)) }

// Sync makes the names of new, renamed and removed files durable.
func (d Dir) Sync() error { return d.FS.SyncDir(d.Path) }

// Writer is a file that is written at its end.
type Writer struct {
	File
	// End is the offset of the next write.
	End int64
}

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	n, err := w.WriteAt(p, w.End)
	w.End += int64(n)
	return n, err
}

// Append opens a file for writing at its end, and creates it if necessary.
func (d Dir) Append(name string) (*Writer, error) {
	f, size, err := sized(d.FS.Open(d.Join(name)))
	if err != nil {
		return nil, err
	}
	return &Writer{f, size}, nil
}

// Create opens an empty file for writing. An existing one of that name is emptied.
func (d Dir) Create(name string) (*Writer, error) {
	w, err := d.Append(name)
	if err != nil || w.End == 0 {
		return w, err
	}
	if err := w.Truncate(0); err != nil {
		return nil, cmp.Or(err, w.Close())
	}
	return &Writer{File: w.File}, nil
}

// Reader reads the content that a file had when it was opened.
type Reader struct {
	*io.SectionReader
	io.Closer
}

// Open opens a file for reading. The error is fs.ErrNotExist if there is none.
func (d Dir) Open(name string) (*Reader, error) {
	f, size, err := sized(d.FS.OpenRead(d.Join(name)))
	if err != nil {
		return nil, err
	}
	return &Reader{io.NewSectionReader(f, 0, size), f}, nil
}

// sized adds the size to a file that was just opened. After an error the file is closed.
func sized(f File, err error) (File, int64, error) {
	if err != nil {
		return nil, 0, err
	}
	size, err := f.Size()
	if err != nil {
		return nil, 0, cmp.Or(err, f.Close())
	}
	return f, size, nil
}

// Size returns a file's size.
func (d Dir) Size(name string) (int64, error) {
	r, err := d.Open(name)
	if err != nil {
		return 0, err
	}
	return r.Size(), r.Close()
}

// Truncate cuts a file, durably.
func (d Dir) Truncate(name string, size int64) error {
	return d.change(name, func(f File) error { return f.Truncate(size) })
}

// Rewrite makes the bytes of a file from an offset on durable, even if an earlier sync of them has failed;
// files.Rewrite explains why a sync alone is not enough.
func (d Dir) Rewrite(name string, from int64) error {
	return d.change(name, func(f File) error {
		_, err := io.Copy(io.NewOffsetWriter(f, from), io.NewSectionReader(f, from, math.MaxInt64-from))
		return err
	})
}

// change changes a file that exists, and syncs it.
func (d Dir) change(name string, do func(File) error) error {
	if _, err := d.Size(name); err != nil {
		return err
	}
	f, err := d.FS.Open(d.Join(name))
	if err != nil {
		return err
	}
	if err = do(f); err == nil {
		err = f.Sync()
	}
	return cmp.Or(err, f.Close())
}
