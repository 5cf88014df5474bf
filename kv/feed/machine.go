// Package feed (internal) decides what the change feeds of a store send. A feed is one registration of a
// client: it sends the changes of a region, or of a part of it, after a checkpoint.
//
// Feed (feed.go) is the state of one feed. Machine has all feeds of the store, and the queues of the clients'
// streams. It starts no goroutine, and reads no clock and no disk. Its shell in package cdc passes on what
// the apply machine reports about observed regions (apply.Observed), reads pages and values from snapshots
// with the functions of this package, and sends what Take returns. After each input the shell must
//
//	Effects    perform the orders: observe regions, read pages
//	Complete   read the values that the changes lack (values.go)
//	Deliver    move the changes to the queues of the streams
//
// Only Take may be called between these steps. A stream has one queue for rows, resolved timestamps and
// errors, so that none of them overtakes another.
package feed

import (
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/fair"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// Limits bound the memory and the work of a store's feeds.
type Limits struct {
	// Memory limits the size of all queues. Beyond it, the region with the most bytes loses its feeds.
	Memory int
	// Stream limits the queue of one stream. Beyond half of it, no new pages are read for the stream. Beyond
	// all of it, a change from the log ends its feed.
	Stream int
	// Pages is the number of pages that are read at the same time, and Page the size of one.
	Pages, Page int
	// Waiting is the number of feeds that may wait for their first rows.
	Waiting int
	// Stall is the time after which a stream ends if its client receives nothing.
	Stall time.Duration
}

// DefaultLimits returns the limits without a configuration.
func DefaultLimits() Limits {
	return Limits{Memory: 256 << 20, Stream: 16 << 20, Pages: 4, Page: 1 << 20, Waiting: 10_000, Stall: 5 * time.Minute}
}

const (
	// refusalDelay is the time after which a refusal is sent: some clients repeat a request at once.
	refusalDelay = 100 * time.Millisecond
	// mergeWait is how long a new feed waits for the end of a merge.
	mergeWait = 5 * time.Second
	// silence is the time after which a feed ends if its store does not lead the region, and hears of no leader.
	silence = 10 * time.Second
	// heartbeat is the time after which a resolved timestamp is sent again.
	heartbeat = time.Second
	// aliveEvery is the interval between two signs of life of a feed that has not sent its existing rows.
	aliveEvery = 5 * time.Second
)

// Machine has all feeds of one store.
type Machine struct {
	limits Limits
	// regions are the observed regions, by ID and in a fixed order. Those that have lost their feeds remain in
	// the order until the next Tick.
	regions      map[uint64]*observed
	order        []*observed
	streams      map[uint64]*stream
	lastObserver uint64
	// waiting are the feeds that need a page, pages is the number of those that are being read, and starting the
	// number of feeds that are not initialized.
	waiting         []*registration
	pages, starting int
	starters        fair.Limit[owner]
	// touched are the feeds that may have something to send.
	touched []*registration
	later   []delayed
	effects Effects
	now     time.Duration
	// closedAt is when the pairs were last read.
	closedAt time.Duration
	// room is the memory that is left for the values of all Incomplete of the last Effects.
	room  int
	stats Stats
}

// Effects are the orders of the machine.
type Effects struct {
	// Observe begins or ends the reports about regions.
	Observe []ObserveOrder
	Pages   []*PageRequest
	// Incomplete are the changes whose values must be read before Deliver.
	Incomplete []*Incomplete
}

// ObserveOrder is for Router.Observe.
type ObserveOrder struct {
	RegionID uint64
	apply.Observe
}

// Pair promises that after Index of the region's log, no entry adds a version with a commit timestamp at or
// below Timestamp or has a raw write that was acknowledged before it, as long as the region has Version.
// Heard grows with each confirmation.
type Pair struct{ Index, Timestamp, Version, Heard uint64 }

// Request is the request for a feed.
type Request struct {
	Stream              uint64
	RegionID, RequestID uint64
	// Version is the region's version as the client knows it.
	Version uint64
	// Start and End are stored keys; an empty End means the end of the key space.
	Start, End []byte
	Checkpoint uint64
	// Old adds the old values.
	Old bool
	// Raw is true for raw keys, which have no versions: the feed sends all existing pairs, and then each applied
	// write. Layout is that of the stored pairs.
	Raw    bool
	Layout keyspace.Layout
	// Keyspace is true for a feed of a single keyspace. It ends when the keyspace is disabled.
	Keyspace bool
	// Held is true for the feed of a consumer (registration.HeldHeader).
	Held bool
	// Gaps is true if the feed reports the changes that bypass it (package gap). It sends them before its first
	// row, and ends at a new one, so that the next feed reports that.
	Gaps bool
	// Alive is true if the feed sends signs of life until it has sent its existing rows.
	Alive bool
}

// observed is a region with feeds.
type observed struct {
	id, observer uint64
	// region is nil until the reports begin.
	region *metapb.Region
	seen   uint64
	feeds  []*registration
	// pairNumber is the number of the last pair, and heardAt when it arrived.
	pairNumber uint64
	heardAt    time.Duration
	// pair is the newest pair whose index is seen, and ahead are later ones, the oldest first.
	pair  Pair
	ahead []Pair
	// leader is the other store that has led the region since leaderSince, or 0.
	leader      uint64
	leaderSince time.Duration
}

// maxAhead limits the pairs that wait for their index.
const maxAhead = 16

// addPair adds the latest pair of the region, and advances to the newest one that is reached. A follower that
// is steadily behind never reaches the latest pair, so earlier ones must remain.
func (in *observed) addPair(p Pair) {
	if n := len(in.ahead); p.Timestamp > in.pair.Timestamp && (n == 0 || p.Timestamp > in.ahead[n-1].Timestamp) {
		if n == maxAhead { // every second one remains, and the oldest is among them
			for i := range n / 2 {
				in.ahead[i] = in.ahead[2*i]
			}
			in.ahead = in.ahead[:n/2]
		}
		in.ahead = append(in.ahead, p)
	}
	in.ahead = slices.DeleteFunc(in.ahead, func(p Pair) bool {
		if p.Index <= in.seen && p.Timestamp > in.pair.Timestamp {
			in.pair = p
		}
		return p.Timestamp <= in.pair.Timestamp
	})
}

// registration is a feed of a stream.
type registration struct {
	*Request
	*Feed // nil until the reports about its region begin
	in    *observed
	to    *stream
	// until is the end of the wait for a merge.
	until time.Duration
	// ended: the feed has sent its error, or its client has ended it. touched and waits: it is in these lists.
	ended, touched, waits bool
	// place is the place among the feeds that start.
	place fair.Place[owner]
	// started is false while the feed counts as starting.
	started bool
	// queued is the size of its rows in the stream's queue, and sentAt when it has sent a resolved timestamp or
	// a sign of life. aliveQueued is set while the latter is in the queue.
	queued      int
	sentAt      time.Duration
	aliveQueued bool
	// announced is the number of its resolved timestamps in the queue.
	announced int
}

// delayed is a registration that is refused, or repeated, later.
type delayed struct {
	at  time.Duration
	r   *registration
	err error
}

// New returns a machine without feeds.
func New(limits Limits) *Machine {
	return &Machine{
		limits: limits, regions: make(map[uint64]*observed), streams: make(map[uint64]*stream),
		starters: fair.Limit[owner]{Max: limits.Waiting},
	}
}

// touch adds a feed to those that may have something to send, or that need a page.
func (m *Machine) touch(r *registration) {
	if !r.touched {
		r.touched = true
		m.touched = append(m.touched, r)
	}
	if !r.wantsPage() || r.waits {
		return
	}
	// A scan that has begun goes first. If all scans alternated, none would end before all are nearly done.
	if r.waits = true; r.number > 0 {
		m.waiting = slices.Insert(m.waiting, 0, r)
	} else {
		m.waiting = append(m.waiting, r)
	}
}

// Observed receives the reports of the apply machine. After a write that cannot be decoded, the feeds of its
// region end, and the error is returned.
func (m *Machine) Observed(now time.Duration, reports []apply.Observed) (unreadable error) {
	m.now = now
	for i := range reports {
		o := &reports[i]
		in := m.regions[o.RegionID]
		if in == nil || in.observer != o.Observer {
			continue
		}
		if err := m.observed(in, o); err != nil {
			m.endRegion(in, err)
			unreadable = err
		}
	}
	return unreadable
}

func (m *Machine) observed(in *observed, o *apply.Observed) error {
	switch {
	case o.Ended != nil:
		m.endRegion(in, o.Ended)
	case o.Begun != nil:
		in.region, in.seen = o.Begun, o.Index
		for _, r := range slices.Clone(in.feeds) {
			m.begin(r)
		}
	case o.Write != nil:
		return m.written(in, o)
	default:
		in.seen = o.Index
		for _, r := range in.feeds {
			r.reach(o.Index)
			m.touch(r)
		}
		if len(in.ahead) > 0 { // a pair may have arrived before these reports
			in.addPair(Pair{})
			m.resolve(in, false)
		}
	}
	return nil
}

// written passes an applied write to the feeds of a region. In a cluster with keyspaces, a region of raw keys
// can also have feeds of transactions: those of clients that follow all keys.
func (m *Machine) written(in *observed, o *apply.Observed) error {
	var raw, txn []*registration
	for _, r := range in.feeds {
		if r.Raw {
			raw = append(raw, r)
		} else {
			txn = append(txn, r)
		}
	}
	if len(txn) > 0 {
		rows, deleted, err := rowsOf(o.Write, o.Index)
		if err != nil {
			return err
		}
		pass(m.endAtGaps(txn, deleted), rows)
	}
	if len(raw) == 0 {
		return nil
	}
	rows, deleted, err := rawRowsOf(o.Write, o.Index, raw[0].Layout)
	if err != nil {
		return err
	}
	pass(m.endAtGaps(raw, deleted), rows)
	return nil
}

// endAtGaps ends the feeds whose clients must learn that ranges were deleted, and returns the others.
func (m *Machine) endAtGaps(feeds []*registration, deleted []engine.Range) []*registration {
	return slices.DeleteFunc(feeds, func(r *registration) bool {
		lost := (r.Raw || r.Gaps) &&
			slices.ContainsFunc(deleted, func(d engine.Range) bool { return overlaps(r.start, r.end, d) })
		if lost {
			m.end(r, rangeDeleted(r))
		}
		return lost
	})
}

func rangeDeleted(r *registration) error {
	return &CongestedError{RegionID: r.RegionID, Reason: "a range was deleted, and its keys are not known"}
}

func pass(feeds []*registration, rows []*Row) {
	for _, r := range feeds {
		for _, row := range rows {
			r.change(row)
		}
	}
}

// Lost means that the reports about a region were dropped, because the store has no memory for them.
func (m *Machine) Lost(now time.Duration, regionID, observer uint64) {
	m.now = now
	if in := m.regions[regionID]; in != nil && in.observer == observer {
		m.endRegion(in, &CongestedError{RegionID: regionID, Reason: "the store applies writes faster than its feeds read them"})
	}
}

// PageRead receives the answer to a PageRequest.
func (m *Machine) PageRead(now time.Duration, q *PageRequest, p *Page, err error) {
	m.now = now
	m.pages--
	r := q.of
	r.to.promised -= m.limits.Page
	switch {
	case r.ended:
	case err != nil:
		m.end(r, err)
	default:
		r.pageRead(q.number, p)
		m.touch(r)
	}
}

// Tick receives the present pairs and views of the regions. It must be called a few times each second. With
// news it reads the pairs of all regions, which it otherwise does once per second; Moved reads those of some.
func (m *Machine) Tick(now time.Duration, news bool, pair func(uint64) (Pair, bool),
	view func(uint64) *machine.RegionView, safePoint uint64,
) {
	m.now = now
	if news || now-m.closedAt >= heartbeat {
		m.closedAt = now
		m.order = slices.DeleteFunc(m.order, func(in *observed) bool { return len(in.feeds) == 0 })
		for _, in := range m.order {
			m.closeRegion(in, pair, view)
			m.showLife(in)
		}
	}
	due := m.later
	m.later = nil
	for _, d := range due {
		switch {
		case d.at > now:
			m.later = append(m.later, d)
		case d.err != nil:
			m.push(d.r, item{of: d.r, err: d.err})
		case m.streams[d.r.Stream] == d.r.to:
			m.register(d.r, view(d.r.RegionID), safePoint)
		}
	}
	m.checkStreams()
}

// closeRegion sends the region's resolved timestamp to its feeds. If the store does not lead the region and
// has heard no pair for a while, the feeds end, because the store may be cut off.
func (m *Machine) closeRegion(in *observed, pair func(uint64) (Pair, bool), view func(uint64) *machine.RegionView) {
	if in.region == nil {
		return
	}
	v := view(in.id)
	in.noteLeader(v, m.now)
	p, ok := pair(in.id)
	fresh := ok && p.Heard != in.pairNumber
	if fresh {
		in.pairNumber, in.heardAt = p.Heard, m.now
	}
	if !ok || p.Version != in.region.RegionEpoch.GetVersion() {
		p = Pair{}
	}
	in.addPair(p)
	if !fresh && m.now-in.heardAt > silence && (v == nil || !v.IsLeader) {
		m.endRegion(in, notLeader(in.id, v))
		return
	}
	m.resolve(in, fresh)
}

// resolve sends the region's pair to the feeds for which it is new, or that need a sign of life. If the pair
// is freshly confirmed, all feeds get it.
func (m *Machine) resolve(in *observed, fresh bool) {
	for _, r := range in.feeds {
		due := fresh || in.pair.Timestamp > r.resolved || m.now-r.sentAt >= heartbeat
		if in.pair.Timestamp > 0 && due && r.close(in.pair.Index, in.pair.Timestamp) {
			r.sentAt = m.now
			m.touch(r)
		}
	}
}

// showLife sends a sign of life for the feeds that wait for a page, or whose pages have no rows. Otherwise
// their clients would give up, and register them again behind all others.
func (m *Machine) showLife(in *observed) {
	for _, r := range in.feeds {
		if r.Alive && r.Feed != nil && !r.started && !r.aliveQueued && m.now-r.sentAt >= aliveEvery {
			r.sentAt, r.aliveQueued = m.now, true
			m.push(r, item{of: r, alive: true})
		}
	}
}

func notLeader(regionID uint64, v *machine.RegionView) error {
	e := &region.NotLeaderError{RegionID: regionID}
	if v != nil {
		e.Leader = v.Leader
	}
	return e
}

// Effects returns the orders since the last call.
func (m *Machine) Effects() Effects {
	m.startPages()
	for _, r := range m.touched {
		if !r.ended {
			m.addIncomplete(r)
		}
	}
	e := m.effects
	m.effects = Effects{}
	return e
}

// startPages requests pages for the first waiting feeds, if their streams have room.
func (m *Machine) startPages() {
	if m.pages >= m.limits.Pages {
		return
	}
	kept := m.waiting[:0]
	for _, r := range m.waiting {
		switch {
		case r.ended:
		case m.pages < m.limits.Pages && m.fitsPage(r.to):
			r.waits = false
			m.pages++
			r.to.promised += m.limits.Page
			number, from, limit := r.nextPage()
			m.effects.Pages = append(m.effects.Pages, &PageRequest{
				RegionID: r.RegionID, Version: r.Version, End: r.end, From: from, Checkpoint: r.Checkpoint,
				Old: r.Old, Raw: r.Raw, Layout: r.Layout, Gaps: r.Gaps && !r.paged, Limit: limit, of: r, number: number,
			})
		default:
			kept = append(kept, r)
		}
	}
	clear(m.waiting[len(kept):])
	m.waiting = kept
}

// addIncomplete adds the rows of a feed that lack a value.
func (m *Machine) addIncomplete(r *registration) {
	var in *Incomplete
	for i := range r.out {
		row := r.out[i].Row
		if row == nil || !row.lacks(r.Old) {
			continue
		}
		if in == nil {
			in = m.incompleteOf(r)
		}
		in.Rows = append(in.Rows, row)
	}
}

// incompleteOf returns the list of a region's rows. Feeds with and without old values share it.
func (m *Machine) incompleteOf(r *registration) *Incomplete {
	for _, in := range m.effects.Incomplete {
		if in.RegionID == r.RegionID && in.Old == r.Old {
			return in
		}
	}
	if len(m.effects.Incomplete) == 0 {
		m.room = m.limits.Memory - m.stats.Bytes
	}
	in := &Incomplete{RegionID: r.RegionID, Version: r.Version, Old: r.Old, limit: m.limits.Stream, room: &m.room}
	m.effects.Incomplete = append(m.effects.Incomplete, in)
	return in
}

// Failed means that the values of a region's rows could not be read.
func (m *Machine) Failed(in *Incomplete, err error) {
	if of := m.regions[in.RegionID]; of != nil {
		m.endRegion(of, err)
	}
	in.Rows = nil // the shell may still read the values of other regions
}
