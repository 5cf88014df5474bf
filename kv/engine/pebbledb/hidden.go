package pebbledb

import (
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
)

// Damage in deleted data. Reads skip this data, so no reader finds the damage and has the range ingested
// again. But compactions read it, and those of level 0 fail until the engine is poisoned. The engine then
// writes a list of its damaged tables. The next Open replaces the range of each by the data that is visible
// there, while nothing else writes. If a part of that data cannot be read, Open changes nothing: the readers
// will find the damage.

// damagedName is the file that lists the damaged tables, one name a line.
const damagedName = "DAMAGED"

// noteDamaged writes the list. If that fails, or a power cut loses it, the engine is poisoned once more.
func (d *DB) noteDamaged() {
	var names []string
	d.damage.mu.Lock()
	for path := range d.damage.tables { // order-free: sorted below
		names = append(names, d.opts.FS.PathBase(path))
	}
	d.damage.mu.Unlock()
	slices.Sort(names)
	f, err := d.opts.FS.Create(d.damagedPath(), vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write([]byte(strings.Join(names, "\n")))
		err = firstError(err, f.Close())
	}
	if err != nil {
		d.opts.Logger.Warn("cannot note the damaged tables", zap.Error(err))
	}
}

func (d *DB) damagedPath() string { return d.opts.FS.PathJoin(d.opts.Dir, damagedName) }

// replaceHidden replaces the ranges of the noted tables.
func (d *DB) replaceHidden() {
	f, err := d.opts.FS.Open(d.damagedPath())
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	var list []byte
	if err == nil {
		list, err = io.ReadAll(f)
		err = firstError(err, f.Close())
	}
	for _, name := range strings.Fields(string(list)) {
		for _, keys := range d.spansOf(name) {
			err = firstError(err, d.replaceVisible(name, keys))
		}
	}
	if err != nil {
		d.opts.Logger.Warn("damaged tables are kept until their data is rebuilt", zap.Error(err))
	}
	_ = d.opts.FS.Remove(d.damagedPath()) // if it remains, the next start does the same again
}

// replaceVisible replaces the range of a damaged table by the data that is visible in it.
func (d *DB) replaceVisible(name string, keys keyrange.Range) error {
	spans := make(map[engine.CF]engine.Range)
	widen(spans, keys.Start, keys.End)
	if r, ok := spans[engine.Write]; ok { // a table may begin or end among the records of one key
		spans[engine.Write] = wholeKeys(r)
	}
	d.damage.mu.Lock()
	d.damage.tables[d.opts.FS.PathJoin(d.opts.Dir, name)] = &damagedTable{spans: spans}
	d.damage.mu.Unlock()
	snap := d.NewSnapshot()
	err := d.Ingest(engine.Ingestion{Replace: spans, Open: func(cf engine.CF) (engine.Source, error) {
		it, err := snap.NewIterator(cf, engine.IterOptions{Lower: spans[cf].Start, Upper: spans[cf].End})
		return &visible{Iterator: it}, err
	}})
	return firstError(err, snap.Close())
}

// wholeKeys widens a range of commit records to bounds at which pebble can cut a table (heal.go).
func wholeKeys(r engine.Range) engine.Range {
	s := wholePrefixes(storedRange(engine.Write, r.Start, r.End))
	return engine.Range{Start: s.Start[1:], End: s.End[1:]}
}

// visible is an iterator as the source of an ingestion.
type visible struct {
	engine.Iterator
	begun bool
}

func (v *visible) Next() bool {
	if v.begun {
		return v.Iterator.Next()
	}
	v.begun = true
	return v.SeekGE(nil)
}
