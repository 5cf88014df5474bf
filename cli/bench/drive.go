package bench

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/internal/wait"
)

// workload defines the operations of a run.
type workload interface {
	// kinds returns the names of the kinds of operation, in display order.
	kinds() []string
	// client makes the actor of one client.
	client(id int) actor
}

// actor is one client: it draws an operation, then does it.
type actor interface {
	// draw chooses operation n of the run and returns its kind. It is called for every number that this client
	// takes, even if the operation is never done.
	draw(n uint64) (kind int)
	// do performs the operation that was drawn last.
	do(ctx context.Context) error
}

// driver runs the clients. They take the numbers of their operations from one shared counter.
//
// In an open loop the number of clients also limits the concurrent operations. While all clients wait for
// answers, an operation that becomes due waits for the first free client, and this wait is part of its
// latency. Operations that have not begun at the end are never sent. They count with the time that they have
// waited so far, which is less than the true latency, and are reported as a backlog.
type driver struct {
	Options
	record *recorder
	began  time.Time
	next   atomic.Uint64 // the number of the next operation
	begun  atomic.Uint64
	// from and until limit the measured time, relative to began; 0 while not known yet.
	from, until atomic.Int64
	over        chan struct{} // closed when until is set
	clients     sync.WaitGroup
	cancels     []context.CancelFunc // each cancels one client's operations
}

func newDriver(o Options, w workload) *driver {
	return &driver{Options: o, record: newRecorder(o.Clients, w.kinds()), over: make(chan struct{})}
}

// start starts the clients.
func (d *driver) start(w workload) {
	d.began = time.Now()
	for id := range d.Clients {
		// A shared context would be a lock that all clients take for each operation.
		ctx, cancel := context.WithCancel(context.Background())
		d.cancels = append(d.cancels, cancel)
		c := w.client(id)
		d.clients.Go(func() { d.run(ctx, id, c) })
	}
}

// measure marks the end of the warm-up.
func (d *driver) measure() { d.from.Store(d.now()) }

// end ends the run: operations that have not begun are never sent.
func (d *driver) end() {
	d.until.Store(d.now())
	close(d.over)
}

// join waits for the operations under way, however long they take, because they are part of the measurement.
// Only after the end of ctx does it cancel them.
func (d *driver) join(ctx context.Context) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.clients.Wait()
	}()
	finishes(ctx, done, cancelAfter)
	for _, cancel := range d.cancels {
		cancel()
	}
	<-done
}

// now returns the time since the run began; it is never 0.
func (d *driver) now() int64 { return max(1, int64(time.Since(d.began))) }

// due returns the time at which operation n should begin, relative to began.
func (d *driver) due(n uint64) time.Duration {
	return time.Duration(float64(n) / d.Rate * float64(time.Second))
}

// backlog returns how many operations are due and have not begun.
func (d *driver) backlog(now time.Duration) int64 {
	if d.Rate == 0 {
		return 0
	}
	if until := time.Duration(d.until.Load()); until > 0 {
		now = min(now, until)
	}
	return max(0, int64(math.Ceil(now.Seconds()*d.Rate))-int64(d.begun.Load()))
}

func (d *driver) run(ctx context.Context, id int, c actor) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		ended := d.until.Load() > 0
		n := d.next.Add(1) - 1
		begin := time.Since(d.began)
		if d.Rate > 0 {
			begin = d.due(n)
			d.await(timer, begin)
		}
		until := time.Duration(d.until.Load())
		switch {
		case until > 0 && (d.Rate == 0 || begin >= until):
			return
		case ended: // this operation was due before the end, but it is too late to send it
			if kind := c.draw(n); d.measured(begin) {
				d.record.unsent(id, kind, until-begin)
			}
			continue
		}
		d.begun.Add(1)
		kind := c.draw(n)
		err := c.do(ctx)
		now := time.Since(d.began)
		d.record.done(id, outcome{kind: kind, took: now - begin, err: err, due: d.measured(begin), ended: d.measured(now)})
	}
}

// await waits until the given time or the end of the run.
func (d *driver) await(timer *time.Timer, at time.Duration) {
	wait := at - time.Since(d.began)
	if wait <= 0 {
		return
	}
	timer.Reset(wait)
	select {
	case <-timer.C:
	case <-d.over:
	}
}

// measured reports whether a time lies in the measured part.
func (d *driver) measured(at time.Duration) bool {
	from, until := time.Duration(d.from.Load()), time.Duration(d.until.Load())
	return from > 0 && at >= from && (until == 0 || at < until)
}

// drive runs a loaded workload: first the warm-up, then the measured part. If ctx ends, it stops early and
// returns the measurements so far.
func drive(ctx context.Context, o Options, w workload, servers *servers) *Result {
	d, usage := newDriver(o, w), servers.locate()
	d.start(w)
	watching, stop := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	if o.Progress != nil {
		watcher.Go(func() { d.watch(watching, newScreen(o.Progress)) })
	}
	wait.Sleep(ctx, o.Warmup)
	before := servers.counters()
	usage.begin()
	d.measure()
	wait.Sleep(ctx, o.Duration)
	d.end()
	cpu, memory, after := usage.end(), usage.memory(), servers.counters()
	d.join(ctx)
	stop()
	watcher.Wait()
	r := newResult(o, time.Duration(d.until.Load()-d.from.Load()), d.record)
	r.spent(cpu, memory, after.since(before, syncMetric))
	r.Cost.Raft = after.workSince(before, r.Total.Operations)
	return r
}
