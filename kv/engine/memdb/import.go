package memdb

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/engine"
)

var _ engine.Importer = (*DB)(nil)

// tables are the finished tables, by name. They survive crashes.
type tables map[string]*batch

// NewTable begins a table.
func (d *DB) NewTable(cf engine.CF) (engine.Table, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &table{db: d, cf: cf}, d.usable()
}

// table is an unfinished table.
type table struct {
	db     *DB
	cf     engine.CF
	writes batch
}

func (t *table) Put(key, value []byte) error {
	if err := t.check(key); err != nil {
		return err
	}
	t.writes.Put(t.cf, key, value)
	return nil
}

func (t *table) Delete(key []byte) error {
	if err := t.check(key); err != nil {
		return err
	}
	t.writes.Delete(t.cf, key)
	return nil
}

func (t *table) check(key []byte) error {
	if n := len(t.writes.ops); n > 0 && bytes.Compare(key, t.writes.ops[n-1].key) <= 0 {
		return errors.Errorf("%v follows %v", userdata.Key(key), userdata.Key(t.writes.ops[n-1].key))
	}
	return nil
}

// Finish fails with the disk, but does not poison the engine: nothing relies on the table yet.
func (t *table) Finish(name string) error {
	t.db.mu.Lock()
	defer t.db.mu.Unlock()
	if err := t.db.usable(); err != nil {
		return err
	}
	if err := cmp.Or(t.db.failWrite, t.db.failSync); err != nil {
		return err
	}
	t.db.tables[name] = &t.writes
	return nil
}

func (t *table) Discard() {}

// Tables returns the finished tables.
func (d *DB) Tables() (found []engine.TableInfo, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, t := range d.tables { // order-free: sorted below
		found = append(found, engine.TableInfo{Name: name, Size: uint64(t.size)})
	}
	slices.SortFunc(found, func(a, b engine.TableInfo) int { return cmp.Compare(a.Name, b.Name) })
	return found, nil
}

// RemoveTables removes finished tables.
func (d *DB) RemoveTables(names []string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range names {
		delete(d.tables, name)
	}
	return nil
}

// AddTables commits the writes of all tables as one batch.
func (d *DB) AddTables(names []string, also engine.Batch) error {
	ops, err := d.tableOps(names)
	if err != nil {
		return err
	}
	if err := d.commit(commit{ops: ops}, true); err != nil {
		return err
	}
	if also != nil {
		return also.Commit(true)
	}
	return nil
}

func (d *DB) tableOps(names []string) (ops []op, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range names {
		t := d.tables[name]
		if t == nil {
			return nil, errors.Annotate(engine.ErrNoTable, name)
		}
		ops = append(ops, t.ops...)
	}
	return ops, nil
}
