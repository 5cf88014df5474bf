package pebbledb

import (
	"bytes"
	"context"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
)

// This file estimates how much deleted data each table holds; reclaim.go frees it. The estimate comes from
// the tombstones in the tables, so a restart loses nothing of it.

// table describes one table of the engine.
type table struct {
	keyrange.Range
	id    uint64
	level int
	file  string
	// bytes includes the values in blob files, and fileBytes does not.
	bytes, fileBytes uint64
	// oldest and newest are the sequence numbers of its writes.
	oldest, newest pebble.SeqNum
	// pairs and deletes are known if counted is set. Pebble counts them in the background.
	pairs, deletes uint64
	counted        bool
	// cut is set if the table refers to blob files, and heal has cut a range out of it.
	cut bool
	// output estimates what the compaction of its span writes. It is set for doomed tables.
	output uint64
}

// levels are the tables of each level. Below level 0 they are sorted.
type levels [][]*table

// levels describes the present tables. Only the reclaimer calls it, which ends before pebble is closed.
func (d *DB) levels() (all levels) {
	version, release := holdVersion(d, d.pdb.DebugCurrentVersion)
	defer release()
	for level, tables := range version.Levels {
		var list []*table
		for m := range tables.All() {
			t := &table{
				Range: keyrange.Range{Start: m.Smallest().UserKey, End: m.Largest().UserKey},
				id:    uint64(m.TableNum), level: level,
				file: m.TableBacking.DiskFileNum.String() + tableSuffix, bytes: m.Size + m.EstimatedReferenceSize(),
				oldest: m.SmallestSeqNum, newest: m.LargestSeqNum, counted: m.StatsValid(),
				cut: m.Virtual && len(m.BlobReferences) > 0, fileBytes: m.Size,
			}
			if !m.Largest().IsExclusiveSentinel() {
				t.End = after(t.End)
			}
			if t.counted {
				t.pairs, t.deletes = m.Stats.NumEntries-min(m.Stats.NumEntries, m.Stats.NumDeletions), m.Stats.NumDeletions
			}
			list = append(list, t)
		}
		all = append(all, list)
	}
	return all
}

// after returns the key that follows key.
func after(key []byte) []byte { return append(slices.Clip(key), 0) }

// within returns the tables that overlap a span.
func (l levels) within(s keyrange.Range) (found []*table) {
	for level, tables := range l {
		if level > 0 {
			tables = tables[sort.Search(len(tables), func(i int) bool { return bytes.Compare(tables[i].End, s.Start) > 0 }):]
			tables = tables[:sort.Search(len(tables), func(i int) bool { return bytes.Compare(tables[i].Start, s.End) >= 0 })]
		}
		for _, t := range tables {
			if bytes.Compare(t.Start, s.End) < 0 && bytes.Compare(s.Start, t.End) < 0 {
				found = append(found, t)
			}
		}
	}
	return found
}

// encloses reports whether o lies within s. Both have stored keys, so neither has an empty end.
func encloses(s, o keyrange.Range) bool {
	return bytes.Compare(s.Start, o.Start) <= 0 && bytes.Compare(o.End, s.End) <= 0
}

// deletion is a deleted span, or a number of deleted keys somewhere in a span.
type deletion struct {
	keyrange.Range
	keys uint64 // 0 for the whole span
	// shares has the share of each table that lies in the span, by the table's id.
	shares map[uint64]float64
}

// maxRanges limits the deleted ranges of one table that are estimated one by one.
const maxRanges = 64

// joined replaces too many deleted ranges by one that covers them. That overestimates the garbage, but so
// many tombstones are worth a compaction, because they slow down reads.
func joined(ranges []deletion) []deletion {
	if len(ranges) <= maxRanges {
		return ranges
	}
	first := slices.MinFunc(ranges, func(a, b deletion) int { return bytes.Compare(a.Start, b.Start) })
	last := slices.MaxFunc(ranges, func(a, b deletion) int { return bytes.Compare(a.End, b.End) })
	return []deletion{{Range: keyrange.Range{Start: first.Start, End: last.End}}}
}

// deletionsOf reads what a table deletes.
func (d *DB) deletionsOf(t *table) (found []deletion, err error) {
	path, keys := d.opts.FS.PathJoin(d.opts.Dir, t.file), uint64(0)
	err = d.withTableReader(path, func(r *sstable.Reader) error {
		it, err := r.NewRawRangeDelIter(context.Background(), sstable.NoFragmentTransforms, sstable.NoReadEnv)
		if err != nil || it == nil {
			return err
		}
		defer it.Close()
		s, err := it.First()
		for ; s != nil; s, err = it.Next() {
			each := keyrange.Range{Start: bytes.Clone(s.Start), End: bytes.Clone(s.End)}
			if encloses(t.Range, each) { // unless it is cut out
				found = append(found, deletion{Range: each})
			}
			keys += uint64(len(s.Keys))
		}
		return err
	})
	found, keys = joined(found), t.deletes-min(t.deletes, keys)
	switch {
	case err != nil || keys == 0:
		return found, err
	case t.Start[0] == t.End[0]:
		return append(found, deletion{Range: t.Range, keys: keys}), nil
	}
	// Few tables have several column families. Their deletes must be told apart: otherwise each released lock
	// would count as a deleted value. The small families often have all deletes, and then the rest is not read.
	err = d.withTable(path, sstable.DebugHandlesBlobContext, func(it sstable.Iterator) error { // only keys
		for _, cf := range [engine.NumCFs]engine.CF{engine.Local, engine.Lock, engine.Write, engine.Default} {
			del := t.deletedKeys(it, cf)
			if del.keys > 0 {
				found, keys = append(found, del), keys-min(keys, del.keys)
			}
			if it.Error() != nil || keys == 0 {
				break
			}
		}
		return it.Error()
	})
	return found, err
}

