package closed

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage"
)

// T20: at each tick, a store computes a pair for each region that it leads, in these steps. The shell
// performs the first three.
//
//  1. Get a timestamp from the scheduler. Without one, no timestamp moves.
//  2. Tell the request executor that the timestamp will be closed (request.Executor.Close). From then on, the
//     store chooses only commit timestamps above it. The executor returns the least ones of the writes in
//     progress. Those that have ended before are in the snapshot. Then ask it which keys of the busy regions
//     may be locked (request.Executor.LockLists).
//  3. Take a snapshot, and then check which regions the store still leads (raftkv.Storage.Led). A later
//     leader takes its first timestamp after it was elected, so above this one.
//  4. Search the snapshot for the lock that limits the timestamp (locks.go).
//  5. Publish the least of these timestamps with the index that is applied in the snapshot. Without a lease,
//     ask a majority first whether it still knows this leader (confirm.go).
//
// A lock that is written after the snapshot commits above the timestamp: in two phases, the client gets its
// commit timestamp when the locks are applied, and all other commits are those of step 2. The same holds for
// a lock that is proposed after step 2, so the search need not look beyond the listed keys. The lists must
// precede the snapshot: otherwise they could lack a key whose commit the snapshot lacks too.

const (
	// Every is the interval between two ticks, and EveryWatched that of a store with watched regions.
	Every, EveryWatched = time.Second, 250 * time.Millisecond
	// idleEvery is the interval for regions without a lease, which are nearly always idle. Ticks may be a little
	// early.
	idleEvery = machine.Instant(2*time.Second - EveryWatched/2)
)

// Leader computes the pairs of the regions that a store leads. It is not safe for concurrent use.
type Leader struct {
	storeID uint64
	regions map[uint64]*leading
	// round counts the ticks, and due are the regions of the present one.
	round uint64
	due   []*leading
}

// leading is what a Leader remembers of a region, in one term and with one version of its range.
type leading struct {
	machine.Led
	// round is the last tick in which the store led the region, and asked the time of its last pair. ticked is
	// that of its last regular tick. Extra ticks must not postpone the next one, because they do less.
	round         uint64
	asked, ticked machine.Instant
	// tickedIndex is the applied index at the last regular tick. busy is set if the tick before had another one.
	tickedIndex uint64
	busy        bool
	// holder is the result of the last search for locks, and searched the applied index at the last one that has
	// seen all locks. searching is set while a search continues in the background.
	searched  uint64
	searching bool
	holder    *Holder
	// held is set once the timestamp has reached the holder's limit, at the time since.
	held  bool
	since machine.Instant
	question
}

// NewLeader returns a Leader for a store.
func NewLeader(storeID uint64) *Leader {
	return &Leader{storeID: storeID, regions: make(map[uint64]*leading)}
}

// Tick has what a store knows at one tick, in the order in which the shell gets it.
type Tick struct {
	Timestamp uint64
	// Writers has, by region, the greatest timestamp at or below which no write in progress commits.
	Writers map[uint64]uint64
	// Locks has the keys that may be locked, for any of the regions.
	Locks    map[uint64]storage.LockList
	Snapshot engine.Snapshot
	Led      []machine.Led
	Now      machine.Instant
	// Raw is set in a cluster of raw keys, which has neither locks nor commit timestamps.
	Raw bool
}

// Busy returns the regions that were written to between their last two ticks, in ascending order. Any other
// region usually needs no search, and so no list of its locks.
func (l *Leader) Busy() (regions []uint64) {
	for id, r := range l.regions { // order-free: sorted below
		if r.busy {
			regions = append(regions, id)
		}
	}
	slices.Sort(regions)
	return regions
}

// Begin begins a tick. The caller then calls Due for each region that it leads.
func (l *Leader) Begin() {
	l.round++
	l.due = l.due[:0]
}

// Due reports whether a region needs a new pair at this tick.
func (l *Leader) Due(v *machine.RegionView, now machine.Instant) bool {
	r := l.regions[v.Region.Id]
	if r == nil {
		return true
	}
	r.round = l.round
	return v.HasLease(now) || now-r.ticked >= idleEvery
}

// Tick returns the new pairs that need no confirmation, and the searches that take longer than a tick.
func (l *Leader) Tick(t *Tick) (closed []Closed, long []*Search) {
	for _, led := range t.Led {
		r := l.region(led)
		r.ticked, l.due = t.Now, append(l.due, r)
		r.busy, r.tickedIndex = led.Applied != r.tickedIndex, led.Applied
		switch s, done := r.search(t); {
		case done:
			closed = l.found(closed, s, t.Now)
		case s != nil:
			r.searching = true
			long = append(long, s)
		}
	}
	for id, r := range l.regions { // order-free: each region is judged alone
		if r.round != l.round {
			delete(l.regions, id)
		}
	}
	return closed, long
}

