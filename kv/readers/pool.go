// Package readers (internal) lets the reads of a store overlap at its disk.
//
// The obvious way is a goroutine for each read. But a goroutine, an iterator and a message of its own cost a
// read from memory more than the read itself. So one goroutine performs many reads in a row, and another one
// takes over the rest only when a read turns out to wait for the disk. Go's scheduler treats system calls in
// the same way, and Linux its work queues.
//
// The engine reports that it reads a file, but not for which goroutine. So the pool suspects each watched
// goroutine that has been in the same step since before the start of such a read. A wrong suspicion costs one
// goroutine, and never changes a result.
package readers

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/proto/keyspace"
)

const (
	// maxReaders limits the goroutines that wait for the disk with a place in the pool. Each needs a thread.
	maxReaders = 512
	// maxBytes is the size of the reads in progress above which the pool has no places. Large values are limited
	// by the disk's bandwidth, so more of them at a time would only need more memory.
	maxBytes = 4 << 20
)

// Pool limits the goroutines that wait for a store's disk. Its zero value is ready, and it is safe for
// concurrent use. Its owner must close it.
//
// A goroutine that gets no place keeps its work, and waits for the disk with it. That slows its client down,
// and no other. Each keyspace with readers may have an equal share of the places, and one more share stays
// free for the next keyspace.
type Pool struct {
	// begun counts the reads of files. reads and bytes are those in progress.
	begun        atomic.Uint64
	reads, bytes atomic.Int64
	// watched is the length of watches. alerted is set while a call of inspect has not begun.
	watched atomic.Int64
	alerted atomic.Bool

	goroutines goroutines

	mu      sync.Mutex
	watches []*Watch
	places  map[keyspace.Space]int
	stats   Stats
	// counted is the time up to which stats.Busy is counted.
	counted time.Time
	// wanted is set if a goroutine has got no place since the last one was freed.
	wanted bool
}

// Stats describes a pool.
type Stats struct {
	// Readers is the number of places in use.
	Readers int
	// Granted and Refused count the requests for a place.
	Granted, Refused uint64
	// Busy is the mean time for which the places of a lone keyspace have been in use.
	Busy time.Duration
}

// Stats returns the present figures.
func (p *Pool) Stats() Stats {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count(0)
	return p.stats
}

// count changes the number of readers. The caller holds mu.
func (p *Pool) count(change int) {
	now := time.Now()
	p.stats.Busy += time.Duration(p.stats.Readers) * now.Sub(p.counted) / (maxReaders / 2)
	p.stats.Readers, p.counted = p.stats.Readers+change, now
}

// BeginRead reports that a goroutine is about to read some bytes of a file. EndRead must follow.
func (p *Pool) BeginRead(bytes int) {
	p.begun.Add(1)
	p.reads.Add(1)
	p.bytes.Add(int64(bytes))
	p.alert()
}

// EndRead reports the end of a read.
func (p *Pool) EndRead(bytes int) {
	p.reads.Add(-1)
	p.bytes.Add(-int64(bytes))
}

// alert lets another goroutine inspect the watches. A read from the kernel's cache has usually ended before
// that goroutine runs, and then nothing is taken over.
func (p *Pool) alert() {
	if p.watched.Load() > 0 && !p.alerted.Swap(true) {
		go p.inspect() // it never waits, and uses only watches whose goroutines still work
	}
}

func (p *Pool) inspect() {
	p.alerted.Store(false)
	if p.reads.Load() == 0 {
		return
	}
	var few [16]*Watch
	p.mu.Lock()
	watches := append(few[:0], p.watches...)
	p.mu.Unlock()
	for _, w := range watches {
		w.inspect()
	}
}

// take reports whether a keyspace has got a place. Then free must follow.
func (p *Pool) take(owner keyspace.Space) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	share := max(1, maxReaders/(len(p.places)+1))
	if p.places[owner] >= share || p.stats.Readers == maxReaders || p.bytes.Load() > maxBytes {
		p.stats.Refused++
		p.wanted = true
		return false
	}
	if p.places == nil {
		p.places = make(map[keyspace.Space]int)
	}
	p.places[owner]++
	p.count(1)
	p.stats.Granted++
	return true
}

func (p *Pool) free(owner keyspace.Space) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count(-1)
	if p.places[owner]--; p.places[owner] == 0 {
		delete(p.places, owner)
	}
	if p.wanted {
		p.wanted = false
		p.alert()
	}
}

// A Watch belongs to one goroutine, which works in steps that may wait for the disk.
type Watch struct {
	pool    *Pool
	waiting func()

	mu sync.Mutex
	// inStep is set from Begin to End. since is the pool's count of reads at Begin.
	inStep bool
	since  uint64
	owner  keyspace.Space
	// placed is set if the step has a place, and so waiting was called.
	placed bool
}

// Watch returns a watch, which the caller must close. If a step waits for the disk, another goroutine calls
// waiting, which must not block. End returns only after that call. So waiting may use all data of the watched
// goroutine that the step itself does not use.
func (p *Pool) Watch(waiting func()) *Watch {
	w := &Watch{pool: p, waiting: waiting}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.watches = append(p.watches, w)
	p.watched.Add(1)
	return w
}

// Begin begins a step for a keyspace.
func (w *Watch) Begin(owner keyspace.Space) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inStep, w.since, w.owner = true, w.pool.begun.Load(), owner
}

// End ends the step, if there is one, and reports whether the watch's function was called for it.
func (w *Watch) End() (waited bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if waited = w.placed; waited {
		w.pool.free(w.owner)
	}
	w.inStep, w.placed = false, false
	return waited
}

// Close ends the watch. It must not be in a step.
func (w *Watch) Close() {
	p := w.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	at := slices.Index(p.watches, w)
	p.watches = slices.Delete(p.watches, at, at+1)
	p.watched.Add(-1)
}

func (w *Watch) inspect() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.inStep && !w.placed && w.since < w.pool.begun.Load() && w.pool.take(w.owner) {
		w.placed = true
		w.waiting()
	}
}
