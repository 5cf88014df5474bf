package pebbledb

import "time"

// Metrics contains an engine's counters since it was opened, and its present sizes, for the status server.
type Metrics struct {
	// LogBytes is the size of all writes to the log, LogSyncs the number of its syncs, LogSyncTime their total
	// duration, and LogSyncMax the longest one.
	LogBytes, LogSyncs      uint64
	LogSyncTime, LogSyncMax time.Duration
	// WriteStalls counts how often pebble stopped writes to let flushes or compactions catch up.
	WriteStalls uint64
	// Shortages counts files that could not be opened or written at once, because file descriptors or space were
	// missing.
	Shortages uint64
	// Flushes and Compactions count the finished ones, Compacting those in progress. CompactionDebt is the
	// number of bytes that wait for compaction.
	Flushes, Compactions, Compacting, CompactionDebt uint64
	// FlushedBytes and CompactedBytes are the sizes of the files that these have written. Their sum, divided
	// by LogBytes, is the write amplification.
	FlushedBytes, CompactedBytes uint64
	// Searches counts the gets and seeks of closed snapshots. Writes counts the puts and deletes of committed
	// batches.
	Searches, Writes uint64
	// CacheHits and CacheMisses count lookups of table blocks. CacheBytes is the present size of the cache.
	CacheHits, CacheMisses, CacheBytes uint64
	// FileReads counts the reads that Options.FileReads has observed, and FileReadTime is their total duration.
	FileReads    uint64
	FileReadTime time.Duration
	// NewestHits counts the scans that have found all their rows in the cache of newest changes, and
	// NewestMisses the others that could use it. NewestBytes is its present size.
	NewestHits, NewestMisses, NewestBytes uint64
	// UnflushedBytes is the size of the logs' content that is not in tables yet.
	UnflushedBytes uint64
	// PendingBytes is the approximate size of what flushes and compactions will write before they free the space
	// of their input.
	PendingBytes uint64
	// MemTableBytes, TableBytes, Tables and Level0Tables are present sizes. TableBytes includes the blob files.
	MemTableBytes, TableBytes, Tables, Level0Tables uint64
}

// Metrics reads the counters. It takes some tens of microseconds and is meant for a scrape, not for a hot
// path.
func (d *DB) Metrics() Metrics {
	p := d.pdb.Metrics()
	m := d.disk.log.metrics()
	m.WriteStalls, m.Shortages = d.stalls.Load(), d.disk.short.count.Load()
	m.Flushes, m.Compactions = uint64(p.Flush.Count), uint64(p.Compact.Count)
	m.Compacting = uint64(p.Compact.NumInProgress)
	m.CompactionDebt = p.Compact.EstimatedDebt
	m.Searches, m.Writes = d.searches.Load(), d.writes.Load()
	m.CacheHits, m.CacheMisses = uint64(p.BlockCache.Hits), uint64(p.BlockCache.Misses)
	m.CacheBytes = uint64(p.BlockCache.Size)
	m.FileReads, m.FileReadTime = uint64(d.disk.readTotals.count.Load()), time.Duration(d.disk.readTotals.time.Load())
	if d.newest != nil {
		s := d.newest.Stats()
		m.NewestHits, m.NewestMisses, m.NewestBytes = s.Hits, s.Misses, s.Bytes
	}
	m.UnflushedBytes, m.MemTableBytes = p.WAL.Size, p.MemTable.Size
	for _, level := range p.Levels {
		m.TableBytes += uint64(level.TablesSize)
		m.Tables += uint64(level.TablesCount)
		m.FlushedBytes += level.TableBytesFlushed + level.BlobBytesFlushed
		m.CompactedBytes += level.TableBytesCompacted + level.BlobBytesCompacted
	}
	m.TableBytes += p.BlobFiles.LiveSize
	m.Level0Tables = uint64(p.Levels[0].TablesCount)
	m.PendingBytes = d.pendingBytes(p)
	return m
}
