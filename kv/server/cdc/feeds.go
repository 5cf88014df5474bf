package cdc

import (
	"context"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/feed"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/server/closedts"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// Source has the regions of a store for its change feeds.
type Source interface {
	// Observe begins or ends the reports about a region, which arrive at Feeds.Observed.
	Observe(regionID uint64, o apply.Observe)
	// View returns the published view of a region, or nil.
	View(regionID uint64) *machine.RegionView
	// Local returns a snapshot of the region's data on this store, which the caller closes.
	Local(regionID uint64) (storage.Snapshot, error)
}

// Feeds is the shell of the feed.Machine: it owns the machine's goroutine, its queue of reports, the readers
// of pages, and the clients' streams. Create it with NewFeeds.
type Feeds struct {
	source Source
	closed *closedts.Service
	// safePoint returns the txn safe point, and oldestHeld what replaces it for the consumers of a keyspace.
	safePoint  func() uint64
	oldestHeld func(keyspace.Space) uint64
	// wall is the clock that decides which raw values have expired.
	wall func() time.Time
	// allowed reports whether a feed may continue, which depends on the restrictions of keyspaces. reviewed are
	// those for which the feeds were reviewed last; only the machine's goroutine uses it.
	restrictions *commands.Restrictions
	allowed      func(*feed.Request) error
	reviewed     *commands.KeyspaceTable
	logger       *zap.Logger
	limits       feed.Limits
	wake         chan struct{}
	done         chan struct{}
	running      sync.WaitGroup
	gatherer     gatherer
	inputs       feedInputs

	mu       sync.Mutex // guards the fields below
	machine  *feed.Machine
	streams  map[uint64]feedStream
	lastID   uint64
	watching map[uint64]func() // ends the frequent pairs of a region
}

// feedStream is a client's stream. waiting wakes its sender, and stalled its handler.
type feedStream struct {
	waiting, stalled chan struct{}
	client, watcher  string
}

// feedInputs are the queued inputs of the machine.
type feedInputs struct {
	mu      sync.Mutex
	reports []apply.Observed
	bytes   int
	// limit bounds the memory of the reports. Beyond it, the reports of a region are dropped, and lost names the
	// region with its observer.
	limit int
	lost  map[uint64]uint64
	calls []func(m *feed.Machine, now time.Duration)
	// demands has the newest timestamp for which a client waits, by stream.
	demands map[uint64]uint64
}

// feedTick is the interval at which the machine's timeouts are checked while there are streams.
const feedTick = 100 * time.Millisecond

// NewFeeds returns the shell of a store's feeds. New must follow before the first stream. A quarter of
// the memory is for reports that the machine has not received.
func NewFeeds(limits feed.Limits, wall func() time.Time, oldestHeld func(keyspace.Space) uint64, logger *zap.Logger,
) *Feeds {
	f := &Feeds{
		logger: logger, limits: limits, wall: wall, wake: make(chan struct{}, 1), done: make(chan struct{}),
		streams: make(map[uint64]feedStream), watching: make(map[uint64]func()),
		inputs: feedInputs{limit: limits.Memory / 4, lost: make(map[uint64]uint64), demands: make(map[uint64]uint64)},
	}
	f.gatherer.wake, f.oldestHeld = f.signal, oldestHeld
	limits.Memory -= limits.Memory / 4
	f.machine = feed.New(limits)
	return f
}

func (f *Feeds) start() {
	f.closed.Subscribe(func(regions []uint64) {
		f.call(func(m *feed.Machine, now time.Duration) { m.Moved(now, regions, f.pair, f.source.View) })
	})
	f.running.Go(f.run)
}

// Close ends the feeds. The streams must have ended.
func (f *Feeds) Close() {
	if f.closed != nil {
		f.closed.Subscribe(nil)
	}
	close(f.done)
	f.running.Wait()
}

func (f *Feeds) signal() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// Observed receives the reports about observed regions, on the apply worker. It never waits: if the machine
// is too far behind, it drops the reports about a region, and the region's feeds end.
func (f *Feeds) Observed(reports []apply.Observed) {
	f.inputs.add(reports)
	f.gatherer.reported()
}

func (in *feedInputs) add(reports []apply.Observed) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, o := range reports {
		if len(o.Write) > 0 && in.bytes > 0 && in.bytes+len(o.Write) > in.limit {
			in.lost[o.RegionID] = o.Observer
		}
		if in.lost[o.RegionID] != o.Observer {
			in.bytes += len(o.Write)
			in.reports = append(in.reports, o)
		}
	}
}

// call makes the machine's goroutine call input.
func (f *Feeds) call(input func(m *feed.Machine, now time.Duration)) {
	f.inputs.mu.Lock()
	f.inputs.calls = append(f.inputs.calls, input)
	f.inputs.mu.Unlock()
	f.signal()
}

// demand means that the client of a stream waits for a timestamp to be resolved. Demands that the machine has
// not received yet are merged, so a client cannot fill the queue with them.
func (f *Feeds) demand(stream, ts uint64) {
	in := &f.inputs
	in.mu.Lock()
	before, queued := in.demands[stream]
	in.demands[stream] = max(before, ts)
	in.mu.Unlock()
	if queued {
		return
	}
	f.call(func(m *feed.Machine, now time.Duration) {
		in.mu.Lock()
		ts := in.demands[stream]
		delete(in.demands, stream)
		in.mu.Unlock()
		f.closed.Demand(m.Demand(now, stream, ts, f.source.View), ts)
	})
}

