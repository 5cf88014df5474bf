package pebbledb

// Pebble cuts overlapping range tombstones into fragments, and each fragment lists all tombstones that cover
// it. A program that trims a log from its start thus turns n tombstones of a memtable into n²/2 entries,
// which the next read builds again after each trim. The tombstones have too few bytes to fill the memtable.
// So the engine flushes by their number, and the flush drops those that newer ones cover.

// maxRangeDeletes is the number of range tombstones after which the memtable is flushed. An engine for
// short-lived data allows more: the logs of different regions do not overlap, and a flush would write
// entries that are about to be deleted.
const maxRangeDeletes, maxRangeDeletesShortLived = 256, 1024

// countRangeDeletes records committed range tombstones, and starts a flush if there are too many.
func (d *DB) countRangeDeletes(n int) {
	limit := int64(maxRangeDeletes)
	if d.opts.ShortLived {
		limit = maxRangeDeletesShortLived
	}
	sum := d.rangeDeletes.Add(int64(n))
	if sum < limit {
		return
	}
	d.rangeDeletes.Store(0)
	_ = d.Flush() // it fails only in a poisoned engine, which the commit reports
}
