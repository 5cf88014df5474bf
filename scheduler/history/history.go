// Package history (internal) keeps the last 24 hours of a cluster for the dashboard: each store's requests,
// latencies and resources, the traffic of the key space, slow requests and events.
//
// Stores send totals in their heartbeats. The difference between two heartbeats is added to three tiers,
// whose steps are longer the further they reach back. A step keeps histograms, not percentiles: the average
// of a p99 of 1 ms and one of 1 s says nothing about the requests of both stores together.
//
// The history is in the memory and in files of the scheduler that leads, and never in etcd, where every
// heartbeat would become a replicated write. A new leader adds what the others have recorded (merge.go). A
// chunk of 30 steps is the unit of files and of expiry (files.go). Nothing depends on the history: a damaged
// file is skipped, and a failed write is repeated later.
package history

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
)

// Span is how far the history reaches back.
const Span = 24 * time.Hour

// tier is a resolution. Times in this package are milliseconds of unix time; step number i begins at i*step.
type tier struct{ step, span int64 }

const second, minute, hour = 1000, 60 * 1000, 60 * 60 * 1000

var tiers = [...]tier{{10 * second, hour}, {minute, 6 * hour}, {5 * minute, Span.Milliseconds()}}

const (
	// coarsest is the tier that has the events.
	coarsest   = len(tiers) - 1
	chunkSteps = 30
	// longestInterval is the longest time between two heartbeats over which their difference is spread. After a
	// longer silence, the time of the requests is unknown.
	longestInterval = time.Minute
	// chunkEvents and chunkSlow limit the events and slow requests of a chunk.
	chunkEvents, chunkSlow = 200, 10
)

// History is safe for concurrent use. Its zero value is empty.
type History struct {
	// querying is held during Charts, outside of mu. A heartbeat then waits for one query, not for all that
	// wait, so many open pages cannot make the history miss reports.
	querying sync.Mutex
	mu       sync.Mutex
	chunks   map[chunkID]*chunk
	// latest has each store's latest report.
	latest map[uint64]Report
	// contention is in the order of arrival.
	contention []contentionReport
}

type chunkID struct {
	tier  int
	index int64 // the number of its first step, divided by chunkSteps
}

func (id chunkID) from() int64 { return id.index * chunkSteps * tiers[id.tier].step }
func (id chunkID) to() int64   { return chunkID{id.tier, id.index + 1}.from() }

// chunk is the content of one file. Renaming an exported field of it, or of its parts, loses the saved
// values.
type chunk struct {
	Stores map[uint64]*[chunkSteps]cell
	// Heat has the busiest sample of each step.
	Heat [chunkSteps][]Range
	// Unavailable has the highest number of regions without a majority in each step.
	Unavailable [chunkSteps]int
	Slow        []SlowRequest
	Events      []Event
	// dirty is set if the file is outdated, and sealed if it is encrypted.
	dirty, sealed bool
}

// cell is one step of one store.
type cell struct {
	// Covered is the time within the step for which the store has reported its activity.
	Covered                    uint32
	Reads, Writes, Syncs       histogram
	Failed, Retried, Conflicts uint32
	CPU                        uint32 // milliseconds
	// Memory and Disk are the highest values, in bytes.
	Memory, Disk uint64
	// Heard is set if the store reported in the step, and Silent if it counted as disconnected. Uncounted
	// is set if a report had no activity.
	Heard, Silent, Uncounted bool
}

type histogram [registration.Buckets]uint32

// Report is a store's heartbeat.
type Report struct {
	At    time.Time
	Store uint64
	// Start identifies the start of the store's process.
	Start uint64
	// Disk is the size of the store's data.
	Disk uint64
	// Activity is nil from a store of an earlier release.
	Activity *registration.Activity
	// cpu is the number of processors that the store has used since its previous report; nil if unknown.
	cpu *float64
}

// SlowRequest is a slow request with its time and store.
type SlowRequest struct {
	usage.Client
	At     int64   `json:"at"`
	Store  uint64  `json:"store"`
	Region uint64  `json:"region"`
	Method string  `json:"method"`
	Cause  string  `json:"cause,omitempty"`
	Took   float64 `json:"took_seconds"`
}

