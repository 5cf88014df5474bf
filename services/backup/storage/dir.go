package storage

import (
	"bufio"
	"context"
	stderrors "errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// directory keeps each object in a file. A file gets its name when it is complete and durable.
type directory string

func (d directory) path(name string) string {
	return filepath.Join(string(d), filepath.FromSlash(name))
}

// partial is in the name of a file that is being written, as for files.Replace.
const partial = ".partial-"

func isPartial(name string) bool {
	return strings.HasPrefix(name, ".") && strings.Contains(name, partial)
}

func (d directory) put(ctx context.Context, name string, exclusive bool, write func(io.Writer) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return d.write(name, exclusive, write)
}

func (d directory) write(name string, exclusive bool, write func(io.Writer) error) error {
	path := d.path(name)
	dir := filepath.Dir(path)
	if err := files.MakeDir(dir, 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, "."+filepath.Base(path)+partial+"*")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }() // listings omit a file that remains
	out := bufio.NewWriterSize(&steadyFile{file: f}, writtenAtOnce)
	if err = write(out); err == nil {
		err = out.Flush()
	}
	if err == nil {
		err = f.Sync()
	}
	if closed := f.Close(); err == nil {
		err = closed
	}
	if err == nil {
		err = publish(f.Name(), path, exclusive)
	}
	if err != nil {
		return err
	}
	return files.SyncDir(dir)
}

// publish gives a complete file its name.
func publish(from, to string, exclusive bool) error {
	if exclusive {
		if os.Link(from, to) == nil {
			return nil
		}
		if _, err := os.Lstat(to); err == nil { // else the file system has no hard links
			return &fs.PathError{Op: "create", Path: to, Err: fs.ErrExist}
		}
	}
	return os.Rename(from, to)
}

// writtenAtOnce is the number of bytes that are written to a file at a time.
const writtenAtOnce = 256 << 10

// steadyFile writes its data to disk continuously. If the kernel kept the whole file in its cache until the
// end, a store on the same disk would wait for it when it syncs its log.
type steadyFile struct {
	file *os.File
	at   int64
}

func (f *steadyFile) Write(p []byte) (int, error) {
	n, err := f.file.Write(p)
	writeBack(f.file, f.at, int64(n))
	f.at += int64(n)
	return n, err
}

func (d directory) get(ctx context.Context, name string) ([]byte, error) {
	f, err := d.open(ctx, name, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it was only read
	if f.Size() > maxWhole {
		return nil, tooLarge(f.Size())
	}
	data := make([]byte, f.Size())
	_, err = io.ReadFull(io.NewSectionReader(f, 0, f.Size()), data)
	return data, err
}

func tooLarge(size int64) error {
	return errors.Errorf("it has %d bytes, and the limit is %d", size, maxWhole)
}

type localFile struct {
	*os.File
	size int64
}

func (f localFile) Size() int64 { return f.size }

func (d directory) open(ctx context.Context, name string, _ int64) (File, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		_ = f.Close() // it is unused
		return nil, err
	}
	return localFile{f, info.Size()}, nil
}

func (d directory) list(ctx context.Context, prefix, after string, deep bool) (all []Object, err error) {
	entries, err := os.ReadDir(d.path(prefix))
	if stderrors.Is(err, fs.ErrNotExist) {
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if isPartial(e.Name()) || e.Name() == "lost+found" { // a file system has it at its root
			continue
		}
		if e.Type().IsRegular() && e.Name() <= after {
			continue
		}
		info, err := os.Stat(d.path(prefix + e.Name())) // follows links
		switch {
		case stderrors.Is(err, fs.ErrNotExist): // deleted meanwhile
		case err != nil:
			return nil, err
		case !info.IsDir():
			all = append(all, Object{Name: e.Name(), Size: info.Size(), Modified: info.ModTime()})
		case !deep:
			all = append(all, Object{Name: e.Name() + "/"})
		case e.IsDir(): // no link: its target is not ours to delete
			rest, within := strings.CutPrefix(after, e.Name()+"/")
			if !within {
				rest = ""
			}
			below, err := d.list(ctx, prefix+e.Name()+"/", rest, true)
			if err != nil {
				return nil, err
			}
			for _, o := range below {
				o.Name = e.Name() + "/" + o.Name
				all = append(all, o)
			}
		}
	}
	return all, ctx.Err()
}

func (d directory) remove(ctx context.Context, name string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := os.Remove(d.path(name)); !stderrors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (d directory) prune(prefix string) error {
	var dirs []string
	err := filepath.WalkDir(d.path(prefix), func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir():
			dirs = append(dirs, path)
		case isPartial(e.Name()):
			return os.Remove(path)
		}
		return nil
	})
	for _, dir := range slices.Backward(dirs) {
		_ = os.Remove(dir) // fails unless it is empty
	}
	if stderrors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
