// Package filesnap is a replica.SnapshotStore with one file for each snapshot.
package filesnap

import (
	"cmp"
	stderrors "errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/replica"
)

// A snapshot is written under a name with partialSuffix, synced, and then renamed.
const (
	suffix        = ".snapshot"
	partialSuffix = ".snapshot.partial"
)

// Store has the snapshots of one host in a directory. It keeps no file open, so it needs no Close.
type Store struct{ dir string }

var _ replica.SnapshotStore = (*Store)(nil)

// Open creates the directory if necessary, and deletes the files of snapshots that a crash has interrupted.
// It ignores all files that are not its own. No running host may use the directory.
func Open(dir string) (*Store, error) {
	if err := files.MakeDir(dir, 0o700); err != nil {
		return nil, err
	}
	s := &Store{dir}
	partial, err := s.names(partialSuffix)
	if err != nil {
		return nil, err
	}
	for _, name := range partial {
		if err := os.Remove(filepath.Join(dir, name+partialSuffix)); err != nil {
			return nil, err
		}
	}
	return s, nil
}

var validName = regexp.MustCompile(`^[a-z0-9-]{1,64}$`)

// path returns the path of a snapshot without its suffix.
func (s *Store) path(name string) (string, error) {
	if !validName.MatchString(name) {
		return "", errors.Errorf("the name %q of a snapshot is not 1 to 64 lowercase letters, digits and hyphens", name)
	}
	return filepath.Join(s.dir, name), nil
}

// Create implements replica.SnapshotStore.
func (s *Store) Create(name string) (replica.SnapshotWriter, error) {
	path, err := s.path(name)
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path+partialSuffix, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	return &writer{file: f, final: path + suffix}, nil
}

// Open implements replica.SnapshotStore.
func (s *Store) Open(name string) (io.ReadCloser, error) {
	path, err := s.path(name)
	if err != nil {
		return nil, err
	}
	f, err := os.Open(path + suffix)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// List implements replica.SnapshotStore.
func (s *Store) List() ([]string, error) { return s.names(suffix) }

func (s *Store) names(suffix string) (names []string, err error) {
	all, err := os.ReadDir(s.dir)
	for _, f := range all {
		if name, ok := strings.CutSuffix(f.Name(), suffix); ok && validName.MatchString(name) {
			names = append(names, name)
		}
	}
	return names, err
}

// Delete implements replica.SnapshotStore.
func (s *Store) Delete(name string) error {
	path, err := s.path(name)
	if err != nil {
		return err
	}
	if err := os.Remove(path + suffix); !stderrors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// syncBytes is the number of bytes after which a writer waits for the disk. One sync of a whole large
// snapshot would delay the syncs of the raft log for seconds.
const syncBytes = 8 << 20

type writer struct {
	file     *os.File
	final    string
	unsynced int
}

func (w *writer) Write(p []byte) (int, error) {
	n, err := w.file.Write(p)
	w.unsynced += n
	if err != nil || w.unsynced < syncBytes {
		return n, err
	}
	w.unsynced = 0
	return n, w.file.Sync()
}

func (w *writer) Commit() error {
	err := cmp.Or(w.file.Sync(), w.file.Close())
	if err == nil {
		err = os.Rename(w.file.Name(), w.final)
	}
	if err != nil {
		_ = os.Remove(w.file.Name()) // otherwise Open removes it
		return err
	}
	return files.SyncDir(filepath.Dir(w.final))
}

func (w *writer) Abort() error {
	_ = w.file.Close() // its content is not needed
	return os.Remove(w.file.Name())
}
