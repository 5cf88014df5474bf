// Package ttlgc (internal) deletes expired raw values from disk.
//
// In TTL mode an expired value is invisible at once, because every read checks it against the clock, but it
// still takes space on disk. A Worker periodically scans the regions that its store leads and deletes expired
// values, by region, column family and page. It reads each page from a new snapshot and at a limited rate, so
// that clients and compactions hardly notice it.
//
// If many values have expired, the worker must keep up with the clients' writes, or the disk would only fill.
// It then pauses at most for the time that the last page took, so it still slows down on a busy store, and
// the next pass begins soon.
//
// A client may write a key again between the snapshot and the deletion. So the worker does not propose to
// delete the key, but storage.DeleteExpired: every replica deletes the key only if it has expired by the
// given second, judged in the order of the log. An acknowledged write is never deleted, and a deletion that
// finds nothing does no harm.
//
// If a region cannot be scanned, because it lost its leader, was split or is busy, the worker leaves it for
// the next pass, which then comes sooner. The package depends only on the interface of package storage.
package ttlgc

import (
	"bytes"
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// The limits of a page. Its keys fit into one raft entry, unless raftstore.raft-entry-max-size is very small.
const (
	pageRows     = 512
	pageBytes    = 1 << 20
	pageKeyBytes = 64 << 10
)

const (
	// rowsPerSecond is the worker's rate where few values have expired.
	rowsPerSecond = 10_000
	// pageTimeout limits the time for one page, so that a region without a quorum does not delay the others.
	pageTimeout = 10 * time.Second
	// soon is the delay before the first pass, and after a pass that left regions out, unless the interval ends
	// earlier.
	soon = time.Minute
	// much defines a backlog: there is one if at least 1/much of the rows have expired.
	much = 4
)

// Options configure a Worker.
type Options struct {
	Storage storage.Storage
	// Leading lists the regions that this store leads at present.
	Leading func() []*metapb.Region
	// Full, if not nil, reports whether a region belongs to a keyspace that has used up its quota (full.go).
	Full func(*metapb.Region) bool
	// Layout returns the layout of the cluster's raw values. In V1 they never expire, and a pass does nothing.
	Layout func() keyspace.Layout
	// Wall is the clock that decides which values have expired. It may lag, but must never be ahead: a deletion
	// is final.
	Wall func() time.Time
	// Interval is the time between the starts of two passes.
	Interval time.Duration
	Logger   *zap.Logger
	Metrics  prometheus.Registerer
}

// Worker deletes expired values until Close.
type Worker struct {
	opts    Options
	metrics *metrics
	cancel  context.CancelFunc
	done    sync.WaitGroup
	// due has, for each region of a full keyspace, the second from which another scan is useful.
	due map[uint64]uint64
	// quotas ticks when the regions of full keyspaces are to be checked.
	quotas *time.Ticker
	// hinted has the IDs of the regions whose hints wait or are being followed.
	hinted sync.Map
	hints  chan hint
}

// tally counts the rows, and the expired ones among them.
type tally struct{ rows, expired int }

func (t tally) plus(u tally) tally { return tally{t.rows + u.rows, t.expired + u.expired} }

// isBacklog reports whether a large share of the rows has expired.
func (t tally) isBacklog() bool { return t.expired > 0 && t.expired*much >= t.rows }

// wantsAnother reports whether so many rows had expired that the next pass must begin soon.
func (t tally) wantsAnother() bool { return t.isBacklog() && t.expired >= rowsPerSecond }

// Start returns a running worker.
func Start(opts Options) *Worker {
	ctx, cancel := context.WithCancel(context.Background())
	w := &Worker{
		opts: opts, metrics: newMetrics(opts.Metrics), cancel: cancel,
		quotas: time.NewTicker(soon), hints: make(chan hint, maxHints),
	}
	w.metrics.interval.Set(float64(opts.Interval.Milliseconds()))
	w.done.Go(func() { w.run(ctx) })
	w.done.Go(func() { w.followHints(ctx) })
	return w
}

// Close stops the worker and waits for its end. Its last proposals may still be applied.
func (w *Worker) Close() {
	w.cancel()
	w.done.Wait()
}

func (w *Worker) run(ctx context.Context) {
	timer := time.NewTimer(min(w.opts.Interval, soon))
	defer timer.Stop()
	defer w.quotas.Stop()
	for {
		select {
		case <-timer.C:
		case <-w.quotas.C:
			w.relieveFull(ctx)
			continue
		case <-ctx.Done():
			return
		}
		begin := time.Now()
		pause := w.opts.Interval
		if left, seen := w.pass(ctx); left > 0 || seen.wantsAnother() {
			pause = min(pause, soon)
		}
		timer.Reset(max(0, pause-time.Since(begin)))
	}
}

// Pass scans all regions once, now, and returns the number of regions that it could not finish.
func (w *Worker) Pass(ctx context.Context) (left int) {
	left, _ = w.pass(ctx)
	return left
}

func (w *Worker) pass(ctx context.Context) (left int, seen tally) {
	w.metrics.regions.Set(0)
	layout := w.opts.Layout()
	if layout == keyspace.V1 {
		return 0, seen
	}
	for _, r := range w.opts.Leading() {
		select {
		case <-ctx.Done():
			return left, seen
		case <-w.quotas.C: // a pass over a large store takes hours
			w.relieveFull(ctx)
		default:
		}
		s, err := w.region(ctx, r, layout, engine.DataCFs[:]...)
		seen = seen.plus(s.seen)
		if err != nil {
			left++
			w.failed(r, err)
			continue
		}
		w.metrics.regions.Inc()
	}
	return left, seen
}

func (w *Worker) failed(r *metapb.Region, err error) {
	w.metrics.actions.WithLabelValues("error").Inc()
	w.opts.Logger.Debug("expired keys of a region stay until the next pass", zap.Uint64("region", r.Id), zap.Error(err))
}

func (w *Worker) now() uint64 { return uint64(max(0, w.opts.Wall().Unix())) }

// scanned is what the worker has found in a region.
type scanned struct {
	seen tally
	// nextExpiry is the second at which the next value expires.
	nextExpiry uint64
}

// region deletes the expired values in some column families of a region.
func (w *Worker) region(ctx context.Context, r *metapb.Region, layout keyspace.Layout,
	cfs ...engine.CF,
) (scanned, error) {
	s := scanned{nextExpiry: math.MaxUint64}
	at := storage.Target{RegionID: r.Id, Epoch: r.RegionEpoch, Upkeep: true}
	part := engine.IterOptions{Lower: r.StartKey, Upper: r.EndKey}
	if layout == keyspace.V2 { // all other keys are those of transactions
		if part = rawPart(r); part.Lower == nil {
			return s, nil
		}
		cfs = []engine.CF{engine.Default}
	}
	for _, cf := range cfs {
		for from := part.Lower; ; {
			begin := time.Now()
			p, err := w.page(ctx, at, cf, engine.IterOptions{Lower: from, Upper: part.Upper}, layout)
			if err != nil {
				return s, err
			}
			s.nextExpiry = min(s.nextExpiry, p.nextExpiry)
			found := tally{p.rows, len(p.expired)}
			s.seen = s.seen.plus(found)
			if !wait.Sleep(ctx, rest(found, time.Since(begin))) {
				return s, ctx.Err()
			}
			if p.next == nil {
				break
			}
			from = p.next
		}
	}
	return s, nil
}

// rawPart returns the part of a region with raw keys of API version 2. Lower is nil if there is none.
func rawPart(r *metapb.Region) (part engine.IterOptions) {
	lower, upper := keyspace.ModeRange(keyspace.Raw)
	if bytes.Compare(r.StartKey, lower) > 0 {
		lower = r.StartKey
	}
	if len(r.EndKey) > 0 && bytes.Compare(r.EndKey, upper) < 0 {
		upper = r.EndKey
	}
	if bytes.Compare(lower, upper) < 0 {
		part.Lower, part.Upper = lower, upper
	}
	return part
}

// rest returns the pause after a page that took the given time.
func rest(found tally, took time.Duration) time.Duration {
	wait := time.Duration(found.rows)*time.Second/rowsPerSecond - took
	if found.isBacklog() {
		wait = min(wait, took)
	}
	return max(0, wait)
}

// page is a part of one region and column family.
type page struct {
	rows     int
	expired  []storage.Modify
	keyBytes int
	bytes    int
	next     []byte // where the next page begins; nil if there is none
	// nextExpiry is the least expiry of the values that stay.
	nextExpiry uint64
}

// page reads one page from a snapshot and deletes its expired values.
func (w *Worker) page(ctx context.Context, at storage.Target, cf engine.CF, part engine.IterOptions,
	layout keyspace.Layout,
) (p page, err error) {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	snap, err := storage.Snap(ctx, w.opts.Storage, at)
	if err != nil {
		return p, err
	}
	term := snap.Term()
	err = w.read(snap, cf, part, layout, &p)
	if closeErr := snap.Close(); err == nil {
		err = closeErr
	}
	if err != nil || len(p.expired) == 0 {
		return p, err
	}
	if err := w.delete(ctx, at, term, p.expired); err != nil {
		return p, err
	}
	w.metrics.actions.WithLabelValues("delete").Inc()
	w.metrics.expired.Add(float64(len(p.expired)))
	w.metrics.expiredBytes.Add(float64(p.bytes))
	return p, nil
}

// delete proposes deletions, in halves if they are too large for a raft entry.
func (w *Worker) delete(ctx context.Context, at storage.Target, term uint64, expired []storage.Modify) (err error) {
	outcome := make(chan error, 1)
	w.opts.Storage.Write(ctx, at, term, expired, func(err error) { outcome <- err })
	select {
	case err = <-outcome:
	case <-ctx.Done():
		err = ctx.Err()
	}
	var large *region.RaftEntryTooLargeError
	half := len(expired) / 2
	if half == 0 || !errors.As(err, &large) {
		return err
	}
	if err := w.delete(ctx, at, term, expired[:half]); err != nil {
		return err
	}
	return w.delete(ctx, at, term, expired[half:])
}

// read fills the page.
func (w *Worker) read(snap storage.Snapshot, cf engine.CF, part engine.IterOptions, layout keyspace.Layout,
	p *page,
) (err error) {
	now := w.now()
	p.nextExpiry = math.MaxUint64
	bound := keys.AppendBound(nil, now)
	if layout == keyspace.V2 {
		bound = keys.AppendBoundV2(nil, now)
	}
	it, err := snap.NewIterator(cf, part)
	if err != nil {
		return err
	}
	defer func() {
		if closeErr := it.Close(); err == nil {
			err = closeErr
		}
	}()
	size := 0
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		key, stored := it.Key(), it.Value()
		if p.rows == pageRows || size >= pageBytes || p.keyBytes >= pageKeyBytes {
			p.next = bytes.Clone(key)
			return nil
		}
		p.rows++
		size += len(key) + len(stored)
		_, expiry, err := keyspace.SplitValue(layout, stored)
		if err != nil {
			return err // the value does not have this layout, so nothing on the page may be deleted
		}
		if keys.Expired(expiry, now) {
			p.expired = append(p.expired, storage.Modify{
				Op: storage.DeleteExpired, CF: cf, Key: bytes.Clone(key),
				Value: bound,
			})
			p.keyBytes += len(key)
			p.bytes += len(key) + len(stored)
		} else if expiry != 0 {
			p.nextExpiry = min(p.nextExpiry, expiry)
		}
	}
	return nil
}
