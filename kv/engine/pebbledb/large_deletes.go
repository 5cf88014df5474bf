package pebbledb

import (
	"bytes"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
)

// A tombstone does not say how large its value was, so garbage.go assumes the average size. That misses 50
// deleted values of a megabyte among a million small ones. Therefore the passes also look up a sample of the
// deleted keys in the older tables, and add up the large values that they find. They do so only in the column
// family default, because the others hold short records. For a deleted range, they add up the large values
// in the range.

const (
	// maxSampledKeys limits a sample.
	maxSampledKeys = 256
	// measuredPerPass limits the tables whose tombstones one pass looks up.
	measuredPerPass = 2
)

// sampledKey represents weight deleted keys.
type sampledKey struct {
	key    []byte
	weight uint64
	seq    pebble.SeqNum // of its batch, while it is not flushed
	// size is that of its value if that is large. It is valid if measured is set.
	size     uint64
	measured bool
}

// keySample has every key of a short sequence, and every second, fourth, … key of a longer one.
type keySample struct {
	keys []*sampledKey
	// The sample takes a key after it has skipped gap others.
	gap, skipped uint64
}

func (s *keySample) add(key []byte, seq pebble.SeqNum) {
	if s.skipped++; s.skipped <= s.gap {
		return
	}
	s.keys, s.skipped = append(s.keys, &sampledKey{key: bytes.Clone(key), weight: s.skipped, seq: seq}), 0
	if len(s.keys) < maxSampledKeys {
		return
	}
	for i := range maxSampledKeys / 2 {
		s.keys[2*i+1].weight += s.keys[2*i].weight
		s.keys[i] = s.keys[2*i+1]
	}
	s.keys, s.gap = s.keys[:maxSampledKeys/2], 2*s.gap+1
}

// unflushedDeletes is a sample of the deleted keys that are only in memtables.
type unflushedDeletes struct {
	mu sync.Mutex // guards the sample, and the weights of its keys
	keySample
	flushed pebble.SeqNum // the last write that is in a table
}

// addBatch samples a committed batch that deletes this number of keys, unless a flush was faster. An empty
// flush drops no keys, so with such a key in the sample, each pass of an idle engine would flush again.
func (u *unflushedDeletes) addBatch(b *pebble.Batch, deletes uint32) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if b.SeqNum() <= u.flushed {
		return
	}
	if u.skipped+uint64(deletes) <= u.gap {
		u.skipped += uint64(deletes)
		return
	}
	for r := b.Reader(); ; {
		kind, key, _, ok, _ := r.Next() // pebble has just read the batch without an error
		if !ok {
			return
		}
		if isDefaultDelete(kind, key) {
			u.add(key, b.SeqNum())
		}
	}
}

func isDefaultDelete(kind pebble.InternalKeyKind, key []byte) bool {
	return kind == pebble.InternalKeyKindDelete && engine.CF(key[0]) == engine.Default
}

// drop removes the keys that a flush has moved to tables.
func (u *unflushedDeletes) drop(info *pebble.FlushInfo) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range info.Output {
		u.flushed = max(u.flushed, info.Output[i].LargestSeqNum)
	}
	u.keys = slices.DeleteFunc(u.keys, func(k *sampledKey) bool { return k.seq <= u.flushed })
	u.gap = 0
}

// unflushedLargeGarbage estimates the size of the large values that the memtables delete.
func (d *DB) unflushedLargeGarbage(all levels) (size uint64) {
	u := &d.reclaim.sample
	u.mu.Lock()
	keys := slices.Clone(u.keys)
	u.mu.Unlock()
	d.measure(slices.DeleteFunc(slices.Clone(keys), func(k *sampledKey) bool { return k.measured }), all, nil)
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, k := range keys {
		size += k.weight * k.size
	}
	return size
}

// largeGarbageOf estimates the size of the large values that a table deletes, by the id of their table. It
// returns what it can read.
func (d *DB) largeGarbageOf(t *table, all levels) map[uint64]uint64 {
	var sample keySample
	path := d.opts.FS.PathJoin(d.opts.Dir, t.file)
	_ = d.withTable(path, sstable.DebugHandlesBlobContext, func(it sstable.Iterator) error { // only keys
		kv := it.SeekGE(appendKey(nil, engine.Default, nil), 0)
		for ; kv != nil && engine.CF(kv.K.UserKey[0]) == engine.Default; kv = it.Next() {
			if isDefaultDelete(kv.Kind(), kv.K.UserKey) {
				sample.add(kv.K.UserKey, 0)
			}
		}
		return it.Error()
	})
	sizes := make(map[uint64]uint64)
	for holder, keys := range d.measure(sample.keys, all, t) { // order-free: a map of them
		for _, k := range keys {
			sizes[holder.id] += k.weight * k.size
		}
	}
	return sizes
}