// TickOnDemand is Tick for some regions, without Begin and Due (demand.go). It leaves long searches to the
// regular ticks. Afterwards Messages names only the regions that need confirmation.
func (l *Leader) TickOnDemand(t *Tick) (closed []Closed) {
	l.due = l.due[:0]
	for _, led := range t.Led {
		r := l.region(led)
		if s, done := r.search(t); done {
			if closed = l.found(closed, s, t.Now); r.open {
				l.due = append(l.due, r)
			}
		}
	}
	return closed
}

// search begins the search for a region's new pair. It returns nil if the timestamp does not move at this
// tick.
func (r *leading) search(t *Tick) (s *Search, done bool) {
	led, limit := r.Led, t.Timestamp
	r.asked = t.Now
	if least, writes := t.Writers[led.Region.Id]; writes {
		limit = min(limit, least)
	}
	s = &Search{of: r, led: led, limit: limit, tick: t.Timestamp}
	if t.Raw {
		return s, true
	}
	if r.searching {
		return nil, false
	}
	done, err := s.begin(t)
	if err != nil {
		return nil, false
	}
	return s, done
}

// region returns what is known of a region in the present term and version.
func (l *Leader) region(led machine.Led) *leading {
	id := led.Region.Id
	r := l.regions[id]
	if r == nil || r.Term != led.Term || r.Region.RegionEpoch.GetVersion() != led.Region.RegionEpoch.GetVersion() {
		r = new(leading)
		l.regions[id] = r
	}
	r.Led, r.round = led, l.round
	return r
}

// Search is a search for the lock that limits a region's closed timestamp, on the snapshot of one tick.
type Search struct {
	of  *leading
	led machine.Led
	// limit is the greatest timestamp that may be closed without locks, and tick the tick's timestamp.
	limit, tick uint64
	from        []byte
	least       *Holder
}

// begin searches for a short time, and reports whether the search is complete. It searches only if the result
// may differ from that of the last search.
func (s *Search) begin(t *Tick) (done bool, err error) {
	r, snap := s.of, t.Snapshot
	if r.searched == s.led.Applied {
		s.least = r.holder
		return true, nil
	}
	if r.held {
		if holds, err := r.holder.holds(snap); holds || err != nil {
			s.least = r.holder
			return true, err
		}
	}
	if list, ok := t.Locks[s.led.Region.Id]; ok && isListOf(list, s.led) {
		// The list lacks the latest locks of the snapshot, so the next tick must not reuse this result.
		s.least, err = searchListed(snap, list.Keys, s.led.Region)
		return true, err
	}
	s.from = s.led.Region.StartKey
	return s.next(snap, maxLocks)
}

func (s *Search) next(snap engine.Snapshot, locks int) (done bool, err error) {
	s.least, s.from, err = search(snap, s.from, s.led.Region.EndKey, locks, s.least)
	if done = err == nil && s.from == nil; done {
		s.of.searched = s.led.Applied
	}
	return done, err
}

// Continue searches for the remaining locks. It may take long, and may run at the same time as methods of the
// Leader. Leader.Searched must follow.
func (s *Search) Continue(snap engine.Snapshot) (err error) {
	s.least, s.from, err = search(snap, s.from, s.led.Region.EndKey, math.MaxInt, s.least)
	return err
}

// Searched returns the new pair after a long search, unless it needs confirmation. err is the result of
// Continue.
func (l *Leader) Searched(s *Search, err error, now machine.Instant) []Closed {
	if s.of.searching = false; err != nil || l.regions[s.led.Region.Id] != s.of {
		return nil
	}
	s.of.searched = s.led.Applied
	return l.found(nil, s, now)
}

// found handles the result of a search, and appends the new pair, unless it needs confirmation.
func (l *Leader) found(closed []Closed, s *Search, now machine.Instant) []Closed {
	r, ts := s.of, s.limit
	if s.least != r.holder {
		r.holder, r.held = s.least, false
	}
	if r.holder != nil {
		if ts = min(ts, r.holder.limit); ts == r.holder.limit && !r.held {
			r.held, r.since = true, now
		}
	}
	c := Closed{s.led.Region.Id, s.led.Term, Pair{s.led.Applied, ts, s.led.Region.RegionEpoch.GetVersion()}}
	if s.led.Leased || r.ask(c, s.tick, s.led.RegionView) {
		r.open = false // the pair of an earlier question would be older
		return append(closed, c)
	}
	return closed
}

// Held is a region whose closed timestamp is held back by a lock.
type Held struct {
	RegionID uint64
	Holder
	// Since is the time at which the timestamp reached the lock.
	Since machine.Instant
}

// Held returns the regions whose closed timestamps are held back by locks, the oldest lock first.
func (l *Leader) Held() (held []Held) {
	for id, r := range l.regions { // order-free: sorted below
		if r.held {
			held = append(held, Held{id, *r.holder, r.since})
		}
	}
	slices.SortFunc(held, func(a, b Held) int {
		return cmp.Or(cmp.Compare(a.StartTS, b.StartTS), cmp.Compare(a.RegionID, b.RegionID))
	})
	return held
}
