// Package files replaces files atomically, so that a crash leaves no incomplete file, and reads text files in
// the encodings that editors use. It also prepares files and buffers for direct writes.
package files

import (
	stderrors "errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// Write replaces the content of file name with data. After a crash, even of the whole machine, the file has
// either the old or the complete new content. Once Write has returned nil, it has the new content.
func Write(name string, data []byte, perm os.FileMode) error {
	return Replace(name, perm, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// Replace is Write for content that comes in parts. If write fails, the file does not change.
func Replace(name string, perm os.FileMode, write func(w io.Writer) error) (err error) {
	tmp, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+".partial-*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = tmp.Close()
			_ = os.Remove(tmp.Name()) // a file that remains is useless, and its name shows this
		}
	}()
	if err := tmp.Chmod(perm); err != nil {
		return err
	}
	if err := write(tmp); err != nil {
		return err
	}
	// Sync the content before the rename. A file system may write them in the other order, and after a crash the
	// name would then belong to an empty file.
	if err := tmp.Sync(); err != nil {
		return err
	}
	if err := tmp.Close(); err != nil {
		return err
	}
	if err := os.Rename(tmp.Name(), name); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(name))
}

// MakePrivateDir is MakeDir for users' data. It also closes an existing directory to other users, so the
// modes of the files in it do not matter. The directory must belong to this program alone.
func MakePrivateDir(dir string) error {
	const private, others = 0o700, 0o007
	if err := MakeDir(dir, private); err != nil {
		return err
	}
	info, err := os.Stat(dir)
	if err != nil || info.Mode().Perm()&^private == 0 {
		return err
	}
	// A process may use a volume through its group, and then cannot change the mode.
	if err := os.Chmod(dir, private); err != nil && info.Mode()&others != 0 {
		return fmt.Errorf("all users may read the data; run chmod o= on the directory: %w", err)
	}
	return nil
}

// MakeDir creates a directory and its missing parents, and makes their names durable.
func MakeDir(dir string, perm os.FileMode) error {
	missing := ""
	for d := filepath.Clean(dir); ; d = filepath.Dir(d) {
		if _, err := os.Stat(d); !stderrors.Is(err, os.ErrNotExist) {
			break
		}
		missing = d
	}
	if err := os.MkdirAll(dir, perm); err != nil || missing == "" {
		return err
	}
	for d := filepath.Clean(dir); ; d = filepath.Dir(d) {
		if err := SyncDir(filepath.Dir(d)); err != nil || d == missing {
			return err
		}
	}
}