// measure sets the size of the keys that have a large value in a table older than deleter, and returns these
// keys by table. deleter is nil for the memtables.
func (d *DB) measure(keys []*sampledKey, all levels, deleter *table) map[*table][]*sampledKey {
	held := make(map[*table][]*sampledKey)
	for _, k := range keys {
		k.measured = true
		for _, t := range all.within(keyrange.Range{Start: k.key, End: after(k.key)}) {
			if deleter == nil || t != deleter && t.level >= deleter.level && t.oldest < deleter.newest {
				held[t] = append(held[t], k)
			}
		}
	}
	for t, candidates := range held { // order-free: each table by itself
		if held[t] = d.largeValuesIn(t, candidates); held[t] == nil {
			delete(held, t)
		}
	}
	return held
}

// largeValuesIn sets the size of the keys that have a large value in a table, and returns them. It reads no
// blob file.
func (d *DB) largeValuesIn(t *table, keys []*sampledKey) (found []*sampledKey) {
	var separated uint32
	blobs := sstable.TableBlobContext{BlobHandleFn: notingLength(sstable.DebugHandlesBlobContext.BlobHandleFn, &separated)}
	_ = d.withTable(d.opts.FS.PathJoin(d.opts.Dir, t.file), blobs, func(it sstable.Iterator) error {
		for _, k := range keys {
			separated = 0
			kv := it.SeekGE(k.key, 0)
			if kv == nil || !bytes.Equal(kv.K.UserKey, k.key) {
				continue
			}
			if size := max(uint64(separated), uint64(kv.V.Len())); size >= separatedFrom {
				k.size, found = size, append(found, k)
			}
		}
		return it.Error()
	})
	return found
}

// largeShareInside returns the share of a table's bytes that the large values in a span have. It reads no
// blob file, and returns what it can read.
func (d *DB) largeShareInside(s keyrange.Range, t *table) float64 {
	if engine.CF(s.Start[0]) != engine.Default {
		return 0
	}
	var separated uint32
	var sum uint64
	blobs := sstable.TableBlobContext{BlobHandleFn: notingLength(sstable.DebugHandlesBlobContext.BlobHandleFn, &separated)}
	_ = d.withTable(d.opts.FS.PathJoin(d.opts.Dir, t.file), blobs, func(it sstable.Iterator) error {
		for kv := it.SeekGE(s.Start, 0); kv != nil && bytes.Compare(kv.K.UserKey, s.End) < 0; kv = it.Next() {
			if size := max(uint64(separated), uint64(kv.V.Len())); size >= separatedFrom {
				sum += size
			}
			separated = 0
		}
		return it.Error()
	})
	return min(1, float64(sum)/float64(max(1, t.bytes)))
}

// notingLength wraps the decoder of references to blob files. V is a type that pebble does not export.
func notingLength[V any](decode func(blob.InlineHandlePreface, []byte) V, length *uint32,
) func(blob.InlineHandlePreface, []byte) V {
	return func(preface blob.InlineHandlePreface, rest []byte) V {
		*length = preface.ValueLen
		return decode(preface, rest)
	}
}

// addLargeGarbage raises the garbage of each table to the size of its deleted large values. deleters are the
// tables with tombstones. It reports whether some of them remain for the next pass.
func (d *DB) addLargeGarbage(g garbage, all levels, deleters []*table) (incomplete bool) {
	byID, large, measured := make(map[uint64]*table), garbage{}, 0
	for _, t := range slices.Concat(all...) {
		byID[t.id] = t
	}
	for _, t := range deleters {
		note := d.reclaim.notes[t.id]
		for id := range note.large { // order-free
			if byID[id] == nil { // a compaction has moved the values
				note.large = nil
			}
		}
		if note.large == nil && slices.ContainsFunc(note.deletions, deletesDefaultKeys) {
			if measured++; measured > measuredPerPass {
				continue
			}
			note.large = d.largeGarbageOf(t, all)
		}
		for id, size := range note.large { // order-free: sums
			large[byID[id]] += size
		}
	}
	for t, size := range large { // order-free
		g[t] = max(g[t], min(size, t.bytes))
	}
	return measured > measuredPerPass
}

func deletesDefaultKeys(del deletion) bool {
	return del.keys > 0 && engine.CF(del.Start[0]) == engine.Default
}
