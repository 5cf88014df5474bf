package pebbledb

import (
	"context"
	stderrors "errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Removing deleted data from the files. Freeing its space is not enough for that: a compaction keeps what an
// open snapshot shows, a blob file with little garbage is never rewritten, and a recycled log keeps its end.
//
// A blob file has no keys, so nothing shows whose values its garbage is. Every file with garbage is therefore
// rewritten. The manifest keeps the first and the last key of former tables. Pebble has no call that replaces
// it, so these keys stay until RemoveOldManifests after the next Open.

// erasePoll is the interval at which an erasure checks what it waits for.
const erasePoll = 200 * time.Millisecond

// Erase removes the deleted keys and values of ranges of the data's column families from tables and logs. It
// deletes nothing itself. It waits for the snapshots that are open, and fails on a full disk. It returns the
// numbers of the blob files that may still have such values, for RewriteBlobs.
func (d *DB) Erase(ctx context.Context, ranges []engine.Range) (blobs []uint64, err error) {
	if err := d.Sync(); err != nil { // the deletions of locks may be deferred
		return nil, err
	}
	if err := d.awaitSnapshots(ctx); err != nil {
		return nil, err
	}
	d.disk.retireLogs()
	// Otherwise the tombstones of the memtable, which contain keys, would share a table with the mark of
	// rewriteSpan, and pebble could move that table down without rewriting it.
	if err := d.eraseStep(ctx, d.awaitFlush); err != nil {
		return nil, err
	}
	for _, r := range ranges {
		for _, cf := range engine.DataCFs {
			s := storedRange(cf, r.Start, r.End)
			if err := d.eraseStep(ctx, func(ctx context.Context) error { return d.rewriteSpan(ctx, s) }); err != nil {
				return nil, err
			}
		}
	}
	begun := d.rewrites.begun.Load() // a rewrite in progress may copy values that are garbage by now
	err = d.await(ctx, func() (bool, error) {
		if d.rewrites.ended.Load() < begun {
			return false, nil
		}
		blobs = d.blobsWithGarbage()
		return true, nil
	})
	return blobs, err
}

// awaitFlush flushes the memtables, also empty ones.
func (d *DB) awaitFlush(ctx context.Context) error {
	flushed, err := d.pdb.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
		return d.usable()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// eraseStep runs work on the reclaimer's goroutine. Passes continue between two steps.
func (d *DB) eraseStep(ctx context.Context, work func(context.Context) error) error {
	return d.reclaim.call(ctx, func(ctx context.Context) error {
		if err := d.usable(); err != nil {
			return err
		}
		if d.disk.full.Load() {
			return errNoRoom
		}
		return work(ctx)
	})
}

// await repeats a step until it returns true.
func (d *DB) await(ctx context.Context, done func() (bool, error)) error {
	for ok := false; ; {
		if err := d.eraseStep(ctx, func(context.Context) (err error) { ok, err = done(); return err }); ok || err != nil {
			return err
		}
		select {
		case <-time.After(erasePoll):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// awaitSnapshots waits until all open snapshots show the writes so far.
func (d *DB) awaitSnapshots(ctx context.Context) error {
	var next pebble.SeqNum
	err := d.eraseStep(ctx, func(context.Context) error {
		b := d.pdb.NewBatch() // only a batch reveals the sequence number
		err := firstError(b.LogData(nil, nil), b.Commit(pebble.NoSync))
		next = b.SeqNum()
		return firstError(err, b.Close())
	})
	if err != nil {
		return err
	}
	return d.await(ctx, func() (bool, error) {
		d.pin.drop()
		open := d.pdb.Metrics().Snapshots
		return open.Count == 0 || open.EarliestSeqNum >= next, nil
	})
}

// RewriteBlobs lets pebble rewrite all blob files with garbage, until those of Erase have left the disk or
// timeout has passed. It returns those that remain, also with an error. Pebble takes the file with the most
// garbage first, so a file with little may never be chosen while large values are overwritten.
//
// An open iterator keeps the replaced files, so that their copies could fill the disk. The rewrites therefore
// pause while such files have room bytes. Only one call may run at a time.
func (d *DB) RewriteBlobs(ctx context.Context, blobs []uint64, timeout time.Duration, room int64) ([]uint64, error) {
	defer d.rewrites.allowance.Store(0)
	began := time.Now()
	err := d.await(ctx, func() (bool, error) {
		live, unused, err := d.listBlobs()
		if err != nil {
			return false, err
		}
		blobs = slices.DeleteFunc(slices.Clone(blobs), func(num uint64) bool { return !live[num] && unused[num] == 0 })
		allowance := room
		for _, size := range unused { // order-free: a sum
			allowance -= size
		}
		if !slices.ContainsFunc(blobs, func(num uint64) bool { return live[num] }) {
			allowance = 0
		}
		d.rewrites.allowance.Store(allowance)
		d.pin.drop() // or reschedule has no effect
		d.reschedule()
		return len(blobs) == 0 || time.Since(began) > timeout, nil
	})
	return blobs, err
}

// blobsWithGarbage returns the numbers of the blob files with a value to which no table refers.
func (d *DB) blobsWithGarbage() (files []uint64) {
	version, release := holdVersion(d, d.pdb.DebugCurrentVersion)
	defer release()
	referred := make(map[uint64]uint64)
	for _, level := range version.Levels {
		for t := range level.All() {
			for _, ref := range t.BlobReferences {
				referred[uint64(ref.FileID)] += ref.ValueSize
			}
		}
	}
	for file := range version.BlobFiles.All() {
		if referred[uint64(file.FileID)] < file.Physical.ValueSize {
			files = append(files, uint64(file.Physical.FileNum))
		}
	}
	return files
}

// listBlobs returns the numbers of the current version's blob files, and the sizes of the others on the disk.
// It reads the directory, because pebble leaves its metrics of replaced blob files at zero.
func (d *DB) listBlobs() (live map[uint64]bool, unused map[uint64]int64, err error) {
	live, unused = make(map[uint64]bool), make(map[uint64]int64)
	version, release := holdVersion(d, d.pdb.DebugCurrentVersion)
	for file := range version.BlobFiles.All() {
		live[uint64(file.Physical.FileNum)] = true
	}
	release()
	fs := d.opts.FS
	names, err := fs.List(d.opts.Dir)
	for _, name := range names {
		digits, found := strings.CutSuffix(name, blobSuffix)
		if num, err := strconv.ParseUint(digits, 10, 64); found && err == nil && !live[num] {
			if info, err := fs.Stat(fs.PathJoin(d.opts.Dir, name)); err == nil { // else pebble has just removed it
				unused[num] = info.Size()
			}
		}
	}
	return live, unused, err
}

// manifestCreated is pebble's callback when a new manifest is durably the current one.
func (d *DB) manifestCreated(info pebble.ManifestCreateInfo) {
	if info.Err == nil {
		d.manifest.Store(uint64(info.FileNum))
	}
}

// RemoveOldManifests removes the manifests from before Open. Pebble begins a new one with its first flush,
// and keeps the previous one only for debugging. It fails on a full disk.
func (d *DB) RemoveOldManifests(ctx context.Context) error {
	return d.eraseStep(ctx, func(ctx context.Context) error {
		if d.manifest.Load() == 0 {
			if err := d.awaitFlush(ctx); err != nil {
				return err
			}
		}
		names, err := d.opts.FS.List(d.opts.Dir)
		for _, name := range names {
			if kind, num := parseName(name); kind == manifestFile && num < d.manifest.Load() {
				if failed := d.disk.Remove(d.opts.FS.PathJoin(d.opts.Dir, name)); !stderrors.Is(failed, os.ErrNotExist) {
					err = firstError(err, failed)
				}
			}
		}
		return err
	})
}
