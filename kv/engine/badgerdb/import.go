//go:build badger

package badgerdb

import (
	"bytes"
	"encoding/binary"
	stderrors "errors"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/engine"
)

// A table that waits to be added is a file of writes with a checksum at its end. Adding it is a batch, which
// must be within MaxBatchBytes.

var _ engine.Importer = (*DB)(nil)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (d *DB) importDir() string { return filepath.Join(d.opts.Dir, "import") }

func (d *DB) importPath(name string) string { return filepath.Join(d.importDir(), name) }

// NewTable begins a table, in memory.
func (d *DB) NewTable(cf engine.CF) (engine.Table, error) { return &table{db: d, cf: cf}, d.usable() }

type table struct {
	db   *DB
	cf   engine.CF
	buf  []byte
	last []byte
	some bool
}

func (t *table) Put(key, value []byte) error { return t.add(opPut, key, value) }
func (t *table) Delete(key []byte) error     { return t.add(opDelete, key, nil) }
func (t *table) Discard()                    { t.buf = nil }

func (t *table) add(kind opKind, key, value []byte) error {
	if t.some && bytes.Compare(key, t.last) <= 0 {
		return errors.Errorf("%v follows %v", userdata.Key(key), userdata.Key(t.last))
	}
	if n := int64(len(t.buf) + len(key) + len(value)); n > MaxBatchBytes {
		return &LimitError{"table", n, MaxBatchBytes}
	}
	t.last, t.some = append(t.last[:0], key...), true
	t.buf = append(t.buf, byte(kind), byte(t.cf))
	t.buf = append(binary.AppendUvarint(t.buf, uint64(len(key))), key...)
	t.buf = append(binary.AppendUvarint(t.buf, uint64(len(value))), value...)
	return nil
}

// Finish writes the file.
func (t *table) Finish(name string) error {
	if err := firstError(t.db.usable(), files.MakeDir(t.db.importDir(), 0o755)); err != nil {
		return err
	}
	t.buf = binary.BigEndian.AppendUint32(t.buf, crc32.Checksum(t.buf, castagnoli))
	return files.Write(t.db.importPath(name), t.buf, 0o644)
}

// Tables lists the directory.
func (d *DB) Tables() (found []engine.TableInfo, err error) {
	entries, err := os.ReadDir(d.importDir())
	if stderrors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if info, err := e.Info(); err == nil { // else it was removed meanwhile
			found = append(found, engine.TableInfo{Name: e.Name(), Size: uint64(info.Size())})
		}
	}
	return found, err
}

// RemoveTables removes the files.
func (d *DB) RemoveTables(names []string) error {
	for _, name := range names {
		if err := os.Remove(d.importPath(name)); err != nil && !stderrors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// AddTables reads the files into one batch, commits it, and then commits also.
func (d *DB) AddTables(names []string, also engine.Batch) error {
	if err := d.usable(); err != nil {
		return err
	}
	b := &batch{db: d}
	for _, name := range names {
		content, err := os.ReadFile(d.importPath(name))
		if stderrors.Is(err, os.ErrNotExist) {
			err = engine.ErrNoTable
		}
		if err == nil {
			err = b.addTable(content)
		}
		if err != nil {
			return errors.Annotatef(err, "table %s", name)
		}
	}
	if err := b.Commit(true); err != nil {
		return err
	}
	if also != nil {
		return also.Commit(true)
	}
	return nil
}

func (b *batch) addTable(content []byte) error {
	end := len(content) - crc32.Size
	if end < 0 || crc32.Checksum(content[:end], castagnoli) != binary.BigEndian.Uint32(content[end:]) {
		return &engine.CorruptionError{Cause: errors.New("a table's checksum is wrong")}
	}
	for rest := content[:end]; len(rest) > 0; {
		kind, cf := opKind(rest[0]), engine.CF(rest[1])
		var key, value []byte
		key, rest = cutBytes(rest[2:])
		value, rest = cutBytes(rest)
		if kind == opDelete {
			b.Delete(cf, key)
		} else {
			b.Put(cf, key, value)
		}
	}
	return nil
}

func cutBytes(b []byte) (first, rest []byte) {
	n, size := binary.Uvarint(b)
	return b[size:][:n], b[size:][n:]
}
