package pebbledb

import (
	"context"
	stderrors "errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
)

// A table that waits to be added is a file in pebble's own format, in a directory beside the others. It is
// written among the tables of unfinished ingests, which Open removes, and moved when it is complete.
// AddTables gives pebble a second link to the file, so adding costs the same for any size.

var _ engine.Importer = (*DB)(nil)

const tableSuffix = ".sst"

func (d *DB) importDir() string { return d.opts.FS.PathJoin(d.opts.Dir, "import") }

func (d *DB) importPath(name string) string {
	return d.opts.FS.PathJoin(d.importDir(), name+tableSuffix)
}

// NewTable begins a table.
func (d *DB) NewTable(cf engine.CF) (engine.Table, error) {
	if err := d.usable(); err != nil {
		return nil, err
	}
	path, err := d.newIngestPath()
	if err != nil {
		return nil, err
	}
	file, err := d.opts.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	out := objstorageprovider.NewFileWritable(newTableFile(file))
	return &newTable{
		db: d, cf: cf, path: path, w: sstable.NewWriter(out, d.writerOptions()),
	}, nil
}

// newTable is an unfinished table; w is nil after its end.
type newTable struct {
	db   *DB
	cf   engine.CF
	path string
	w    *sstable.Writer
	key  []byte
}

// Put adds a pair. The table's writer rejects keys that are out of order.
func (t *newTable) Put(key, value []byte) error {
	t.key = appendKey(t.key[:0], t.cf, key)
	return t.w.Set(t.key, value)
}

// Delete adds a deletion.
func (t *newTable) Delete(key []byte) error {
	t.key = appendKey(t.key[:0], t.cf, key)
	return t.w.Delete(t.key)
}

// Finish closes the file, which syncs it, and moves it to its place.
func (t *newTable) Finish(name string) error {
	w := t.w
	t.w = nil
	err := w.Close()
	if err == nil {
		err = t.db.keepTable(t.path, name)
	}
	if err != nil {
		_ = t.db.opts.FS.Remove(t.path) // Open removes it otherwise
	}
	return err
}

// Discard removes the file.
func (t *newTable) Discard() {
	if t.w != nil {
		_ = t.w.Close() // it will not be read
		t.w = nil
		_ = t.db.opts.FS.Remove(t.path) // Open removes it otherwise
	}
}

// keepTable moves a complete file to the tables that wait, and makes its name durable.
func (d *DB) keepTable(path, name string) error {
	fs, dir := d.opts.FS, d.importDir()
	if _, err := fs.Stat(dir); err != nil {
		if err := firstError(fs.MkdirAll(dir, 0o755), syncDir(fs, d.opts.Dir)); err != nil {
			return err
		}
	}
	err := fs.Rename(path, d.importPath(name))
	if stderrors.Is(err, syscall.EXDEV) { // one of the two directories is a mount point
		draft := fs.PathJoin(dir, "."+fs.PathBase(path))
		if err = vfs.Copy(fs, path, draft); err == nil {
			err = fs.Rename(draft, d.importPath(name))
		}
		_, _ = fs.Remove(draft), fs.Remove(path) // Open removes them otherwise
	}
	return firstError(err, syncDir(fs, dir))
}

// unfinishedCopy matches the name under which keepTable copies a table. It has the suffix of a table, by
// which package encryptedfs knows that it must encrypt the file.
var unfinishedCopy = regexp.MustCompile(`^\.\d+\.sst$`)

// Tables lists the directory.
func (d *DB) Tables() (found []engine.TableInfo, err error) {
	files, err := d.opts.FS.List(d.importDir())
	if stderrors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	slices.Sort(files)
	for _, file := range files {
		name, ok := strings.CutSuffix(file, tableSuffix)
		info, statErr := d.opts.FS.Stat(d.importPath(name))
		if ok && statErr == nil && !unfinishedCopy.MatchString(file) { // a table may be removed meanwhile
			found = append(found, engine.TableInfo{Name: name, Size: uint64(info.Size())})
		}
	}
	return found, err
}

// RemoveTables removes the files. Pebble keeps its own links to those that it has added.
func (d *DB) RemoveTables(names []string) error {
	for _, name := range names {
		if err := d.opts.FS.Remove(d.importPath(name)); err != nil && !stderrors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// AddTables takes the steps of an ingestion (ingest.go). If old data of the range is damaged, it writes the
// tables' content in batches, which reads no old data.
func (d *DB) AddTables(names []string, also engine.Batch) error {
	if err := d.usable(); err != nil {
		return err
	}
	links, err := d.linkTables(names)
	defer func() {
		for _, path := range links {
			_ = d.opts.FS.Remove(path) // pebble has already removed those that it took
		}
	}()
	if err == nil {
		err = d.Sync()
	}
	if err != nil {
		return err
	}
	defer d.addsLocks()()
	end := d.announce(describeAny)
	err = d.pdb.Ingest(context.Background(), links)
	if d.opts.SurviveDamage && isDamage(err) {
		err = readError(d.writeTables(links))
	}
	end()
	if fatal := d.fault.err(); fatal != nil {
		return fatal
	}
	if err != nil {
		return errors.Annotate(err, "add tables")
	}
	if also != nil {
		return also.Commit(true)
	}
	return nil
}

// linkTables gives each table a second name, which pebble may use for its own file.
func (d *DB) linkTables(names []string) (links []string, err error) {
	for _, name := range names {
		link, err := d.newIngestPath()
		if err != nil {
			return links, err
		}
		err = vfs.LinkOrCopy(d.opts.FS, d.importPath(name), link)
		if stderrors.Is(err, os.ErrNotExist) {
			return links, errors.Annotate(engine.ErrNoTable, name)
		}
		if err != nil {
			return links, err
		}
		links = append(links, link)
	}
	return links, nil
}

// writtenAtOnce is the size of a batch of writeTables.
const writtenAtOnce = 8 << 20

// writeTables writes the content of tables in batches. After a crash between them the caller repeats the
// call.
func (d *DB) writeTables(paths []string) (err error) {
	b := d.pdb.NewBatch()
	defer func() { err = firstError(err, b.Close()) }()
	for _, path := range paths {
		err := d.withTable(path, sstable.AssertNoBlobHandles, func(it sstable.Iterator) error {
			for kv := it.First(); kv != nil; kv = it.Next() {
				value, _, err := kv.Value(nil)
				if err != nil {
					return err
				}
				if kv.K.Kind() == pebble.InternalKeyKindDelete {
					err = b.Delete(kv.K.UserKey, nil)
				} else {
					err = b.Set(kv.K.UserKey, value, nil)
				}
				if err != nil {
					return err
				}
				if b.Len() >= writtenAtOnce {
					if err := b.Commit(d.writeOptions(false)); err != nil {
						return err
					}
					b.Reset()
				}
			}
			return it.Error()
		})
		if err != nil {
			return err
		}
	}
	return b.Commit(d.writeOptions(true))
}
