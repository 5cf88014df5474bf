package pebbledb

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb/osfs"
)

// Compression is the format of table blocks. The log is never compressed.
type Compression uint8

// The formats.
const (
	// Fastest is the default: MinLZ, or Snappy on arm64, where that is faster. Its CPU cost is lower than the
	// gain in cache and disk. Each block names its format, so every machine can read both.
	Fastest Compression = iota
	// NoCompression suits data that is usually deleted before a compaction, such as a raft log.
	NoCompression
)

// Options configures one engine. Every field except Dir has a useful zero value, chosen for three stores with
// two engines each on one small machine.
type Options struct {
	// Dir holds the engine's files. Open creates it if it is missing.
	Dir string
	// FS is the file system; nil means that of the operating system. Tests use one that crashes or fails.
	FS vfs.FS
	// Logger receives the engine's messages; nil discards them.
	Logger *zap.Logger
	// OnFatal is called once, with the failure that poisoned the engine. The engine may hold locks, so OnFatal
	// must not block and must not call the engine. It may be nil.
	OnFatal func(error)
	// OnRest is called with true when almost nothing is written any more, before the engine returns memory, and
	// with false when that ends. It must not block and must not use the engine. It may be nil.
	OnRest func(resting bool)
	// MakeRoom is called when a write finds the disk full. It reports whether to try again; see room.go. It must
	// not use the engine. It may be nil.
	MakeRoom func() bool
	// MayCompact is called from time to time while a compaction writes. If it returns false, the compaction ends
	// without an effect, and is repeated later. It must not use the engine. It may be nil.
	MayCompact func() bool
	// MayReclaim replaces MayCompact for compactions that free space; see room.go. It may be nil.
	MayReclaim func() bool
	// FileReads observes the reads that may wait for the disk, except sequential ones. It may be nil.
	FileReads FileReads

	// BlockCacheBytes limits the cache of table blocks. The default is 128 MiB. The frequently read data must
	// fit into it.
	BlockCacheBytes int64
	// NewestCacheBytes limits the cache of newest changes, which serves the scans of transactions. 0 means none.
	NewestCacheBytes int
	// DeferredBytes is the size of the repeatable commits after which their deferred writes reach pebble. It
	// limits their memory, and the work that a crash causes. 0 means that no write is deferred.
	DeferredBytes int
	// MemTableBytes is the size at which a memtable is flushed. The default is 16 MiB. Larger ones save
	// compactions, and lengthen the start after a crash. A new engine starts with smaller ones.
	MemTableBytes int
	// MaxMemTables is the number of memtables that may be filled while one is flushed; then writes wait. The
	// default is 8.
	MaxMemTables int
	// Cores is the number of cores of the process, from which the number of concurrent compactions follows.
	Cores int
	// MaxOpenFiles limits the number of open tables. The default is 1000.
	MaxOpenFiles int
	// LogBytesPerSync is the number of bytes after which the kernel starts to write the log back in the
	// background, so that a later sync has less to write. The default is 512 KiB. It does not affect durability.
	LogBytesPerSync int
	// SeldomSynced suits an engine that is rarely synced. Its log is written in large pieces, and has none of
	// the preallocated space that makes syncs cheaper.
	SeldomSynced bool
	// ShortLived is for data that is soon deleted and hardly ever read from tables, such as a raft log. Its
	// tables gather at level 0: once they are compacted, most of their content is deleted and not copied.
	ShortLived bool
	// Compression is the format of table blocks.
	Compression Compression
	// NoBlobFiles makes SeparateValues do nothing. Compactions move the values of existing blob files back into
	// tables.
	NoBlobFiles bool
	// UnsafeNoSync acknowledges writes before they are on disk. A crash of the machine then loses acknowledged
	// writes, and a crash of the process may. It is for tests that do not concern durability.
	UnsafeNoSync bool
	// SurviveDamage keeps the engine running when a table is damaged; see damage.go. Without it damage poisons
	// the engine.
	SurviveDamage bool
	// OnDamage receives the range that a damaged table covers in each column family. It is called when the
	// damage is found, and repeatedly while it is found again. It must not block and must not use the engine. It
	// needs SurviveDamage.
	OnDamage func(map[engine.CF]engine.Range)
}

// withDefaults fills in missing options, or returns an error for an invalid one.
func (o Options) withDefaults() (Options, error) {
	if o.Dir == "" {
		return o, errors.New("pebbledb: no directory given")
	}
	if err := files.CheckPath(o.Dir); err != nil {
		return o, errors.Annotate(err, "pebbledb")
	}
	if o.BlockCacheBytes < 0 || o.MemTableBytes < 0 || o.MaxMemTables < 0 || o.MaxOpenFiles < 0 || o.LogBytesPerSync < 0 {
		return o, errors.New("pebbledb: sizes must not be negative")
	}
	if o.Compression > NoCompression {
		return o, errors.Errorf("pebbledb: unknown compression %d", o.Compression)
	}
	if o.FS == nil {
		o.FS = osfs.Default
	}
	if o.OnRest == nil {
		o.OnRest = func(bool) {}
	}
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	setDefault(&o.BlockCacheBytes, 128<<20)
	setDefault(&o.MemTableBytes, 16<<20)
	setDefault(&o.MaxMemTables, 8)
	setDefault(&o.MaxOpenFiles, 1000)
	setDefault(&o.LogBytesPerSync, 512<<10)
	return o, nil
}

func setDefault[T int | int64](v *T, def T) {
	if *v == 0 {
		*v = def
	}
}

// The size of the pairs in a table's block, before compression. A point read that misses the cache reads and
// decompresses one block, so flushes and compactions write small ones. The tables of snapshots have larger
// blocks, because a transfer has a cost for each (docs/internals/decisions.md#snapshots-are-tables).
const tableBlock, snapshotBlock = 4 << 10, 16 << 10

