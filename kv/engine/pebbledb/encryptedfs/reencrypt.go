package encryptedfs

import (
	"cmp"
	"context"
	stderrors "errors"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/encryption"
)

// After a change of the configuration, the existing files are stale: in plaintext, under a retired key, or
// encrypted although encryption is off. Compactions would never reach the cold ones. But each stale file is
// from an earlier start, and so it no longer changes. Reencrypt therefore copies it, renames the copy over
// it, and switches its readers to the copy. Pebble notices nothing, and a crash leaves one of the two.

// copyName is the unfinished copy. It lies beside its original, because no rename leaves a mount point.
const copyName = "REENCRYPT.dbtmp"

// subdirectories are the places of the engine's files: its own, those of ingests, and those of bulk loads.
var subdirectories = []string{"", "ingest", "import"}

// Progress observes and slows down Reencrypt.
type Progress struct {
	// Stale receives the size of the files that remain, at first and after each file.
	Stale func(encryption.Sizes)
	// Copying is called before n bytes are copied. It may wait. Its error ends Reencrypt.
	Copying func(ctx context.Context, n int) error
}

// found describes a file.
type found struct {
	name string
	key  uint64
	size int64
}

func (fs *FS) inspect(name string) (found, error) {
	c, err := fs.open(name)
	if err != nil {
		return found{}, err
	}
	info, err := c.file.Stat()
	if err != nil {
		return found{}, cmp.Or(err, c.file.Close())
	}
	return found{name, c.key, info.Size()}, c.file.Close()
}

// Reencrypt replaces the stale files, while the engine is open. It returns nil when none is left, durably. It
// may be called again after an error, but not concurrently.
func (fs *FS) Reencrypt(ctx context.Context, p Progress) error {
	for _, sub := range subdirectories {
		if err := fs.FS.Remove(fs.PathJoin(fs.dir, sub, copyName)); err != nil && !stderrors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	for {
		stale, err := fs.findStale(ctx)
		if err != nil {
			return err
		}
		var left encryption.Sizes
		for _, f := range stale {
			class, _ := fs.keys.Classify(f.key)
			left[class] += uint64(f.size)
		}
		if len(stale) == 0 {
			return fs.syncDirs() // a removed file must not return after a power cut
		}
		for _, f := range stale {
			p.Stale(left)
			if err := fs.replace(ctx, f.name, p); err != nil && !stderrors.Is(err, os.ErrNotExist) {
				return errors.Annotatef(err, "rewrite %s", f.name)
			}
			class, _ := fs.keys.Classify(f.key)
			left[class] -= uint64(f.size)
		}
	}
}

// findStale lists the stale files. A stale file may get another name meanwhile, when an ingest links it and
// removes the first one. So an empty result counts only if no name has vanished.
func (fs *FS) findStale(ctx context.Context) (stale []found, err error) {
	current := make(map[string]bool)
	for again := true; again && len(stale) == 0; {
		names, err := fs.listAll()
		if err != nil {
			return nil, err
		}
		again = false
		for _, name := range names {
			if current[name] {
				continue
			}
			switch f, err := fs.inspect(name); {
			case ctx.Err() != nil:
				return nil, ctx.Err()
			case stderrors.Is(err, os.ErrNotExist):
				again = true
			case err != nil:
				return nil, err
			default:
				// A file that is being created has no header yet.
				if _, is := fs.keys.Classify(f.key); is && f.size > 0 {
					stale = append(stale, f)
				}
				current[name] = true
			}
		}
	}
	return stale, nil
}

// listAll returns the paths of the files with users' data at one moment.
func (fs *FS) listAll() (paths []string, err error) {
	fs.names.Lock()
	defer fs.names.Unlock()
	for _, sub := range subdirectories {
		names, err := fs.List(fs.PathJoin(fs.dir, sub))
		if err != nil && !stderrors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		for _, name := range names {
			if fs.kindOf(name) != plain {
				paths = append(paths, fs.PathJoin(fs.dir, sub, name))
			}
		}
	}
	return paths, nil
}

func (fs *FS) syncDirs() error {
	for _, sub := range subdirectories {
		if err := fs.syncDir(fs.PathJoin(fs.dir, sub)); err != nil && !stderrors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// replace replaces a stale file by a copy, unless the engine removes or renames the file meanwhile.
func (fs *FS) replace(ctx context.Context, name string, p Progress) error {
	fs.names.Lock()
	fs.copying.Store(&name)
	from, err := fs.open(name, vfs.SequentialReadsOption)
	fs.names.Unlock()
	if err != nil {
		return err
	}
	defer func() { _ = from.file.Close() }() // only reads
	if _, stale := fs.keys.Classify(from.key); !stale {
		return nil // the name has passed to a new file, which may still be written
	}
	draft := fs.PathJoin(fs.PathDir(name), copyName)
	defer func() { _ = fs.FS.Remove(draft) }() // if it remains, the next call removes it
	if err := fs.copyTo(ctx, draft, from, p); err != nil {
		return err
	}
	fs.names.Lock()
	defer fs.names.Unlock()
	if fs.copying.Swap(nil) == nil {
		return nil
	}
	if err := fs.FS.Rename(draft, name); err != nil {
		return err
	}
	return fs.switchReaders(name)
}

// copyStep is the number of bytes that are copied at once.
const copyStep = 1 << 20

func (fs *FS) copyTo(ctx context.Context, name string, from content, p Progress) (err error) {
	info, err := from.stat()
	if err != nil {
		return err
	}
	to, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, to.Close()) }()
	buf := make([]byte, min(copyStep, info.Size()))
	for at := int64(0); at < info.Size(); at += copyStep {
		piece := buf[:min(copyStep, info.Size()-at)]
		if err := p.Copying(ctx, len(piece)); err != nil {
			return err
		}
		if n, err := from.ReadAt(piece, at); n < len(piece) {
			return cmp.Or(err, io.ErrUnexpectedEOF)
		}
		if _, err := to.Write(piece); err != nil {
			return err
		}
		if _, err := to.SyncTo(at); err != nil { // one large sync would delay those of the raft log
			return err
		}
	}
	return to.Sync()
}

// switchReaders makes the readers of a replaced file read its copy. Otherwise the old file would keep its
// space, and its plaintext, for as long as pebble caches it. The caller holds names.
func (fs *FS) switchReaders(name string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for r := range fs.stale { // order-free
		if r.name != name {
			continue
		}
		next, err := fs.open(name)
		if err != nil {
			return err
		}
		r.mu.Lock()
		old := r.content
		r.content = next
		r.mu.Unlock()
		delete(fs.stale, r)
		_ = old.file.Close() // only read
	}
	return nil
}
