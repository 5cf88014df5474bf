package pebbledb

import (
	stderrors "errors"
	"os"

	"github.com/cockroachdb/pebble/v2"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Large values apart from their keys. Flushes write them to blob files, and the tables refer to them, so that
// compactions copy keys and references only. When enough of the values in blob files is garbage, pebble
// copies the others to new blob files. Ingested tables hold their values until the first compaction.

const (
	// separatedFrom is the size from which a value is kept apart from its key.
	separatedFrom = 4 << 10
	// maxBlobDepth is the number of overlapping blob files that a table may refer to. A compaction that would
	// exceed it copies the values. That limits the references that pebble keeps in memory, and the number of
	// files. A lower limit makes scans no faster, because each large value is read on its own anyway.
	maxBlobDepth = 1000
	// maxBlobGarbage replaces maxGarbage for blob files while the engine is written to and the disk has room. A
	// rewrite then copies one byte for each byte that it frees, instead of four.
	maxBlobGarbage = 0.5
)

var _ engine.ValueSeparator = (*DB)(nil)

// SeparateValues keeps large values apart from now on, unless the options forbid it.
func (d *DB) SeparateValues() {
	if !d.opts.NoBlobFiles {
		d.separated.Store(separatedFrom)
	}
}

// SetRoomy sets whether the disk has room for as much garbage as data.
func (d *DB) SetRoomy(roomy bool) { d.reclaim.roomy.Store(roomy) }

// separation is pebble's policy. Pebble asks for it before each compaction.
func (d *DB) separation() pebble.ValueSeparationPolicy {
	from := int(d.separated.Load())
	share, _ := d.garbageLimits()
	if share == maxGarbage && d.reclaim.roomy.Load() && !d.restDetector.resting.Load() {
		share = maxBlobGarbage
	}
	if d.rewrites.allowance.Load() > 0 {
		share = 0
	}
	p := pebble.ValueSeparationPolicy{
		Enabled: from > 0, MinimumSize: max(from, 1), MaxBlobReferenceDepth: maxBlobDepth, TargetGarbageRatio: share,
	}
	if d.rewrites.blocker.Load() != nil {
		p.TargetGarbageRatio = 1 // never
	}
	return p
}

// concurrentCompactions returns how many compactions may run without a backlog, and with one. They may use
// half of the cores, but at least two run. Pebble rewrites a blob file only if it may start a compaction and
// no other is due, and does not count garbage in blob files as backlog. Without one more compaction, that
// garbage would grow for as long as the writes last. On a full disk, a compaction that finds no space must
// not keep those from running that free some.
func (d *DB) concurrentCompactions() (usual, most int) {
	most = max(2, d.opts.Cores/2)
	if d.writesBlobs.Load() || d.disk.reclaiming.Load() {
		return most/2 + 1, most
	}
	return most / 2, most
}

// checkBlobFiles returns an error if a blob file of the manifest is missing. Pebble checks only its tables,
// and would panic at the first read of that file.
func (d *DB) checkBlobFiles() error {
	version, release := holdVersion(d, d.pdb.DebugCurrentVersion) // so pebble deletes none of its files
	defer release()
	for file := range version.BlobFiles.All() {
		path := d.opts.FS.PathJoin(d.opts.Dir, file.Physical.FileNum.String()+blobSuffix)
		_, err := d.opts.FS.Stat(path)
		if err == nil {
			continue
		}
		if stderrors.Is(err, os.ErrNotExist) {
			return errors.Errorf("%s is missing, and holds values of the engine", path)
		}
		return err
	}
	d.checked.Store(true)
	return nil
}