// deletedKeys returns the table's point tombstones in a column family.
func (t *table) deletedKeys(it sstable.Iterator, cf engine.CF) (del deletion) {
	from := slices.MaxFunc([][]byte{t.Start, appendKey(nil, cf, nil)}, bytes.Compare)
	to := slices.MinFunc([][]byte{t.End, appendEnd(nil, cf, nil)}, bytes.Compare)
	for kv := it.SeekGE(from, 0); kv != nil && bytes.Compare(kv.K.UserKey, to) < 0; kv = it.Next() {
		if key := kv.K.UserKey; kv.Kind() == pebble.InternalKeyKindDelete {
			if del.keys++; del.Start == nil {
				del.Start = bytes.Clone(key)
			}
			del.End = append(append(del.End[:0], key...), 0)
		}
	}
	return del
}

// garbage is the estimated size of the deleted data in each table.
type garbage map[*table]uint64

// addGarbage adds what a deletion removes from the tables. The deletion is in a table of this level, and no
// newer than seq.
func (d *DB) addGarbage(g garbage, all levels, del *deletion, level int, seq pebble.SeqNum) {
	tables := slices.DeleteFunc(all.within(del.Range), func(t *table) bool { return t.level < level || t.oldest >= seq })
	shares, pairs := make(map[uint64]float64, len(tables)), 0.0
	for _, t := range tables {
		share, known := del.shares[t.id]
		if !known {
			share = d.shareInside(del.Range, t)
			if del.keys == 0 && share < maxGarbage {
				share = max(share, d.largeShareInside(del.Range, t))
			}
		}
		shares[t.id], pairs = share, pairs+share*float64(t.pairs)
	}
	del.shares = shares
	deleted := 1.0
	if del.keys > 0 {
		deleted = float64(del.keys) / max(pairs, float64(del.keys))
	}
	for _, t := range tables {
		g[t] = min(t.bytes, g[t]+uint64(deleted*shares[t.id]*float64(t.bytes)))
	}
}

// countedKeys is the number of keys up to which shareInside counts them. The table's index is too coarse for
// fewer, because one block may refer to a hundred megabytes in blob files.
const countedKeys = 2048

// shareInside returns the share of a table's pairs that lies in a span, or 0 if the table cannot be read.
func (d *DB) shareInside(s keyrange.Range, t *table) (share float64) {
	if encloses(s, t.Range) {
		return 1
	}
	_ = d.withTableReader(d.opts.FS.PathJoin(d.opts.Dir, t.file), func(r *sstable.Reader) error {
		it, err := r.NewIter(sstable.NoTransforms, nil, s.End, sstable.DebugHandlesBlobContext) // only keys
		if err != nil {
			return err
		}
		keys, pairs := 0, 0
		for kv := it.SeekGE(s.Start, 0); kv != nil && keys < countedKeys; kv = it.Next() {
			if keys++; kv.Kind() != pebble.InternalKeyKindDelete {
				pairs++
			}
		}
		if err := it.Close(); err != nil {
			return err
		}
		props, err := r.ReadPropertiesBlock(context.Background(), nil)
		if err != nil {
			return err
		}
		inside, all := uint64(pairs), props.NumEntries-props.NumDeletions
		if keys == countedKeys {
			inside, err = r.EstimateDiskUsage(s.Start, s.End, sstable.NoReadEnv)
			all = props.DataSize
		}
		share = min(1, float64(inside)/float64(max(1, all)))
		return err
	})
	return share
}

// worthCompacting returns the tables of which at least a share is garbage, those with the most garbage first.
// It returns none if all of them together have less than least bytes of it.
func (g garbage) worthCompacting(share float64, least uint64) (tables []*table) {
	sum := uint64(0)
	for t, dead := range g { // order-free: sorted below
		if dead > 0 && float64(dead) >= share*float64(t.bytes) {
			tables, sum = append(tables, t), sum+dead
		}
	}
	if sum < least {
		return nil
	}
	sort.Slice(tables, func(i, j int) bool { return g[tables[i]] > g[tables[j]] })
	return tables
}

// cheapCompaction is the size of the tables below a table that its compaction may always rewrite.
const cheapCompaction = 256 << 20

// affordable reports whether the compaction of a table frees at least a share of what it rewrites. Pebble
// compacts the table's span down to the last level, and the span of a table at a high level may contain most
// of the engine. The garbage of such a table waits until pebble has moved it into narrower tables.
func (g garbage) affordable(all levels, t *table, share float64) bool {
	freed, rewritten := g[t], uint64(0)
	for _, below := range all.within(t.Range) {
		if below.level > t.level {
			freed, rewritten = freed+g[below], rewritten+below.fileBytes
		}
	}
	return rewritten <= cheapCompaction || float64(freed) >= share*float64(rewritten)
}

// output estimates how many bytes the compaction of a table's span writes.
func (g garbage) output(all levels, t *table) (size uint64) {
	for _, each := range all.within(t.Range) {
		size += uint64(float64(each.fileBytes) * (1 - float64(g[each])/float64(max(1, each.bytes))))
	}
	return size
}
