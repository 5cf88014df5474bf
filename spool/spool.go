// Package spool writes rows to a cluster of transactions, and keeps them on the local disk while the cluster
// cannot take them. `shoal spool` is this package behind an HTTP server.
//
// A write waits for its commit, or also for all replicas. With Any, a write that cannot be committed now is
// kept in a durable queue (package queue) and handed over later, in the order and after the pauses that
// package machine decides. A kept row never replaces a value that is newer than the time at which it was
// accepted: it goes to a file of losers instead, as does a row that the cluster refuses. Replay writes losers
// by the same rule.
//
// Each kept row ends once: handed over, or in the file of losers. The queue notes the start of every
// transaction before it commits kept rows. If the outcome of one is unknown, because the answer or the whole
// process was lost, the records of its primary key tell it before the rows are tried again.
package spool

import (
	"context"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/spool/internal/machine"
	"github.com/shoal-kv/shoal/spool/queue"
)

// Spool is an open spool. Its methods are safe for concurrent use.
type Spool struct {
	opts    Options
	queue   *queue.Queue
	metrics *metrics
	started time.Time
	rate    *rate.Limiter
	connect func(ctx context.Context) (cluster, error)
	clients *connector // nil with another cluster than that of Options.Connect

	// fresh is set until the first attempt to connect has ended, if the queue was empty. Only listen uses it.
	fresh bool
	// unwindowed are rows that were read and do not fit into the window yet. Only the pump uses them.
	unwindowed []queue.Row
	// replaying is held by a replay's transaction, and shared by those who keep rows (see ErrWaiting).
	replaying sync.RWMutex

	mu        sync.Mutex // guards the fields below
	clock     machine.Clock
	cluster   cluster // nil until the spool has connected
	machine   *machine.Machine
	window    map[uint64]queue.Row // the rows that the machine has
	oldest    uint64               // no row of window has a lower ID
	held      int                  // their bytes
	lastError error                // of the last failure that delays rows
	refusal   error                // of the last attempt to connect, if it is ErrDenied or another cluster
	estimated uint64               // the latest time of acceptance that was an estimate
	committed uint64
	warnings  warnings

	kick  chan struct{} // asks the pump to look again
	fatal chan error
	ctx   context.Context // ends with Close
	stop  context.CancelFunc
	work  sync.WaitGroup
}

// Open opens the queue in a directory and begins to hand over its rows. It does not wait for the cluster.
func Open(o Options) (*Spool, error) {
	if o.Dir == "" || o.Connect == nil {
		return nil, errors.New("a spool needs a directory, and a function that connects to the cluster")
	}
	if err := files.CheckPath(o.Dir); err != nil {
		return nil, errors.Annotate(err, "spool.Options.Dir")
	}
	if err := o.check(); err != nil {
		return nil, err
	}
	clients := &connector{open: o.Connect}
	pins, err := files.Pin(o.Dir)
	if err != nil {
		return nil, errors.Annotate(err, "the queue's directory cannot be read")
	}
	var s *Spool
	if o.keys, err = o.unlock(context.Background()); err == nil && o.keys.Outdated() {
		_, err = o.keys.Update(time.Now())
	}
	if err == nil {
		s, err = open(o, vfs.Dir{FS: vfs.OS{}, Path: o.Dir}, clients.connect)
	}
	if err != nil {
		pins.Close()
		return nil, err
	}
	s.clients = clients
	s.work.Go(func() {
		defer pins.Close()
		if err := pins.Watch(s.ctx); err != nil {
			s.queue.Fail(errors.Annotate(err, "the spool's directory"))
			s.delayed(err)
		}
	})
	return s, nil
}

