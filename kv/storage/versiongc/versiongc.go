// Package versiongc (internal) deletes old versions of transactions' keys from disk.
//
// When the GC safe point has moved, a Worker goes through the regions that its store leads, page by page and
// at a limited rate, so that clients hardly notice it. The deletions go through the region's log, so all
// replicas stay equal. If a region fails, because it lost its leader, was split or is busy, the next pass
// tries it again.
//
// After one full pass over a region, later passes read only the keys that have changed since the previous
// safe point. A bulk load or a merge adds older records, and changes the region's version, so a full pass
// follows. So does one after a failure, and in a store that has not led the region in its previous pass.
//
// Package kv/txn decides which versions can be deleted, and the scheduler decides when: it names a safe point
// only after every store has begun to reject readers below it.
package versiongc

import (
	"context"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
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
	// fullPassEvery: one of so many passes over a region reads all keys, by default one a day. It finds the
	// records that late rollbacks have written below the safe point.
	fullPassEvery = 480
)

// Pass is one pass over a region.
type Pass struct {
	// SafePoint is the GC safe point. Collected is that of the previous pass, or 0 if this one must read all
	// keys.
	SafePoint, Collected uint64
}

// progress describes the last complete pass over a region.
type progress struct {
	safePoint, version uint64
	// partial is the number of passes since the last full one.
	partial int
}

// next returns the following pass over a region, and the progress after it.
func (p progress) next(r *metapb.Region, safePoint uint64) (Pass, progress) {
	version := r.GetRegionEpoch().GetVersion()
	if p.safePoint == 0 || p.version != version || p.partial+1 == fullPassEvery {
		return Pass{SafePoint: safePoint}, progress{safePoint, version, 0}
	}
	return Pass{SafePoint: safePoint, Collected: p.safePoint}, progress{safePoint, version, p.partial + 1}
}

// Page is the result for one part of a region.
type Page struct {
	// Visited is the number of keys, Deleted the number of their records and values that were deleted.
	Visited, Deleted int
	// Next is where the next page begins; empty means that there is none.
	Next []byte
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
	// SafePoint returns the GC safe point, or 0 if there is nothing to delete.
	SafePoint func() uint64
	// Leading lists the regions that this store leads at present.
	Leading func() []*metapb.Region
	// Collect deletes the old versions on one page of a region.
	Collect func(ctx context.Context, r *metapb.Region, pass Pass, from []byte) (Page, error)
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
	// collected has the progress of each region that this store leads.
	collected map[uint64]progress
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
		opts: opts, collected: make(map[uint64]progress),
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
		w.pass(ctx)
	}
}

// pass deletes the old versions of the regions that this store leads, except where this is already done.
func (w *Worker) pass(ctx context.Context) {
	point := w.opts.SafePoint()
	if point == 0 {
		return
	}
	before := w.collected
	w.collected = make(map[uint64]progress)
	w.safePoint.Set(float64(point))
	w.regions.Set(0)
	for _, r := range w.opts.Leading() {
		done := before[r.Id]
		if done.safePoint < point {
			var pass Pass
			pass, done = done.next(r, point)
			if err := w.region(ctx, r, pass); err != nil {
				w.opts.Logger.Debug("old versions of a region stay until the next pass", zap.Uint64("region", r.Id), zap.Error(err))
				continue
			}
		}
		w.collected[r.Id] = done
		w.regions.Inc()
	}
}

func (w *Worker) region(ctx context.Context, r *metapb.Region, pass Pass) error {
	for from := r.StartKey; ; {
		p, err := w.page(ctx, r, pass, from)
		if err != nil {
			return err
		}
		w.deleted.Add(float64(p.Deleted))
		if !w.opts.Sleep(ctx, p.pause()) {
			return ctx.Err()
		}
		if len(p.Next) == 0 {
			return nil
		}
		from = p.Next
	}
}

func (w *Worker) page(ctx context.Context, r *metapb.Region, pass Pass, from []byte) (Page, error) {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	return w.opts.Collect(ctx, r, pass, from)
}
