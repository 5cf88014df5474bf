// Package versiongc (internal) deletes old versions of transactions' keys from disk.
//
// When the GC safe point has moved, a Worker goes through the regions that its store leads, page by page and
// at a limited rate, so that clients hardly notice it. The deletions go through the region's log, so all
// replicas stay equal. If a region fails, because it lost its leader, was split or is busy, the next round
// tries it again.
//
// To read all keys of a large store takes hours, and a busy table must not wait for that. So each new safe
// point begins a round with two parts. First the worker reads, in all regions, only the keys that have
// changed since the previous safe point. Then it works on the backlog until the safe point moves again. The
// backlog has the regions that may have older garbage: those that this store has not led all the time, those
// with a new version, and once a day each region. The progress is saved, so a restart adds nothing to the
// backlog.
//
// A pass is a dry run on the store's own replica until it finds garbage, so other regions keep hibernating.
//
// Package kv/txn decides which versions can be deleted, and the scheduler decides when: it names a safe point
// only after every store has begun to reject readers below it.
package versiongc

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/registration"
)

const (
	// keysPerSecond is the worker's highest rate.
	keysPerSecond = 20_000
	// versionsPerSecond is its rate within a hot key, whose versions are adjacent and cheap to delete. It must
	// exceed the rate at which a key can be written.
	versionsPerSecond = 200_000
	// pageTimeout limits the time for one page, so that a region without a quorum does not delay the others.
	pageTimeout = 10 * time.Second
	// lookEvery is the interval at which the worker checks whether the safe point has moved.
	lookEvery = 5 * time.Second
	// leastBacklogPages is the number of pages that the backlog gets in each round, even if the safe point has
	// already moved again.
	leastBacklogPages = 200
)

// Pass is one pass over a region.
type Pass struct {
	// SafePoint is the GC safe point. Collected is an earlier one, and limits the pass to the keys that have
	// changed since. It is 0 in a full pass.
	SafePoint, Collected uint64
	// DryRun is set while the pass only searches for garbage.
	DryRun bool
}

// Page is the result for one part of a region.
type Page struct {
	// Visited is the number of keys, Deleted the number of their records and values that were deleted.
	Visited, Deleted int
	// Next is where the next page begins; empty means that there is none.
	Next []byte
	// HasGarbage is the result of a dry run.
	HasGarbage bool
}

// pause returns how long the worker waits after the page.
func (p Page) pause() time.Duration {
	if p.Visited == 0 { // the page has ended within its first key
		return time.Duration(p.Deleted) * time.Second / versionsPerSecond
	}
	return time.Duration(max(p.Visited, p.Deleted)) * time.Second / keysPerSecond
}

// Options configure a Worker.
type Options struct {
	// Cluster returns the scheduler's latest answer, which has the GC safe point, or nil.
	Cluster func() *registration.Cluster
	// Leading lists the regions that this store leads at present.
	Leading func() []*metapb.Region
	// Collect deletes the old versions on one page of a region.
	Collect func(ctx context.Context, r *metapb.Region, pass Pass, from []byte) (Page, error)
	// Save makes the progress durable, and Saved is its last argument before this start. Both may be nil.
	Save  func(progress []byte)
	Saved []byte
	// Sleep waits, and returns false if ctx has ended. It may be nil.
	Sleep   func(ctx context.Context, d time.Duration) bool
	Logger  *zap.Logger
	Metrics prometheus.Registerer
}

// Worker deletes old versions until Close.
type Worker struct {
	opts               Options
	safePoint, regions prometheus.Gauge
	deleted            prometheus.Counter
	cancel             context.CancelFunc
	done               sync.WaitGroup
	// progress has the regions that this store has led lately. unsaved is set if a pass has ended since Save.
	progress map[uint64]*progress
	unsaved  bool
	// previous is the safe point of the previous round, or 0.
	previous uint64
}

// Start returns a running worker.
func Start(opts Options) *Worker {
	w := New(opts)
	ctx, cancel := context.WithCancel(context.Background())
	w.cancel = cancel
	w.done.Go(func() { w.Run(ctx) })
	return w
}

// New returns a worker whose caller calls Run.
func New(opts Options) *Worker {
	if opts.Sleep == nil {
		opts.Sleep = wait.Sleep
	}
	w := &Worker{
		opts: opts, progress: decodeProgress(opts.Saved),
		safePoint: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "tikv_gcworker_autogc_safe_point", Help: "The safe point of the latest deletion of old versions.",
		}),
		regions: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "shoal_gc_regions", Help: "Regions whose old versions the present or latest pass has deleted.",
		}),
		deleted: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "shoal_gc_deleted_total", Help: "Records and values of old versions that were deleted.",
		}),
	}
	for _, p := range w.progress { // order-free: a maximum
		w.previous = max(w.previous, p.collected)
	}
	opts.Metrics.MustRegister(w.safePoint, w.regions, w.deleted)
	return w
}

// Close stops a worker that Start has returned, and waits for its end. Its last proposals may still be
// applied.
func (w *Worker) Close() {
	w.cancel()
	w.done.Wait()
}

