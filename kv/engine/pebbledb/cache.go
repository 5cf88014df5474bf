package pebbledb

// ResizeCache changes the size of the cache of table blocks. A smaller cache drops blocks at once. It must
// not be called after Close.
//
// Pebble's cache has a fixed size. But a part of it can be reserved, which makes it smaller by that amount,
// and a negative part makes it larger.
func (d *DB) ResizeCache(bytes int64) {
	if before := d.cacheBytes.Swap(bytes); before != bytes {
		d.popts.Cache.Reserve(int(before - bytes))
	}
}

// exemptMemTables gives the cache back what Pebble has reserved for memtables. They have memory of their own,
// and would otherwise leave no block in a cache that is smaller than two of them. Further memtables exist
// only during a backlog of flushes. Only the reclaimer's goroutine calls it.
func (d *DB) exemptMemTables() {
	if d.usable() != nil {
		return
	}
	memTables := d.pdb.Metrics().MemTable
	exempt := min(int(memTables.Size+memTables.ZombieSize), 2*d.opts.MemTableBytes)
	d.popts.Cache.Reserve(d.reclaim.exempt - exempt)
	d.reclaim.exempt = exempt
}
