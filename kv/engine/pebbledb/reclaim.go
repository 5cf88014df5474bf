package pebbledb

import (
	"context"
	stderrors "errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
)

// Freeing the space of deleted data. Pebble flushes and compacts by the bytes that are written, and a delete
// writes almost none. So a tombstone over gigabytes would stay in the memtable or at level 0 until enough
// other data follows, and on a full disk none can follow.
//
// Therefore one goroutine makes a pass soon after deletes, ingests and flushes. It estimates the deleted
// bytes (garbage.go), flushes the memtable if its tombstones free enough, and compacts the tables that hold
// much garbage. Pebble then removes or rewrites the blob files. The goroutine sleeps when nothing is left to
// do, unless it may have postponed garbage while compactions rest. Nothing tells it when these rests end.

const (
	// reclaimDelay is the least time between two passes.
	reclaimDelay = 2 * time.Second
	// surveyShare limits the estimates to 1/surveyShare of one core, however many tables there are.
	surveyShare = 100
	// maxGarbage is the share of garbage above which a table is compacted, and blob files are rewritten.
	// leastGarbage is the number of bytes that are worth a flush or a compaction.
	maxGarbage, leastGarbage = 0.2, 4 << 20
	// The same on a full disk.
	maxGarbageIfFull, leastGarbageIfFull = 0.05, 64 << 10
	// longLogIfFull is the size from which the log is flushed on a full disk.
	longLogIfFull = 1 << 20
)

// reclaimer is the state of that goroutine.
type reclaimer struct {
	wake  chan struct{}
	calls chan func(context.Context)
	stop  context.CancelFunc
	done  chan struct{}
	// thorough is set during Compact.
	thorough atomic.Bool
	// deletes counts the deleted keys since the last flush of a pass.
	deletes [engine.NumCFs]atomic.Uint64
	sample  unflushedDeletes
	dead    deadSteps
	// roomy is set while the disk has room for much garbage.
	roomy atomic.Bool

	// Only the goroutine uses the other fields. notes has what is known of tables, by their id.
	notes map[uint64]*tableNote
	// surveyed is the duration of the last estimate.
	surveyed time.Duration
	tooLarge tooLarge
	// exempt is the size by which exemptMemTables has enlarged the cache.
	exempt int
}

// tooLarge describes the last compaction that found no room. Each attempt writes until the disk is full, so
// those of at least this size wait, for longer after each failure.
type tooLarge struct {
	output uint64
	pause  time.Duration
	until  time.Time
}

// longestRoomPause limits that wait, because other programs may free space.
const longestRoomPause = 30 * time.Second

func (l *tooLarge) excludes(t *table) bool { return t.output >= l.output && time.Now().Before(l.until) }

func (l *tooLarge) add(t *table) {
	if !time.Now().Before(l.until) {
		l.pause = min(max(2*l.pause, compactionPause), longestRoomPause)
	}
	l.output, l.until = t.output, time.Now().Add(l.pause)
}

// tableNote is what the passes have learned of a table.
type tableNote struct {
	deletions []deletion
	read      bool
	// large has the size of the large values that the table deletes, by the id of their table; nil if unknown.
	large map[uint64]uint64
	// failed is set if the table's compaction has found damage. It is not tried again.
	failed bool
}

// soon requests a pass.
func (r *reclaimer) soon() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// garbageLimits returns the share and the number of bytes from which garbage is freed.
func (d *DB) garbageLimits() (share float64, least uint64) {
	if d.disk.full.Load() || d.reclaim.thorough.Load() {
		return maxGarbageIfFull, leastGarbageIfFull
	}
	return maxGarbage, leastGarbage
}

// SetFull sets whether the disk is full. The engine then frees even little garbage, and keeps its logs short.
func (d *DB) SetFull(full bool) {
	if d.disk.full.Swap(full) != full {
		d.reclaim.soon()
	}
}

func (d *DB) startReclaimer() {
	r := &d.reclaim
	ctx, stop := context.WithCancel(context.Background())
	r.stop, r.done, r.calls = stop, make(chan struct{}), make(chan func(context.Context))
	r.soon() // for the garbage of earlier starts
	go func() {
		defer close(r.done)
		var due <-chan time.Time
		for wake := r.wake; ; {
			d.exemptMemTables()
			select {
			case <-wake:
				wake, due = nil, time.After(max(reclaimDelay, surveyShare*r.surveyed))
			case <-due:
				if wake, due = r.wake, nil; d.reclaimPass(ctx) {
					r.soon()
				}
			case call := <-r.calls:
				call(ctx)
			case <-ctx.Done():
				return
			}
		}
	}()
}

func (r *reclaimer) close() {
	r.stop()
	<-r.done
}

