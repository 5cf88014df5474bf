package pebbledb

import (
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Large values apart from their keys. Flushes write them to blob files, and the tables refer to them, so that
// compactions copy keys and references only. When enough of the values in blob files is garbage, pebble
// copies the others to new blob files. Ingested tables hold their values until the first compaction.

const (
	// separatedFrom is the size from which a value is kept apart from its key.
	separatedFrom = 4 << 10
	// maxGarbage is the share of garbage in the blob files above which pebble rewrites them.
	maxGarbage = 0.2
	// maxBlobDepth is the number of overlapping blob files that a table may refer to. A compaction that would
	// exceed it copies the values. That limits the references that pebble keeps in memory, and the number of
	// files. A lower limit makes scans no faster, because each large value is read on its own anyway.
	maxBlobDepth = 1000
	// rewritePause is the time without rewrites after damage was found in a blob file. Pebble would try the same
	// file again and again.
	rewritePause = 10 * time.Minute
)

var _ engine.ValueSeparator = (*DB)(nil)

// SeparateValues keeps large values apart from now on.
func (d *DB) SeparateValues() { d.separated.Store(separatedFrom) }

// separation is pebble's policy. Pebble asks for it before each compaction.
func (d *DB) separation() pebble.ValueSeparationPolicy {
	from := int(d.separated.Load())
	p := pebble.ValueSeparationPolicy{
		Enabled: from > 0, MinimumSize: max(from, 1), MaxBlobReferenceDepth: maxBlobDepth, TargetGarbageRatio: maxGarbage,
	}
	if at := d.damage.blobAt.Load(); at != 0 && time.Now().UnixNano()-at < int64(rewritePause) {
		p.TargetGarbageRatio = 1 // never
	}
	return p
}

// concurrentCompactions returns how many compactions may run without a backlog, and with one. Two can keep up
// with the writes of two cores. Pebble rewrites a blob file only if it may start a compaction and no other is
// due, and does not count garbage in blob files as backlog. With one compaction at a time, that garbage would
// grow for as long as the writes last.
func (d *DB) concurrentCompactions() (usual, most int) {
	if d.writesBlobs.Load() {
		return 2, 2
	}
	return 1, 2
}
