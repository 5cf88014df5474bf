// Package encryptedfs (internal) is a file system for pebble that encrypts the files with users' data:
// tables, blob files, logs and manifests. Locks, markers, options and notes stay in plaintext.
//
// An encrypted file has a header with its label (package encryption), and then its content under AES-CTR. The
// header has the size of a page, so that direct writes stay aligned. Sizes and offsets exclude it. Since each
// file carries its own label, renames and links need no work, and files in plaintext can be read beside the
// encrypted ones until Reencrypt has replaced them.
//
// S28: no keystream covers two texts. Pebble only appends to these files, and never opens one for writing
// again, except to recycle a log. That gets a new label first.
package encryptedfs

import (
	"cmp"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb/osfs"
)

// FS is the file system of one engine.
type FS struct {
	vfs.FS
	keys *encryption.Keys
	dir  string

	// names is held for reading while a file is opened or a name changes, and for writing while Reencrypt
	// replaces a file or relies on a list of all.
	names sync.RWMutex
	// copying is the file that Reencrypt copies. A change of this name sets it to nil.
	copying atomic.Pointer[string]

	mu sync.Mutex
	// stale has the open files that Reencrypt must switch to their copies.
	stale map[*reader]bool
}

// New returns the file system for the engine in dir. below is that of the operating system if nil. Only the
// age of the current data key may change in keys while the engine is open.
func New(below vfs.FS, dir string, keys *encryption.Keys) *FS {
	if below == nil {
		below = osfs.Default
	}
	return &FS{FS: below, keys: keys, dir: dir, stale: make(map[*reader]bool)}
}

// kind is the role of a file.
type kind uint8

const (
	plain kind = iota // it has no users' data
	// A table or blob file is synced before anything refers to it, and has checksums.
	table
	// A log or manifest is read after a crash, up to its torn end.
	journal
)

func (fs *FS) kindOf(name string) kind {
	switch base := fs.PathBase(name); {
	case strings.HasSuffix(base, ".sst"), strings.HasSuffix(base, ".blob"), base == copyName:
		return table
	case strings.HasSuffix(base, ".log"), strings.HasPrefix(base, "MANIFEST-"), base == "SPARE":
		return journal
	}
	return plain
}

// Create implements vfs.FS.
func (fs *FS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || fs.kindOf(name) == plain {
		return f, err
	}
	if f, err = fs.begin(f, fs.kindOf(name)); err != nil {
		_ = fs.FS.Remove(name) // if it remains, it reads as empty
	}
	return f, err
}

// HeaderSize returns the number of bytes before the content of a new table.
func (fs *FS) HeaderSize() int {
	if fs.keys.Current() == 0 {
		return 0
	}
	return headerSize
}

// begin writes a new header, if new files are encrypted. After an error the file is closed.
func (fs *FS) begin(f vfs.File, k kind) (vfs.File, error) {
	stream := fs.keys.NewStream()
	if stream == nil {
		return f, nil
	}
	_, err := f.Write(encodeHeader(stream))
	if err == nil && k == journal { // or a crash could keep content without its header, which looks like damage
		err = f.SyncData()
	}
	if err != nil {
		return nil, cmp.Or(err, f.Close())
	}
	return &writer{File: f, stream: stream}, nil
}

// ReuseForWrite implements vfs.FS. The old content reads as noise under the new label, which pebble takes for
// the torn end of the log.
func (fs *FS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	old, err := fs.inspect(from)
	if err != nil {
		return nil, err
	}
	if _, stale := fs.keys.Classify(old.key); stale { // its end would stay on the disk
		if err := fs.Remove(from); err != nil {
			return nil, err
		}
		return fs.Create(to, category)
	}
	defer fs.changing(from, to)()
	if fs.keys.Current() == 0 {
		return fs.FS.ReuseForWrite(from, to, category)
	}
	// The header changes only while the file has a name that recovery ignores, also after a power cut.
	if err := fs.syncDir(fs.PathDir(from)); err != nil {
		return nil, err
	}
	f, err := fs.FS.OpenReadWrite(from, category)
	if err != nil {
		return nil, err
	}
	if f, err = fs.begin(f, journal); err != nil {
		return nil, err
	}
	if err := fs.FS.Rename(from, to); err != nil {
		return nil, cmp.Or(err, f.Close())
	}
	return f, nil
}

// OpenReadWrite implements vfs.FS for the files that stay in plaintext.
func (fs *FS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	if fs.kindOf(name) != plain {
		return nil, errors.Annotate(errOverwrite, name)
	}
	return fs.FS.OpenReadWrite(name, category, opts...)
}

// Open implements vfs.FS.
func (fs *FS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if fs.kindOf(name) == plain {
		return fs.FS.Open(name, opts...)
	}
	fs.names.RLock()
	defer fs.names.RUnlock()
	c, err := fs.open(name, opts...)
	if err != nil {
		return nil, err
	}
	r := &reader{fs: fs, name: name, content: c}
	if _, r.stale = fs.keys.Classify(c.key); r.stale {
		fs.mu.Lock()
		defer fs.mu.Unlock()
		fs.stale[r] = true
	}
	return r, nil
}

// Stat implements vfs.FS.
func (fs *FS) Stat(name string) (vfs.FileInfo, error) {
	info, err := fs.FS.Stat(name)
	switch {
	case err != nil || fs.kindOf(name) == plain || info.IsDir():
		return info, err
	case fs.keys.Whole():
		return shortened{info, headerSize}, nil
	}
	c, err := fs.open(name)
	if err != nil {
		return nil, err
	}
	info, err = c.stat()
	return info, cmp.Or(err, c.file.Close())
}

// changing must be called before names change, and its result afterwards.
func (fs *FS) changing(names ...string) (done func()) {
	fs.names.RLock()
	for _, name := range names {
		if copying := fs.copying.Load(); copying != nil && *copying == name {
			fs.copying.Store(nil)
		}
	}
	return fs.names.RUnlock
}

// Remove implements vfs.FS.
func (fs *FS) Remove(name string) error {
	defer fs.changing(name)()
	return fs.FS.Remove(name)
}

// Rename implements vfs.FS.
func (fs *FS) Rename(from, to string) error {
	defer fs.changing(from, to)()
	return fs.FS.Rename(from, to)
}

// Link implements vfs.FS.
func (fs *FS) Link(from, to string) error {
	defer fs.changing(to)()
	return fs.FS.Link(from, to)
}

// Unwrap implements vfs.FS.
func (fs *FS) Unwrap() vfs.FS { return fs.FS }

func (fs *FS) syncDir(name string) error {
	dir, err := fs.OpenDir(name)
	if err != nil {
		return err
	}
	return cmp.Or(dir.Sync(), dir.Close())
}