func (in *feedInputs) take() (reports []apply.Observed, lost map[uint64]uint64,
	calls []func(*feed.Machine, time.Duration),
) {
	in.mu.Lock()
	defer in.mu.Unlock()
	reports, calls, lost = in.reports, in.calls, in.lost
	in.reports, in.calls, in.bytes = nil, nil, 0
	if len(lost) > 0 {
		in.lost = make(map[uint64]uint64)
	}
	return reports, lost, calls
}

// run passes inputs to the machine until Close.
func (f *Feeds) run() {
	began := time.Now()
	var alarm <-chan time.Time // nil without streams
	for {
		tick := false
		select {
		case <-f.wake:
		case <-alarm:
			alarm, tick = nil, true
		case <-f.done:
			return
		}
		f.step(time.Since(began), tick)
		f.mu.Lock()
		if len(f.streams) == 0 {
			alarm = nil
		} else if alarm == nil {
			alarm = time.After(feedTick)
		}
		f.mu.Unlock()
	}
}

// step passes the waiting inputs to the machine, and performs its effects.
func (f *Feeds) step(now time.Duration, tick bool) {
	reports, lost, calls := f.inputs.take()
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.machine.Observed(now, reports); err != nil {
		f.logger.Error("a change feed cannot read an applied write", zap.Error(err))
	}
	for id, observer := range lost {
		f.machine.Lost(now, id, observer)
	}
	for _, call := range calls {
		call(f.machine, now)
	}
	if table := f.restrictions.Table(); table != f.reviewed {
		f.reviewed = table
		f.machine.Review(now, f.allowed)
	}
	if tick {
		f.machine.Tick(now, false, f.pair, f.source.View, f.safePoint())
	}
	for again := true; again; again = f.machine.Pending() {
		f.perform(f.machine.Effects())
		f.machine.Deliver(now)
	}
	for id, s := range f.streams {
		if f.machine.Stalled(id) {
			wakeStream(s.stalled)
		} else if f.machine.Waits(id) {
			wakeStream(s.waiting)
		}
	}
}

// pair returns the latest pair of a region, if this store knows one.
func (f *Feeds) pair(regionID uint64) (feed.Pair, bool) {
	p, heard, ok := f.closed.Pair(regionID)
	return feed.Pair{Index: p.Index, Timestamp: p.Timestamp, Version: p.Version, Heard: heard}, ok
}

func wakeStream(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// perform performs the machine's orders. It does not hold the lock while it reads.
func (f *Feeds) perform(e feed.Effects) {
	for _, o := range e.Observe {
		if o.End {
			f.watching[o.RegionID]()
			delete(f.watching, o.RegionID)
		} else {
			f.watching[o.RegionID] = f.closed.Watch(o.RegionID)
		}
		f.source.Observe(o.RegionID, o.Observe)
	}
	for _, q := range e.Pages {
		f.running.Go(func() { f.readPage(q) })
	}
	for _, in := range e.Incomplete {
		f.mu.Unlock()
		err := f.read(in.RegionID, func(snap storage.Snapshot) error { return feed.Complete(snap, in, f.safePoint) })
		f.mu.Lock()
		if err != nil {
			f.machine.Failed(in, err)
		}
	}
}

func (f *Feeds) readPage(q *feed.PageRequest) {
	var page *feed.Page
	q.Now = uint64(f.wall().Unix())
	err := f.read(q.RegionID, func(snap storage.Snapshot) (err error) {
		page, err = feed.ReadPage(snap, q, func() uint64 { return f.oldest(q.Request()) })
		return err
	})
	f.call(func(m *feed.Machine, now time.Duration) {
		m.PageRead(now, q, page, err)
		if err == nil && page.Last { // the next pair of an idle region may be far away
			m.Moved(now, []uint64{q.RegionID}, f.pair, f.source.View)
		}
	})
}

// oldest returns the oldest checkpoint that a feed may have.
func (f *Feeds) oldest(q *feed.Request) uint64 {
	if q.Held {
		return f.oldestHeld(keyspace.SpaceOf(q.Start, q.Keyspace))
	}
	return f.safePoint()
}

func (f *Feeds) read(regionID uint64, use func(storage.Snapshot) error) error {
	snap, err := f.source.Local(regionID)
	if err != nil {
		return err
	}
	err = use(snap)
	if closed := snap.Close(); err == nil {
		err = closed
	}
	return err
}

// open adds the stream of a client.
func (f *Feeds) open(client, watcher string) (id uint64, s feedStream) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastID++
	id, s = f.lastID, feedStream{make(chan struct{}, 1), make(chan struct{}, 1), client, watcher}
	f.streams[id] = s
	f.call(func(m *feed.Machine, now time.Duration) { m.Open(now, id) })
	return id, s
}

func (f *Feeds) close(id uint64) {
	f.mu.Lock()
	delete(f.streams, id)
	f.mu.Unlock()
	f.call(func(m *feed.Machine, now time.Duration) { m.Close(now, id) })
}

// send sends what the machine has for a stream, until ctx ends.
func (f *Feeds) send(ctx context.Context, id uint64, waiting <-chan struct{},
	send func(*cdcpb.ChangeDataEvent) error,
) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-waiting:
		}
		for {
			msg, err := f.take(id)
			if err != nil {
				return err
			}
			if msg == nil {
				break
			}
			if err := send(changeData(msg)); err != nil {
				return err
			}
		}
	}
}

func (f *Feeds) take(id uint64) (*feed.Message, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	msg, err := f.machine.Take(id)
	if f.machine.Pending() {
		f.signal() // the stream has room for the next page
	}
	return msg, err
}
