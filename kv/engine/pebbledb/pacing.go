package pebbledb

import (
	"sync"
	"sync/atomic"

	"github.com/shoal-kv/shoal/internal/wait"
)

// Flushes and compactions can rest between their blocks (Options.Paced), so that they take a small and steady
// share of the CPU time. They must still keep up with the writes, or memtables and the tables of level 0
// would pile up until the engine stops writes.
//
// A flush has the time in which the next memtable fills. If that memtable ends earlier, because it is full or
// must be flushed, no flush rests until a later one ends after all flushes.
//
// Compactions rest less with each sublevel of level 0, so they settle at the lowest speed that keeps up. That
// also saves work: more tables gather during a slow compaction, and the next one rewrites the lower levels
// once for all of them. The price is that a read may have to search each sublevel.

// The length of a rest is a multiple of the work before it, the rest factor.
const (
	flushRestFactor, surveyRestFactor = 8, 8
	// Compactions have restFactorPerSublevel for each sublevel that level 0 has less than unpacedSublevels.
	restFactorPerSublevel, unpacedSublevels = 3, 12
	// Their rests are besideFlush times as long during a flush, so that the sum of both shares varies little.
	besideFlush = 3
	// urgentRestFactor is the greatest factor of work for which something may be waiting.
	urgentRestFactor = 3
)

// pacing is the state of these rests.
type pacing struct {
	// wanted is Options.Paced.
	wanted               func() bool
	flushes, compactions pacedWork
	// behind is set if the last memtable has ended during a flush.
	behind atomic.Bool
	// forced is set if the last flush began with less than 7/8 of a full memtable. Such a flush is usually
	// forced, and an ingest or a store that lacks memory may be waiting for it.
	forced atomic.Bool
}

// pacedWork is the writing of tables and blob files, either by flushes or by compactions.
type pacedWork struct {
	restFactor func() int
	// files counts the open files.
	files atomic.Int64
	// mu is held during a rest, so all files rest together. With a pacer for each file, a table would take the
	// rests of its blob file for work.
	mu    sync.Mutex
	pacer wait.Pacer
}

// beginFile counts a new file. The time in which no file was open is no work.
func (w *pacedWork) beginFile() {
	if w.files.Add(1) == 1 {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.pacer = wait.Pacer{}
	}
}

func (w *pacedWork) endFile() { w.files.Add(-1) }

// rests reports whether background work rests. On a full disk it never does, because it may free space.
func (d *disk) rests() bool { return d.pacing.wanted != nil && d.pacing.wanted() && !d.full.Load() }

// paceSurvey is called between the pieces of an estimate of garbage, on the goroutine of reclaim.go.
func (d *DB) paceSurvey() {
	if d.disk.rests() {
		d.reclaim.pacer.Step(func() int { return surveyRestFactor })
	}
}

// pace precedes each block of a flush or compaction.
func (d *disk) pace(w *pacedWork) {
	if !d.rests() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pacer.Step(w.restFactor)
}

// endMemTable is called when the engine begins a new memtable.
func (p *pacing) endMemTable() { p.behind.Store(p.flushes.files.Load() > 0) }

// beginFlush is called with the bytes that a flush reads, and the size of a full memtable.
func (p *pacing) beginFlush(bytes uint64, full int) { p.forced.Store(bytes < uint64(full)*7/8) }

func (p *pacing) restFactorOfFlushes() int {
	switch {
	case p.behind.Load():
		return 0
	case p.forced.Load():
		return urgentRestFactor
	}
	return flushRestFactor
}

// restFactorOfCompactions must not be called before the engine is open. Level 0 shows neither deleted data
// nor the garbage in blob files, so compactions that may have to free these never rest for long.
func (d *DB) restFactorOfCompactions() int {
	sublevels := len(d.pdb.DebugCurrentVersion().L0SublevelFiles)
	factor := restFactorPerSublevel * max(0, unpacedSublevels-sublevels)
	if d.writesBlobs.Load() || d.disk.reclaiming.Load() {
		return min(factor, urgentRestFactor)
	}
	if d.disk.pacing.flushes.files.Load() > 0 {
		return besideFlush * factor
	}
	return factor
}