// Event is an event that the time axis marks. Term and ID identify it.
type Event struct {
	Term   int64  `json:"term"`
	ID     uint64 `json:"id"`
	Kind   string `json:"kind"`
	Count  int    `json:"count"`
	First  int64  `json:"first"`
	Last   int64  `json:"last"`
	Store  uint64 `json:"store,omitempty"`
	Text   string `json:"text"`
	Detail string `json:"detail,omitempty"`
}

// chunkAt returns the chunk of a time, which it creates if necessary, and the index of the step in it.
func (h *History) chunkAt(tier int, at int64) (*chunk, int) {
	step := max(at, 0) / tiers[tier].step
	id := chunkID{tier, step / chunkSteps}
	if h.chunks == nil {
		h.chunks = make(map[chunkID]*chunk)
	}
	if h.chunks[id] == nil {
		h.chunks[id] = &chunk{}
	}
	return h.chunks[id], int(step % chunkSteps)
}

// cellsOf returns a store's cells, which it creates if necessary.
func (c *chunk) cellsOf(store uint64) *[chunkSteps]cell {
	if c.Stores == nil {
		c.Stores = make(map[uint64]*[chunkSteps]cell)
	}
	if c.Stores[store] == nil {
		c.Stores[store] = new([chunkSteps]cell)
	}
	return c.Stores[store]
}

// change calls f for the store's cell of each step that overlaps the time from from to to, in all tiers.
// begin and end are the overlap, counted from from.
func (h *History) change(store uint64, from, to int64, f func(c *cell, begin, end int64)) {
	for i, t := range tiers {
		for at := max(from, 0); at < to; {
			end := min(to, (at/t.step+1)*t.step)
			c, step := h.chunkAt(i, at)
			f(&c.cellsOf(store)[step], at-from, end-from)
			c.dirty, at = true, end
		}
	}
}

// Add records a heartbeat. The first one of a store's start only sets the totals from which the next counts.
func (h *History) Add(r Report) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.latest == nil {
		h.latest = make(map[uint64]Report)
	}
	before, known := h.latest[r.Store]
	a, b, to := r.Activity, before.Activity, r.At.UnixMilli()
	continues := known && before.Start == r.Start
	if continues && a != nil && b != nil && a.Uptime < b.Uptime+time.Millisecond {
		return // a repeated or overtaken heartbeat
	}
	if continues && a != nil && b != nil {
		r.cpu = new(max(0, a.CPU-b.CPU).Seconds() / (a.Uptime - b.Uptime).Seconds())
	}
	h.latest[r.Store] = r
	h.addContention(r)
	from := to - 1
	if continues && r.At.After(before.At) && r.At.Sub(before.At) <= longestInterval {
		from = min(from, before.At.UnixMilli())
	}
	h.change(r.Store, from, to, func(c *cell, _, _ int64) {
		c.Heard, c.Uncounted, c.Disk = true, c.Uncounted || a == nil, max(c.Disk, r.Disk)
	})
	if !continues || a == nil || b == nil {
		return
	}
	h.addSlow(r, b.Uptime)
	if interval := a.Uptime - b.Uptime; interval <= longestInterval {
		length := interval.Milliseconds()
		h.change(r.Store, to-length, to, func(c *cell, begin, end int64) { c.add(a, b, share{begin, end, length}) })
	}
}

// share is the part from begin to end of an interval between two heartbeats. Heartbeats do not keep to the
// steps: if each counted for the step of its arrival, some steps would have two of them and others none.
type share struct{ begin, end, length int64 }

// add adds the share of a total's growth to a count. The shares of an interval add up to exactly the growth.
func (s share) add(count *uint32, total, before uint64) {
	if total <= before {
		return
	}
	growth := int64(min(total-before, math.MaxUint32))
	*count = uint32(min(int64(*count)+growth*s.end/s.length-growth*s.begin/s.length, math.MaxUint32))
}

func (c *cell) add(a, before *registration.Activity, s share) {
	c.Covered += uint32(s.end - s.begin)
	for i := range registration.Buckets {
		s.add(&c.Reads[i], a.Reads[i], before.Reads[i])
		s.add(&c.Writes[i], a.Writes[i], before.Writes[i])
		s.add(&c.Syncs[i], a.Syncs[i], before.Syncs[i])
	}
	s.add(&c.Failed, a.Failed, before.Failed)
	s.add(&c.Retried, a.Retried, before.Retried)
	s.add(&c.Conflicts, a.Conflicts, before.Conflicts)
	s.add(&c.CPU, uint64(a.CPU.Milliseconds()), uint64(before.CPU.Milliseconds()))
	c.Heard, c.Memory = true, max(c.Memory, a.Memory)
}

