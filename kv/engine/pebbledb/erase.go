package pebbledb

import (
	"context"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Removing deleted data from the files. Freeing its space is not enough for that: a compaction keeps what an
// open snapshot shows, a blob file with little garbage is never rewritten, and a recycled log keeps its end.
//
// A blob file has no keys, so nothing shows whose values its garbage is. Every file with garbage is therefore
// rewritten. The manifest keeps the first and the last key of former tables: pebble replaces it only at a
// start or when it is large, and keeps the previous one.

const (
	// erasePoll is the interval at which Erase checks what it waits for.
	erasePoll = 200 * time.Millisecond
	// blobPatience limits the rewrites of one Erase. Pebble takes the file with the most garbage first, so a
	// file with little may never have its turn while large values are overwritten.
	blobPatience = 3 * time.Minute
)

// Erase removes the deleted keys and values of ranges of the data's column families from tables, blob files
// and logs. It deletes nothing itself. It waits for the snapshots that are open, and fails on a full disk.
// left is the number of blob files that may still have such values after blobPatience. Only one call may run
// at a time.
func (d *DB) Erase(ctx context.Context, ranges []engine.Range) (left int, err error) {
	if err := d.awaitSnapshots(ctx); err != nil {
		return 0, err
	}
	d.disk.retireLogs() // rewriteSpan flushes, which removes them
	for _, r := range ranges {
		for _, cf := range engine.DataCFs {
			s := span{appendKey(nil, cf, r.Start), appendEnd(nil, cf, r.End)}
			if err := d.eraseStep(ctx, func(ctx context.Context) error { return d.rewriteSpan(ctx, s) }); err != nil {
				return 0, err
			}
		}
	}
	return d.eraseBlobs(ctx)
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
func (d *DB) await(ctx context.Context, done func() bool) error {
	for ok := false; ; {
		if err := d.eraseStep(ctx, func(context.Context) error { ok = done(); return nil }); ok || err != nil {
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
	return d.await(ctx, func() bool {
		d.pin.drop()
		open := d.pdb.Metrics().Snapshots
		return open.Count == 0 || open.EarliestSeqNum >= next
	})
}

// eraseBlobs lets pebble rewrite the blob files that have garbage now, and returns how many it has left out.
func (d *DB) eraseBlobs(ctx context.Context) (left int, err error) {
	r := &d.rewrites
	var files []uint64
	begun := r.begun.Load() // a rewrite in progress may copy values that are garbage by now
	err = d.await(ctx, func() bool {
		if r.ended.Load() < begun {
			return false
		}
		files = d.blobsWithGarbage()
		return true
	})
	if err != nil || len(files) == 0 {
		return 0, err
	}
	r.erasing.Store(true)
	defer r.erasing.Store(false)
	began := time.Now()
	err = d.await(ctx, func() bool {
		d.reschedule()
		files = d.presentBlobs(files)
		return len(files) == 0 || time.Since(began) > blobPatience
	})
	return len(files), err
}

// blobsWithGarbage returns the sorted numbers of the blob files with a value to which no table refers.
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
	slices.Sort(files)
	return files
}

// presentBlobs returns those of such numbers whose files are neither rewritten nor removed.
func (d *DB) presentBlobs(files []uint64) (present []uint64) {
	version, release := holdVersion(d, d.pdb.DebugCurrentVersion)
	defer release()
	for file := range version.BlobFiles.All() {
		if i, found := slices.BinarySearch(files, uint64(file.Physical.FileNum)); found {
			present = append(present, files[i])
		}
	}
	slices.Sort(present)
	return present
}
