package audit

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/shoal-kv/shoal/internal/files"
)

// A log has at most this many files of this size.
const fileCount, fileSize = 10, 16 << 20

// file is a log that is rotated by size: NAME is the present file, and NAME.1 the one before. Each write
// opens the file, so an administrator may move it away at any time.
type file struct {
	name  string // empty if nothing is written
	limit int64
	mu    sync.Mutex
	// failing is set if the last write has failed.
	failing atomic.Bool
}

func (f *file) older(n int) string {
	if n == 0 {
		return f.name
	}
	return fmt.Sprintf("%s.%d", f.name, n)
}

// append writes whole lines.
func (f *file) append(lines []byte, durable bool) error {
	if f.name == "" {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	size, err := f.makeRoom(int64(len(lines)))
	if err != nil {
		return err
	}
	out, err := os.OpenFile(f.name, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	last := []byte{'\n'}
	if size == 0 {
		err = files.SyncDir(filepath.Dir(f.name))
	} else {
		_, err = out.ReadAt(last, size-1)
	}
	if last[0] != '\n' { // a crash or a full disk has cut a line off, which must not spoil the next one
		lines = append([]byte{'\n'}, lines...)
	}
	if err == nil {
		_, err = out.Write(lines)
	}
	if err == nil && durable {
		err = out.Sync()
	}
	return cmp.Or(err, out.Close())
}

// makeRoom begins a new file if the present one cannot take more bytes. It returns the size of the file.
func (f *file) makeRoom(bytes int64) (size int64, err error) {
	info, err := os.Stat(f.name)
	switch {
	case os.IsNotExist(err):
		// No parent is created: a data directory that has vanished must not come back empty.
		if err := os.Mkdir(filepath.Dir(f.name), 0o700); err != nil && !os.IsExist(err) {
			return 0, err
		}
		return 0, files.SyncDir(filepath.Dir(filepath.Dir(f.name)))
	case err != nil:
		return 0, err
	case info.Size() == 0 || info.Size()+bytes <= f.limit:
		return info.Size(), nil
	}
	for n := fileCount - 1; n > 0; n-- {
		if err := os.Rename(f.older(n-1), f.older(n)); err != nil && !os.IsNotExist(err) {
			return 0, err
		}
	}
	return 0, nil
}

// open opens all files, the oldest first. A later rotation does not affect them.
func (f *file) open() (all []*os.File, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for n := fileCount - 1; n >= 0 && f.name != ""; n-- {
		one, err := os.Open(f.older(n))
		if err == nil {
			all = append(all, one)
		} else if !os.IsNotExist(err) {
			closeAll(all)
			return nil, err
		}
	}
	return all, nil
}

func closeAll(all []*os.File) {
	for _, f := range all {
		_ = f.Close() // only read from
	}
}