// addSlow records the report's slow requests that ended after an uptime.
func (h *History) addSlow(r Report, after time.Duration) {
	for _, s := range r.Activity.Slow {
		age := r.Activity.Uptime - s.Ended
		if s.Ended <= after || age < 0 || age > time.Hour {
			continue
		}
		slow := SlowRequest{s.Client, r.At.Add(-age).UnixMilli(), r.Store, s.Region, s.Method, s.Cause, s.Took.Seconds()}
		for i := range tiers {
			c, _ := h.chunkAt(i, slow.At)
			c.addSlow(slow)
		}
	}
}

// addSlow keeps the slowest request of each store, client and method. One slow sync delays many equal
// requests, which would otherwise displace those of all other stores.
func (c *chunk) addSlow(r SlowRequest) {
	i := slices.IndexFunc(c.Slow, func(old SlowRequest) bool {
		return old.Store == r.Store && old.Client == r.Client && old.Method == r.Method
	})
	if i < 0 {
		c.Slow, c.dirty = slowest(append(c.Slow, r), chunkSlow), true
	} else if r.Took > c.Slow[i].Took {
		c.Slow[i], c.dirty = r, true
	}
}

func slowest(list []SlowRequest, n int) []SlowRequest {
	slices.SortStableFunc(list, func(a, b SlowRequest) int { return cmp.Compare(b.Took, a.Took) })
	return list[:min(len(list), n)]
}

// Silent records that a store has not reported from one time to another.
func (h *History) Silent(store uint64, from, to time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	begin := max(from.UnixMilli(), to.Add(-longestInterval).UnixMilli())
	h.change(store, begin, to.UnixMilli(), func(c *cell, _, _ int64) { c.Silent = true })
}

// Unavailable records that a number of regions have no majority at the time to, and that the first of them
// lost it at the time from. The scheduler notices that late, so the steps in between get the number too,
// unless they have one.
func (h *History) Unavailable(regions int, from, to time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	end := to.UnixMilli()
	begin := min(end, max(from.UnixMilli(), end-longestInterval.Milliseconds()))
	for i, t := range tiers {
		for n := begin / t.step; n <= end/t.step; n++ {
			c, step := h.chunkAt(i, n*t.step)
			if n == end/t.step || c.Unavailable[step] == 0 {
				c.Unavailable[step], c.dirty = max(c.Unavailable[step], regions), true
			}
		}
	}
}

// Note records an event, or updates its count. A full chunk drops its oldest event.
func (h *History) Note(e Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c, _ := h.chunkAt(coarsest, e.First)
	c.note(e)
}

func (c *chunk) note(e Event) {
	if i := slices.IndexFunc(c.Events, func(old Event) bool { return old.Term == e.Term && old.ID == e.ID }); i >= 0 {
		if c.Events[i] != e && c.Events[i].Count <= e.Count { // another scheduler's copy may be outdated
			c.Events[i], c.dirty = e, true
		}
		return
	}
	if len(c.Events) >= chunkEvents {
		if e.First <= c.Events[0].First {
			return
		}
		c.Events = slices.Delete(c.Events, 0, 1)
	}
	c.Events, c.dirty = append(c.Events, e), true
	slices.SortStableFunc(c.Events, func(a, b Event) int { return cmp.Compare(a.First, b.First) })
}

// expired reports whether a chunk is too old for its tier, or was recorded by a clock that was far ahead.
func (id chunkID) expired(now time.Time) bool {
	t, at := tiers[id.tier], now.UnixMilli()
	return id.to() <= at-t.span-t.step || id.from() > at+hour
}

// Expire drops the expired chunks from memory.
func (h *History) Expire(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.chunks, func(id chunkID, _ *chunk) bool { return id.expired(now) })
	h.expireContention(now)
	maps.DeleteFunc(h.latest, func(_ uint64, r Report) bool { return now.Sub(r.At).Abs() > time.Hour })
}
