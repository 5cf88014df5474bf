// Package world (internal) is the part of the simulator that does not depend on the database: virtual time,
// processes with their own clocks that can be killed and suspended, a network that loses, delays and
// duplicates packets and can be cut, and a trace of all events.
//
// Everything is an event: a function that runs at a point in time. Events run one after the other, ordered by
// time and then by creation, so a run depends only on its seed. Each user of random numbers has its own
// stream (World.Rand), so that an additional draw in one place does not change the others.
package world

import (
	"container/heap"
	"hash/fnv"
	"math/rand/v2"
	"time"
)

// Time is the true time: nanoseconds since the world began. Processes read it through inaccurate clocks
// (Process).
type Time int64

// String returns the time in seconds.
func (t Time) String() string { return time.Duration(t).String() }

// World is one run.
type World struct {
	Trace *Trace
	seed  uint64
	now   Time
	seq   uint64
	heap  eventHeap
	// Events counts the events that have run.
	Events int
	halted bool
	// programs are those that have not ended.
	programs map[*Program]bool
}

// New returns a world at its beginning.
func New(seed uint64, trace *Trace) *World {
	w := &World{Trace: trace, seed: seed, now: 1, programs: make(map[*Program]bool)}
	trace.now = &w.now
	return w
}

// Now returns the true time.
func (w *World) Now() Time { return w.now }

// Rand returns a new copy of the random stream with this name. Equal names give equal streams.
func (w *World) Rand(name string) *rand.Rand { return Stream(w.seed, name) }

// Stream returns the random stream with this name for a seed, for draws before the world exists.
func Stream(seed uint64, name string) *rand.Rand {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name))
	return rand.New(rand.NewPCG(seed, h.Sum64()))
}

// After schedules an event.
func (w *World) After(d time.Duration, do func()) {
	w.seq++
	heap.Push(&w.heap, event{w.now + Time(max(d, 0)), w.seq, do})
}

// Halt ends the run after the present event.
func (w *World) Halt() { w.halted = true }

// Halted reports whether the run was ended.
func (w *World) Halted() bool { return w.halted }

// RunUntil runs all events until end, and sets the clock to end.
func (w *World) RunUntil(end Time) {
	for len(w.heap) > 0 && w.heap[0].at <= end && !w.halted {
		e := heap.Pop(&w.heap).(event)
		w.now = e.at
		w.Events++
		e.do()
	}
	if !w.halted {
		w.now = max(w.now, end)
	}
}

// RunWhile runs events while cond returns true, until end at most.
func (w *World) RunWhile(end Time, cond func() bool) {
	for len(w.heap) > 0 && w.heap[0].at <= end && !w.halted && cond() {
		w.RunUntil(w.heap[0].at)
	}
}

type event struct {
	at  Time
	seq uint64
	do  func()
}

type eventHeap []event

func (h eventHeap) Len() int { return len(h) }
func (h eventHeap) Less(i, j int) bool {
	return h[i].at < h[j].at || h[i].at == h[j].at && h[i].seq < h[j].seq
}
func (h eventHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *eventHeap) Push(x any)   { *h = append(*h, x.(event)) }
func (h *eventHeap) Pop() any {
	old := *h
	n := len(old) - 1
	e := old[n]
	old[n] = event{}
	*h = old[:n]
	return e
}

// Between draws a duration from [lo, hi).
func Between(rng *rand.Rand, lo, hi time.Duration) time.Duration {
	if hi <= lo {
		return lo
	}
	return lo + time.Duration(rng.Int64N(int64(hi-lo)))
}

// Chance returns true with probability p.
func Chance(rng *rand.Rand, p float64) bool { return p > 0 && rng.Float64() < p }
