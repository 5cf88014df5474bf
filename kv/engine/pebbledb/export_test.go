package pebbledb

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/engine"
)

// SetL0Patience replaces L0Patience.
func (d *DB) SetL0Patience(timeout time.Duration) {
	d.damage.mu.Lock()
	defer d.damage.mu.Unlock()
	d.damage.timeout = timeout
}

// SeparateValuesFrom is SeparateValues for values of another size.
func (d *DB) SeparateValuesFrom(size int) { d.separated.Store(int64(size)) }

// EndCompactionPause ends the pause after a compaction that has found no space.
func (d *DB) EndCompactionPause() {
	d.disk.noRoomAt.Store(0)
	_ = d.reclaim.call(context.Background(), func(context.Context) error {
		d.reclaim.tooLarge = tooLarge{}
		return nil
	})
}

// HoldCompactions sets whether compactions wait instead of beginning.
func (d *DB) HoldCompactions(hold bool) { d.checked.Store(!hold) }

// CompactionWaits reports whether pebble has chosen a compaction that waits for its permission.
func (d *DB) CompactionWaits() bool {
	waits, _ := d.pdb.GetWaitingCompaction()
	return waits
}

// UsualCompactions returns how many compactions pebble may run at the same time without a backlog.
func (d *DB) UsualCompactions() int {
	usual, _ := d.popts.CompactionConcurrencyRange()
	return usual
}

// Settled makes one pass, and reports whether the engine has nothing more to do.
func (d *DB) Settled() bool {
	before := d.pdb.DebugCurrentVersion()
	done := false
	_ = d.reclaim.call(context.Background(), func(ctx context.Context) error {
		// Pebble drops the tombstones of the last level once it has counted them, and no metric shows a count in
		// progress.
		uncounted := func(t *table) bool { return !t.counted }
		done = !d.reclaimPass(ctx) && !slices.ContainsFunc(slices.Concat(d.levels()...), uncounted)
		return nil
	})
	d.reschedule()
	m := d.pdb.Metrics()
	return done && !d.CompactionWaits() && m.Compact.NumInProgress+m.Flush.NumInProgress == 0 &&
		m.Table.InitialStatsCollectionComplete && m.Table.PendingStatsCollectionCount == 0 &&
		before == d.pdb.DebugCurrentVersion()
}

// Rewrites returns the number of rewrites of blob files, and whether they are blocked.
func (d *DB) Rewrites() (done uint64, blocked bool) {
	return d.rewrites.done.Load(), d.rewrites.blocker.Load() != nil
}

// BareIterator opens an iterator without a snapshot, which would keep an idle engine from scheduling.
func (d *DB) BareIterator() (io.Closer, error) { return d.pdb.NewIter(nil) }

// FlushNow returns when the memtables are flushed.
func (d *DB) FlushNow() error { return d.pdb.Flush() }

// SuspectAll makes the next ingests heal their ranges, as if a table over all keys were damaged.
func (d *DB) SuspectAll() {
	spans := make(map[engine.CF]engine.Range)
	widen(spans, nil, nil)
	d.damage.mu.Lock()
	defer d.damage.mu.Unlock()
	d.damage.tables[d.opts.Dir] = &damagedTable{spans: spans}
}
