package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/shoal-kv/shoal/kv/feed"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/sim/world"
)

// feeds runs a store's change feeds in events: the product's machine, with small pages, whose snapshots are
// taken and delivered late.
type feeds struct {
	s *store
	m *feed.Machine
	// passing are the reports that the apply worker has not passed on yet, although their writes are in the
	// engine.
	passing []apply.Observed
	reports []apply.Observed
	calls   []func(now time.Duration)
	// stepping is set while a step is planned.
	stepping bool
	streams  uint64
	rng      *rand.Rand
}

// feedTick is how often feeds look for new pairs. maxFeedLag is the longest delay of each of their steps, and
// maxBusyLag that of the apply worker's reports and of the pages that are read.
const (
	feedTick   = 100 * time.Millisecond
	maxFeedLag = 50 * time.Millisecond
	maxBusyLag = 500 * time.Millisecond
)

func newFeeds(s *store) *feeds {
	limits := feed.DefaultLimits()
	limits.Page, limits.Pages = 600, 2
	f := &feeds{s: s, m: feed.New(limits), rng: s.c.w.Rand(fmt.Sprintf("%s/feeds/%d", s.p.Name, s.lives))}
	f.tick()
	return f
}

func (f *feeds) now() time.Duration { return time.Duration(f.s.p.Monotonic()) }

// observed receives the reports of the apply worker. They may arrive much later than their writes reach the
// engine.
func (f *feeds) observed(reports []apply.Observed) {
	if f.passing = append(f.passing, reports...); len(f.passing) > len(reports) {
		return // they arrive with the earlier ones
	}
	f.muchLater(func() {
		f.reports, f.passing = append(f.reports, f.passing...), nil
		f.wake()
	})
}

// muchLater is for work that waits while the store is busy.
func (f *feeds) muchLater(do func()) {
	delay := maxFeedLag
	if world.Chance(f.rng, 0.3) {
		delay = maxBusyLag
	}
	f.s.p.After(world.Between(f.rng, 0, delay), do)
}

func (f *feeds) call(input func(now time.Duration)) {
	f.calls = append(f.calls, input)
	f.wake()
}

func (f *feeds) wake() {
	if !f.stepping {
		f.stepping = true
		f.later(f.step)
	}
}

func (f *feeds) later(do func()) {
	f.s.p.After(world.Between(f.rng, 0, maxFeedLag), func() { do(); f.s.pump() })
}

// step passes the waiting inputs to the machine, like feeds.step in kv/server/cdc.
func (f *feeds) step() {
	f.stepping = false
	reports, calls := f.reports, f.calls
	f.reports, f.calls = nil, nil
	f.s.c.must(f.m.Observed(f.now(), reports))
	for _, input := range calls {
		input(f.now())
	}
	for again := true; again; again = f.m.Pending() {
		e := f.m.Effects()
		for _, o := range e.Observe {
			f.s.st.Observe(o.RegionID, o.Observe)
		}
		for _, q := range e.Pages {
			f.later(func() { f.readPage(q) })
		}
		for _, in := range e.Incomplete {
			snap, err := f.s.front.storage.Local(in.RegionID)
			if err == nil {
				err = feed.Complete(snap, in, f.safePoint)
				f.s.c.must(snap.Close())
			}
			if err != nil {
				f.m.Failed(in, err)
			}
		}
		f.m.Deliver(f.now())
	}
}

func (f *feeds) safePoint() uint64 { return f.s.safePoint }

func (f *feeds) readPage(q *feed.PageRequest) {
	var page *feed.Page
	snap, err := f.s.front.storage.Local(q.RegionID)
	if err == nil {
		page, err = feed.ReadPage(snap, q, f.safePoint)
		f.s.c.must(snap.Close())
	}
	f.muchLater(func() { f.call(func(now time.Duration) { f.m.PageRead(now, q, page, err) }) })
}

// tick lets time pass as long as the store lives. The pairs at the end of a run are not announced (pair).
func (f *feeds) tick() {
	f.s.p.After(feedTick, func() {
		f.call(func(now time.Duration) {
			f.m.Tick(now, f.s.c.txns.closed > 0, f.pair, f.s.st.View, f.s.safePoint)
		})
		f.tick()
	})
}

// moved means that a region has a new pair. f is nil in a run without a watcher.
func (f *feeds) moved(regionID uint64) {
	if f != nil {
		f.call(func(now time.Duration) { f.m.Moved(now, []uint64{regionID}, f.pair, f.s.st.View) })
	}
}

// demand means that the client of a stream waits for a timestamp to be resolved.
func (f *feeds) demand(stream, ts uint64) {
	f.call(func(now time.Duration) { f.s.front.closer.demand(f.m.Demand(now, stream, ts, f.s.st.View), ts) })
}

// open returns a new stream for a client. The client's last one has ended.
func (f *feeds) open(last uint64) uint64 {
	f.streams++
	id := f.streams
	f.call(func(now time.Duration) {
		f.m.Close(now, last)
		f.m.Open(now, id)
	})
	return id
}

// take returns all messages that wait for a client.
func (f *feeds) take(id uint64) (got []*feed.Message) {
	for f.m.Waits(id) {
		msg, err := f.m.Take(id)
		f.s.c.must(err)
		if msg != nil {
			got = append(got, msg)
		}
	}
	f.wake()
	return got
}

// pair returns the latest closed timestamp of a region that the store has heard. At the end of a run no
// transaction is in progress, and no client ends the locks that are left. Then everything up to the present
// time is closed at the last applied index.
func (f *feeds) pair(regionID uint64) (p feed.Pair, ok bool) {
	x := f.s.c.txns
	if x.closed == 0 {
		heard, n, ok := f.s.front.closer.replicas.Pair(regionID)
		return feed.Pair{Index: heard.Index, Timestamp: heard.Timestamp, Version: heard.Version, Heard: n}, ok
	}
	for _, s := range f.s.c.stores {
		if r := s.regionOnDisk(regionID); r != nil && r.RegionEpoch.Version >= p.Version {
			p.Version, p.Index = r.RegionEpoch.Version, max(p.Index, s.appliedIndex(regionID))
		}
	}
	p.Timestamp, p.Heard = x.closed, uint64(f.now())
	return p, true
}