// open is Open with another file system and another cluster.
func open(o Options, files vfs.Dir, connect func(ctx context.Context) (cluster, error)) (*Spool, error) {
	o.complete()
	q, err := queue.OpenWith(files, o.MaxSize, o.keys, o.Logger)
	if err != nil {
		return nil, err
	}
	if err := q.SetKeyspace(o.Keyspace); err != nil {
		q.Close()
		return nil, err
	}
	s := &Spool{
		opts: o, queue: q, started: time.Now(), connect: connect, rate: rate.NewLimiter(rate.Inf, 0),
		machine: machine.New(o.limits()), window: make(map[uint64]queue.Row),
		kick: make(chan struct{}, 1), fatal: make(chan error, 1), fresh: q.Counts().Waiting == 0,
	}
	if o.RetryRateLimit > 0 {
		s.rate = rate.NewLimiter(rate.Limit(o.RetryRateLimit), int(max(o.RetryRateLimit, o.BatchSize)))
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	if s.metrics, err = newMetrics(s, o.Registry); err != nil {
		q.Close()
		return nil, err
	}
	s.work.Go(s.listen)
	s.work.Go(s.pump)
	if o.keys != nil {
		s.work.Go(s.rotateKeys)
	}
	return s, nil
}

// Close stops the spool. Rows that wait stay on the disk for the next Open.
func (s *Spool) Close() {
	s.stop()
	s.work.Wait()
	s.queue.Close()
	if s.cluster != nil {
		s.cluster.close()
	}
	if s.clients != nil {
		s.clients.close()
	}
}

// Fatal delivers the error after which the spool accepts nothing: the disk did not sync the queue, or
// its directory is gone.
func (s *Spool) Fatal() <-chan error { return s.fatal }

// since is the monotonic clock.
func (s *Spool) since() time.Duration { return time.Since(s.started) }

// listenEvery is how often the spool requests a timestamp. Its estimate of the scheduler's time must not
// depend on the clock of this machine for long.
const listenEvery = time.Second

// silence is the time without a timestamp after which the cluster counts as unreachable.
const silence = 3 * time.Second

// listen connects to the cluster and requests timestamps until the spool stops.
func (s *Spool) listen() {
	tick := time.NewTicker(listenEvery)
	defer tick.Stop()
	for {
		switch err := s.hear(); {
		case err == nil || s.ctx.Err() != nil:
		case lasting(err), isForeign(err):
			s.delayed(err)
		default:
			s.delayed(errors.Annotate(err, "the scheduler does not answer"))
		}
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
	}
}

func (s *Spool) hear() (err error) {
	s.mu.Lock()
	c := s.cluster
	s.mu.Unlock()
	was := s.reachable()
	if c == nil || was == nil && c.replaced(s.ctx) {
		if c, err = s.reconnect(c); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(s.ctx, silence)
	defer cancel()
	_, err = s.timestamp(ctx, c)
	if err == nil && was == nil {
		s.mu.Lock()
		s.refusal = nil
		s.machine.ResumeAll()
		s.mu.Unlock()
		s.wake()
	}
	return err
}

// timestamp requests a timestamp and remembers when it arrived.
func (s *Spool) timestamp(ctx context.Context, c cluster) (uint64, error) {
	ts, err := c.timestamp(ctx)
	if err == nil {
		s.heard(ts)
	}
	return ts, err
}

func (s *Spool) heard(ts uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clock.Hear(ts, s.since())
}

// reachable returns the cluster, or nil if its scheduler has not answered lately.
func (s *Spool) reachable() cluster {
	s.mu.Lock()
	defer s.mu.Unlock()
	if silent, ever := s.clock.Silent(s.since()); !ever || silent > silence {
		return nil
	}
	return s.cluster
}

// unreachable returns the reason why reachable returns nil.
func (s *Spool) unreachable() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refusal != nil {
		return s.refusal
	}
	return errors.New("the scheduler does not answer")
}

// now estimates the scheduler's time.
func (s *Spool) now() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clock.Now(s.since(), time.Now().UnixMilli())
}

// delayed records why rows have to wait.
func (s *Spool) delayed(err error) {
	s.mu.Lock()
	isNew := s.warnings.admit(err.Error(), s.since())
	s.lastError = err
	s.mu.Unlock()
	if isNew {
		s.opts.Logger.Warn("rows have to wait", zap.Error(err))
	}
	if failed := s.queue.Failed(); failed != nil && s.ctx.Err() == nil {
		select {
		case s.fatal <- failed:
		default:
		}
	}
}

// wake makes the pump look again.
func (s *Spool) wake() {
	select {
	case s.kick <- struct{}{}:
	default:
	}
}