// diskFormat is the format that the engine writes. Its log distinguishes a torn end from damage, and its
// tables have a footer with a checksum. The format is pinned: opening a directory raises it to this format,
// and a build whose pebble does not know the format cannot open the directory. It is the format of release
// 0.1.0.
//
// Rule: an update of pebble does not change diskFormat. A later release may raise it, one release after the
// first whose pebble reads the new format, and only in a cluster whose upgrade to that release is finished: a
// Closing feature in proto/feature decides, and DB.RatchetFormatMajorVersion raises it. So a store can always
// return to its previous release.
const diskFormat = pebble.FormatValueSeparation

// shortLivedTables is the number of overlapping tables at level 0 from which short-lived data is compacted.
// For other data this number is two. A read may have to search each of these tables.
const shortLivedTables = 8

// baseLevelBytes returns the size of the base level, into which level 0 is compacted. Each such compaction
// rewrites the whole base level, so that level must not be much larger than the two memtables of its input.
// But the smaller it is, the more often the levels below rewrite each pair. It also bounds the space of
// overwritten pairs in a small store, because each of its pairs may have an old version in the last level.
func (o Options) baseLevelBytes() int64 { return int64(max(2*o.MemTableBytes, 16<<20)) }

// fastest is pebble's profile of this name, but with Snappy for the blocks of blob files. MinLZ decodes a
// block that ends with a long repetition, such as padding, twenty times slower. In a table, other data
// follows.
var fastest = func() sstable.CompressionProfile {
	p := *sstable.FastestCompression
	p.ValueBlocks = sstable.SnappyCompression.ValueBlocks
	return p
}()

// pebble converts the options. Options that are not set here have pebble's defaults.
func (o Options) pebble(d *DB) *pebble.Options {
	po := &pebble.Options{
		FS:                 d.disk,
		FormatMajorVersion: diskFormat,
		Comparer:           comparer(),
		Cache:              pebble.NewCache(o.BlockCacheBytes),
		MemTableSize:       uint64(o.MemTableBytes),
		// Tables may pile up at level 0, because stopping writes would stop every region of the store.
		MemTableStopWritesThreshold: o.MaxMemTables,
		L0CompactionThreshold:       4,
		L0StopWritesThreshold:       64,
		CompactionConcurrencyRange:  d.concurrentCompactions,
		MaxOpenFiles:                o.MaxOpenFiles,
		WALBytesPerSync:             o.LogBytesPerSync,
		Cleaner:                     newCleaner(pebble.ArchiveCleaner.Clean),
		Logger:                      pebbleLog{d},
		EventListener: &pebble.EventListener{
			BackgroundError: d.backgroundFailed, DataCorruption: d.tableDamaged,
			CompactionBegin: d.compacting, CompactionEnd: d.compacted,
			BlobFileRewriteBegin: d.rewriting, BlobFileRewriteEnd: d.rewritten,
			ManifestCreated: d.manifestCreated,
			WALCreated:      func(pebble.WALCreateInfo) { d.reclaim.soon() }, // with it comes a new memtable
			FlushEnd: func(info pebble.FlushInfo) {
				d.flushed(info)
				d.unflushed.drop(&info)
				d.reclaim.sample.drop(&info)
				d.reclaim.soon()
			},
			BlobFileCreated: func(pebble.BlobFileCreateInfo) { d.writesBlobs.Store(true) },
			WriteStallBegin: func(info pebble.WriteStallBeginInfo) {
				d.stalls.Add(1)
				o.Logger.Warn("engine stops writes", zap.String("dir", o.Dir), zap.String("reason", info.Reason))
			},
		},
	}
	if o.ShortLived {
		po.L0CompactionThreshold = 2 * shortLivedTables // pebble begins at half of it
	} else {
		// A flush writes one blob file, not eight: blob files are never joined, and each takes a file descriptor.
		// The tables of the other levels have pebble's sizes.
		po.TargetFileSizes[0], po.TargetFileSizes[1] = 16<<20, 4<<20
		po.LBaseMaxBytes = o.baseLevelBytes()
	}
	compression := &fastest
	if o.Compression == NoCompression {
		compression = sstable.NoCompression
	}
	scheduler := newCompactions()
	scheduler.held = func() bool { return !d.checked.Load() || d.disk.lacksRoomToCompact() }
	po.Experimental.CompactionScheduler = scheduler
	po.Experimental.ValueSeparationPolicy = d.separation
	po.BlockPropertyCollectors = []func() pebble.BlockPropertyCollector{collectTimestamps}
	po.Levels[0].BlockSize, po.Levels[0].IndexBlockSize = tableBlock, 64<<10 // most tables need one index block
	setFilters(po)
	po.Levels[0].Compression = func() *sstable.CompressionProfile { return compression }
	po.EnsureDefaults()
	return po
}

// pebbleLog receives pebble's own messages. Fatalf must not end the process: it poisons the engine and
// returns, and pebble's code continues with the error.
type pebbleLog struct{ d *DB }

func (l pebbleLog) Infof(format string, args ...any) {
	if l.d.opts.Logger.Core().Enabled(zap.DebugLevel) {
		l.d.opts.Logger.Debug(fmt.Sprintf(format, args...), zap.String("dir", l.d.opts.Dir))
	}
}

func (l pebbleLog) Errorf(format string, args ...any) {
	l.d.opts.Logger.Warn(fmt.Sprintf(format, args...), zap.String("dir", l.d.opts.Dir))
}

func (l pebbleLog) Fatalf(format string, args ...any) { l.d.fault.fail(errors.Errorf(format, args...)) }
