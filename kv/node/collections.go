package node

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/shoal-kv/shoal/internal/wait"
)

// Stores with a small CPU quota run Go's garbage collections at the same time.
//
// A collection cannot rest as a compaction does. It takes the whole quota for a few tenths of a second, and
// the clients of all stores soon wait for that one. If each store chose its own time, a cluster would lose
// more time the more stores it has.
//
// The stores agree without any message. Among the seconds of Unix time before its heap is full, each store
// chooses the roundest one: that which is divisible by the highest power of two. Stores with a similar load
// thus choose the same seconds, and a store with less load chooses some of these. Clocks that differ by more
// than a collection lasts only lose this gain. The runtime still collects whenever the heap is full.
//
// Early collections need a larger heap, or they would be more frequent. So the runtime alone decides while
// the limit of memory keeps the heap small, and if the environment sets GOGC.

const (
	// earlyGCPercent replaces Go's default of 100. A collection comes after half to all of the time that the
	// heap could last, so with this value they are on average about as frequent as otherwise.
	earlyGCPercent = 150
	// The runtime begins a collection before the heap has reached its goal, so the heap counts as full at
	// fullHeap of the way from its live bytes to that goal. Below emptyHeap a collection is not worth its cost.
	emptyHeap, fullHeap = 0.15, 0.85
	// leastRoom is the room for garbage that early collections need, as a multiple of the live bytes.
	leastRoom = 1.4
)

// heapState describes Go's heap, in bytes.
type heapState struct {
	// live is what the last collection has found, used includes the garbage since then, and goal is the size at
	// which the next collection must have ended.
	live, used, goal uint64
	// allocated is the sum of all allocations of the process, and cycles the number of its finished collections.
	allocated, cycles uint64
}

func readHeap() heapState {
	s := [...]metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/gc/heap/goal:bytes"},
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/gc/cycles/total:gc-cycles"},
	}
	metrics.Read(s[:])
	return heapState{
		live: s[0].Value.Uint64(), used: s[1].Value.Uint64(), goal: s[2].Value.Uint64(),
		allocated: s[3].Value.Uint64(), cycles: s[4].Value.Uint64(),
	}
}

// collectionPlan chooses the seconds of the collections.
type collectionPlan struct {
	// second and heap are those of the last call of isDue.
	second int64
	heap   heapState
	// collectedAt is the sum of the allocations shortly before the end of the last collection.
	collectedAt uint64
	// rate is a moving average of the bytes that are allocated in a second.
	rate float64
}

// isDue is called at the start of a second of Unix time. It reports whether the heap would be full before the
// next rounder second.
func (p *collectionPlan) isDue(second int64, h heapState) bool {
	if p.second > 0 && second > p.second {
		p.rate += (float64(h.allocated-p.heap.allocated)/float64(second-p.second) - p.rate) / 4
	}
	if h.cycles != p.heap.cycles {
		p.collectedAt = p.heap.allocated
	}
	p.second, p.heap = second, h
	room := float64(h.goal) - float64(h.live)
	// The garbage of the last collection counts as used until the runtime has swept it.
	garbage := min(float64(h.used)-float64(h.live), float64(h.allocated-p.collectedAt))
	// At a full heap the runtime may be collecting, and ours would follow directly. No metric shows a collection
	// in progress, so that still happens if the runtime begins earlier, as it does when the load rises.
	isFull := garbage > fullHeap*room
	if isFull || room < leastRoom*float64(h.live) {
		return false
	}
	untilRounder := float64(second & -second) // the lowest bit that is set
	return garbage > emptyHeap*room && garbage+p.rate*untilRounder > fullHeap*room
}

// goRuntime is what collectTogether needs of Go's runtime and the clock.
type goRuntime struct {
	// nextSecond waits for the start of a second of Unix time. It returns false when the node stops.
	nextSecond func() (int64, bool)
	heap       func() heapState
	collect    func()
	setPercent func(int) (previous int)
}

// newGoRuntime returns the runtime of this process.
func newGoRuntime(ctx context.Context) goRuntime {
	r := goRuntime{heap: readHeap, collect: runtime.GC, setPercent: debug.SetGCPercent}
	r.nextSecond = func() (int64, bool) {
		next := time.Now().Truncate(time.Second).Add(time.Second)
		return next.Unix(), wait.Sleep(ctx, time.Until(next))
	}
	return r
}

// collectTogether starts the collections whenever the store paces its background work, until the node stops.
func (r goRuntime) collectTogether(paced func() bool) {
	for _, alive := r.nextSecond(); alive; _, alive = r.nextSecond() {
		if paced() {
			r.collectWhile(paced)
		}
	}
}

func (r goRuntime) collectWhile(paced func() bool) {
	defer r.setPercent(r.setPercent(earlyGCPercent))
	var plan collectionPlan
	for second, alive := r.nextSecond(); alive && paced(); second, alive = r.nextSecond() {
		if plan.isDue(second, r.heap()) {
			r.collect()
		}
	}
}