// call runs work on the goroutine. The context of work ends with ctx, and when the engine is closed.
func (r *reclaimer) call(ctx context.Context, work func(context.Context) error) error {
	result := make(chan error, 1)
	select {
	case r.calls <- func(open context.Context) {
		both, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(open, cancel)()
		result <- work(both)
	}:
		return <-result
	case <-r.done:
		return engine.ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// reclaimPass makes one pass, and reports whether another one must follow.
func (d *DB) reclaimPass(ctx context.Context) (again bool) {
	r := &d.reclaim
	full := d.disk.full.Load()
	// Short-lived data is deleted all the time, and a busy engine soon drops its tables as a whole.
	if d.usable() != nil || d.opts.ShortLived && !full && !d.restDetector.resting.Load() {
		return false
	}
	d.surveyLocks(ctx)
	d.pin.drop()
	if full {
		d.disk.dropSpare()
	}
	d.reschedule() // the limit for garbage in blob files may have fallen
	began, all := time.Now(), d.levels()
	flush := d.worthFlushing(all)
	doomed, incomplete := d.survey(all)
	r.surveyed = time.Since(began)
	d.disk.reclaiming.Store(len(doomed) > 0)
	if flush {
		for cf := range r.deletes {
			r.deletes[cf].Store(0)
		}
		if err := d.Flush(); err != nil {
			d.opts.Logger.Warn("cannot flush to free space", zap.String("dir", d.opts.Dir), zap.Error(err))
		}
	}
	d.compactTables(ctx, doomed)
	blocked := d.unblockRewrites(ctx)
	scanned := !full && d.compactForScans(ctx)
	return full || scanned || flush || incomplete || blocked || len(doomed) > 0
}

// reschedule makes pebble look for a compaction, which it does when its oldest snapshot is closed.
func (d *DB) reschedule() { _ = d.pdb.NewSnapshot().Close() }

// worthFlushing reports whether a flush would free enough: of the tables, or on a full disk of the log.
func (d *DB) worthFlushing(all levels) bool {
	deletions := joined(d.unflushed.deletedRanges())
	for cf := range engine.NumCFs {
		if keys := d.reclaim.deletes[cf].Load(); keys > 0 {
			deletions = append(deletions, deletion{Range: storedRange(cf, nil, nil), keys: keys})
		}
	}
	g := garbage{}
	for i := range deletions {
		d.addGarbage(g, all, &deletions[i], 0, math.MaxUint64)
	}
	_, least := d.garbageLimits()
	return len(g.worthCompacting(0, least)) > 0 || d.unflushedLargeGarbage(all) >= least ||
		d.disk.full.Load() && d.pdb.Metrics().WAL.Size >= longLogIfFull
}

// survey returns the tables that must be compacted. incomplete is set if some tombstones were left out:
// pebble has not counted them yet, or a snapshot still shows the data that they delete.
func (d *DB) survey(all levels) (doomed []*table, incomplete bool) {
	r, g, snapshots := &d.reclaim, garbage{}, d.pdb.Metrics().Snapshots
	notes := make(map[uint64]*tableNote)
	var deleters []*table
	for _, t := range slices.Concat(all...) {
		note := r.notes[t.id]
		if note == nil {
			note = new(tableNote)
		}
		notes[t.id] = note
		if t.cut {
			g[t] = t.bytes // see rewrites.go
		}
		switch {
		case t.level == len(all)-1 || t.counted && t.deletes == 0: // pebble drops tombstones of the last level
			continue
		case !t.counted || snapshots.Count > 0 && snapshots.EarliestSeqNum <= t.newest:
			incomplete = true
			continue
		case !note.read:
			var err error
			note.deletions, err = d.deletionsOf(t)
			note.read = err == nil || isDamage(err)
		}
		for i := range note.deletions {
			d.addGarbage(g, all, &note.deletions[i], t.level, t.newest)
		}
		deleters = append(deleters, t)
	}
	r.notes = notes
	incomplete = d.addLargeGarbage(g, all, deleters) || incomplete
	share, least := d.garbageLimits()
	return slices.DeleteFunc(g.doomed(all, share, least), func(t *table) bool { return notes[t.id].failed }), incomplete
}

// doomed returns the tables whose garbage is worth their compaction, and the cut ones at any price.
func (g garbage) doomed(all levels, share float64, least uint64) []*table {
	tables := g.worthCompacting(share, least)
	if tables == nil {
		tables = slices.DeleteFunc(slices.Concat(all...), func(t *table) bool { return !t.cut })
	}
	for _, t := range tables {
		t.output = g.output(all, t)
	}
	return slices.DeleteFunc(tables, func(t *table) bool { return !t.cut && !g.affordable(all, t, share) })
}

// compactTables compacts each table with all others in its span. One table at a time needs little space.
func (d *DB) compactTables(ctx context.Context, tables []*table) {
	r := &d.reclaim
	for _, t := range tables {
		if ctx.Err() != nil {
			return
		}
		if r.tooLarge.excludes(t) {
			continue
		}
		if !slices.ContainsFunc(d.levels().within(t.Range), func(o *table) bool { return o.id == t.id }) {
			continue // it was compacted together with an earlier one
		}
		compact := d.compactSpan
		if t.cut {
			compact = d.rewriteSpan
		}
		switch err := compact(ctx, t.Range); {
		case isDamage(err):
			r.notes[t.id].failed = true
		case stderrors.Is(err, errNoRoom): // a smaller one may fit, and make room for this one
			r.tooLarge.add(t)
		case err != nil: // the others would fail too; the next pass tries again
			return
		default:
			r.tooLarge = tooLarge{}
		}
	}
}

// errNoRoom ends a compaction of the engine's own.
var errNoRoom = errors.NewNoStackError("the disk has no room for a compaction: delete more data, or free space on the disk")

// compactSpan compacts the tables of a span down to the last level.
func (d *DB) compactSpan(ctx context.Context, s keyrange.Range) error {
	// Pebble repeats a compaction that has found no space until its context ends.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	d.disk.onNoRoom.Store(&cancel)
	d.disk.noRoomAt.Store(0)
	err := d.pdb.Compact(ctx, s.Start, s.End, false)
	switch {
	case stderrors.Is(err, context.Canceled):
		return context.Cause(ctx)
	case isDamage(err):
		d.damage.forgetFailing() // level 0 did not need this compaction
	}
	return readError(firstError(err, d.fault.err()))
}

// rewriteSpan is compactSpan, but also rewrites tables of the last level that no other table overlaps. Pebble
// compacts that level only together with one above it. So rewriteSpan first deletes the span's range keys, a
// kind of key that the engine never writes.
func (d *DB) rewriteSpan(ctx context.Context, s keyrange.Range) error {
	s = wholePrefixes(s)
	if err := d.pdb.RangeKeyDelete(s.Start, s.End, pebble.NoSync); err != nil {
		return err
	}
	return d.compactSpan(ctx, s)
}

// compactPoll is the interval at which Compact checks whether blob files are still being rewritten.
const compactPoll = 50 * time.Millisecond

// Compact rewrites all tables without their deleted and overwritten data, and then the blob files with
// garbage. What open snapshots show stays. The engine serves reads and writes meanwhile. If ctx ends, the
// part that is done stays compacted.
func (d *DB) Compact(ctx context.Context) error {
	return d.reclaim.call(ctx, func(ctx context.Context) error {
		if err := d.usable(); err != nil {
			return err
		}
		d.reclaim.thorough.Store(true)
		d.disk.reclaiming.Store(true)
		defer d.reclaim.soon() // which ends reclaiming
		defer d.reclaim.thorough.Store(false)
		for _, piece := range d.levels().pieces() {
			d.pin.drop()
			if err := d.rewriteSpan(ctx, piece); err != nil {
				return err
			}
		}
		d.disk.dropSpare()
		return d.awaitRewrites(ctx)
	})
}

// Reclaim drops the data of a deleted range from the tables, however little it is. The passes leave a table
// alone if it has little garbage.
func (d *DB) Reclaim(ctx context.Context, start, end []byte) error {
	return d.reclaim.call(ctx, func(ctx context.Context) error {
		if err := d.usable(); err != nil {
			return err
		}
		d.disk.reclaiming.Store(true)
		defer d.reclaim.soon() // which ends reclaiming
		for _, cf := range engine.DataCFs {
			d.pin.drop()
			if err := d.compactSpan(ctx, storedRange(cf, start, end)); err != nil {
				return err
			}
		}
		return nil
	})
}

// pieces divides all keys at the tables of the last level.
func (l levels) pieces() (list []keyrange.Range) {
	from := appendKey(nil, 0, nil)
	for i, t := range l[len(l)-1] {
		if i > 0 {
			list, from = append(list, keyrange.Range{Start: from, End: t.Start}), t.Start
		}
	}
	return append(list, keyrange.Range{Start: from, End: appendEnd(nil, engine.NumCFs-1, nil)})
}

// awaitRewrites waits until the blob files have little garbage. Writes add garbage all the time, so it waits
// for at most one rewrite of each file.
func (d *DB) awaitRewrites(ctx context.Context) error {
	limit := d.rewrites.done.Load() + d.pdb.Metrics().BlobFiles.LiveCount
	for d.rewrites.done.Load() < limit {
		blobs := d.pdb.Metrics().BlobFiles
		if float64(blobs.ReferencedValueSize) >= (1-maxGarbageIfFull)*float64(blobs.ValueSize) {
			break
		}
		if d.unblockRewrites(ctx) {
			return errors.New("a blob file is damaged, and none is rewritten until its data is rebuilt or deleted")
		}
		if d.disk.lacksRoomToCompact() {
			return errNoRoom
		}
		d.pin.drop()
		d.reschedule()
		select {
		case <-time.After(compactPoll):
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := d.usable(); err != nil {
			return err
		}
	}
	return nil
}