// Run deletes old versions until ctx ends.
func (w *Worker) Run(ctx context.Context) {
	for w.opts.Sleep(ctx, lookEvery) {
		w.round(ctx)
	}
}

// round deletes the old versions of the regions that this store leads, except where this is already done.
func (w *Worker) round(ctx context.Context) {
	told := w.opts.Cluster()
	if told == nil || told.GCSafePoint == 0 {
		return
	}
	point := told.GCSafePoint
	w.safePoint.Set(float64(point))
	led := w.opts.Leading()
	w.track(led, point)
	if 0 < w.previous && w.previous < point {
		w.collectChanges(ctx, led, told)
	}
	w.previous = max(w.previous, point)
	w.collectBacklog(ctx, led, told)
	if w.unsaved && w.opts.Save != nil {
		w.opts.Save(encodeProgress(w.progress))
	}
	w.unsaved = false
}

// track creates the progress of each region that this store leads, and resets it if the region's version has
// changed. It forgets the other regions once they need a full pass anyway.
func (w *Worker) track(led []*metapb.Region, point uint64) {
	leads := make(map[uint64]bool, len(led))
	for _, r := range led {
		leads[r.Id] = true
		version := r.GetRegionEpoch().GetVersion()
		if p := w.progress[r.Id]; p == nil || p.version != version {
			w.progress[r.Id] = &progress{version: version}
		}
	}
	maps.DeleteFunc(w.progress, func(id uint64, p *progress) bool { // order-free: each region is judged alone
		return !leads[id] && p.since(point) == 0
	})
}

// collectChanges deletes the old versions of the keys that have changed since the previous round. It
// leaves the regions that consumers hold to the backlog.
func (w *Worker) collectChanges(ctx context.Context, led []*metapb.Region, told *registration.Cluster) {
	for _, r := range led {
		if told.GCPoint(r.StartKey, r.EndKey) < told.GCSafePoint {
			continue
		}
		c := &cursor{Pass{SafePoint: told.GCSafePoint, Collected: w.previous, DryRun: true}, r.StartKey}
		for state := continues; state == continues; {
			state = w.advance(ctx, r, c)
		}
	}
}

// collectBacklog brings regions up to a safe point until there is a newer one. The regions that are least
// behind come first, because their passes are the shortest.
func (w *Worker) collectBacklog(ctx context.Context, led []*metapb.Region, told *registration.Cluster) {
	points := make(map[uint64]uint64, len(led))
	for _, r := range led {
		points[r.Id] = told.GCPoint(r.StartKey, r.EndKey)
	}
	since := func(r *metapb.Region) uint64 { return w.progress[r.Id].since(points[r.Id]) }
	backlog := slices.DeleteFunc(slices.Clone(led), func(r *metapb.Region) bool { return since(r) >= points[r.Id] })
	slices.SortStableFunc(backlog, func(a, b *metapb.Region) int {
		// Among full passes, the oldest comes first. Otherwise a store that needs more than a day for them would
		// never reach its last regions.
		return cmp.Or(cmp.Compare(since(b), since(a)), cmp.Compare(w.progress[a.Id].full, w.progress[b.Id].full))
	})
	w.regions.Set(float64(len(led) - len(backlog)))
	for pages := 0; len(backlog) > 0; pages++ {
		if pages >= leastBacklogPages && w.opts.Cluster().GCSafePoint > told.GCSafePoint {
			return
		}
		r := backlog[0]
		p := w.progress[r.Id]
		if p.catchUp == nil {
			p.catchUp = &cursor{Pass{SafePoint: points[r.Id], Collected: since(r), DryRun: true}, r.StartKey}
		}
		state := w.advance(ctx, r, p.catchUp)
		if state == finished {
			p.catchUp = nil
			w.regions.Inc()
		}
		if state != continues {
			backlog = backlog[1:]
		}
	}
}

// passState is the state of a pass after a page.
type passState uint8

const (
	continues passState = iota
	finished
	failed
)

// advance performs the next page of a pass, and pauses for it.
func (w *Worker) advance(ctx context.Context, r *metapb.Region, c *cursor) passState {
	page, err := w.page(ctx, r, c)
	if err != nil {
		w.opts.Logger.Debug("old versions of a region stay until the next pass", zap.Uint64("region", r.Id), zap.Error(err))
		return failed
	}
	if c.DryRun && page.HasGarbage {
		c.DryRun = false
		return continues
	}
	w.deleted.Add(float64(page.Deleted))
	w.opts.Sleep(ctx, page.pause()) // if ctx ends, the next page fails
	if len(page.Next) > 0 {
		c.from = page.Next
		return continues
	}
	w.progress[r.Id].finish(c.Pass)
	w.unsaved = true
	return finished
}

func (w *Worker) page(ctx context.Context, r *metapb.Region, c *cursor) (Page, error) {
	if err := ctx.Err(); err != nil {
		return Page{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	return w.opts.Collect(ctx, r, c.Pass, c.from)
}
