package request

import (
	"time"

	"github.com/shoal-kv/shoal/kv/fair"
)

// TimeSlices decides which long reads of a store run. Otherwise they would use all processors, and point
// requests would wait until Go interrupts one of them, which takes up to 10 ms. There are no classes of
// requests: a read is long once it takes long.
//
//  1. The reads of one owner share freeTime in each freeEvery. Clients divide a long scan into many short
//     pages, so the time of a single request would show nothing.
//  2. After that, a read needs a place. There is one for each processor, but one less while point requests
//     arrive. The read gives its place up after slice if others wait.
//  3. Each owner has a queue, and the owners alternate, however many reads each of them has.
//  4. One place is still too many if the store has one core. While point requests arrive at such a store, its
//     reads pause after each slice.
//
// TimeSlices is a machine like the Executor: it does not block, it is not safe for concurrent use, and the
// clock is an argument. The shell asks it before a read's first key, because a page may end before its first
// checkpoint, and then at each checkpoint (Checkpoint). Point requests never take part, nor do commands with
// latches, because others wait for their latches (TaskSet.UsesTimeSlices).
type TimeSlices struct {
	// OneCore is set if the store's processors share one core.
	OneCore bool

	processors, places, running, waiting int
	owners                               map[string]*readOwner
	// ring are the owners with waiting reads, in the order in which they get places.
	ring []*readOwner
	// pause is the length of the pauses, or 0. worked is the time that reads with a place have used since the
	// last one.
	pause, worked time.Duration
}

type readOwner struct {
	name string
	// since is the start of the present period of freeEvery. used is the time that the owner's reads have run in
	// this period.
	used, since time.Duration
	reads       int
	queue       []*LongRead
}

// LongRead is a read that may take long. Its zero value has not begun.
type LongRead struct {
	// Wake is called once after each Wait, unless End comes first. It must not call TimeSlices.
	Wake func()

	owner *readOwner
	// seen is the time up to which the read's work is counted. The field until is the end of its slice.
	seen, until    time.Duration
	placed, queued bool
}

// Decision is what a long read does next.
type Decision uint8

const (
	// Continue: read on until the next checkpoint.
	Continue Decision = iota
	// WaitForSlice: wait until Wake is called.
	WaitForSlice
	// RefuseRead: too many reads wait, and this read's owner has used up its share of the queue.
	RefuseRead
)

const (
	freeTime, freeEvery = time.Millisecond, 20 * time.Millisecond
	slice               = time.Millisecond
	maxWaitingReads     = 1024
	// oneCorePause is the pause of rule 4. It leaves long reads half of the core.
	oneCorePause = slice
	// manyOwners is the size of the map of owners at which Begin deletes the owners that have no reads.
	manyOwners = 256
)

// NewTimeSlices returns the TimeSlices of a store with a number of processors.
func NewTimeSlices(processors int) *TimeSlices {
	return &TimeSlices{processors: processors, places: max(1, processors), owners: make(map[string]*readOwner)}
}

// Begin adds a read of an owner. End must follow.
func (x *TimeSlices) Begin(r *LongRead, owner string, now time.Duration) {
	o := x.owners[owner]
	if o == nil {
		if len(x.owners) >= manyOwners {
			for name, idle := range x.owners { // order-free: all without reads are deleted
				if idle.reads == 0 {
					delete(x.owners, name)
				}
			}
		}
		o = &readOwner{name: owner, since: now}
		x.owners[owner] = o
	}
	o.reads++
	r.owner, r.seen = o, now
}

// Check decides how a read continues. The read has worked since Begin, Check or Wake.
func (x *TimeSlices) Check(r *LongRead, now time.Duration) Decision {
	o := r.owner
	x.count(r, now)
	switch {
	case r.placed && (now < r.until || x.waiting == 0):
		if now >= r.until {
			r.until = now + slice
		}
		return Continue
	case !r.placed && o.used <= freeTime:
		return Continue
	case !r.placed && x.running < x.places && x.waiting == 0:
		x.place(r, now)
		return Continue
	case !r.placed && !fair.Allows(maxWaitingReads, int64(x.waiting), int64(len(o.queue)), len(x.ring)):
		return RefuseRead
	}
	if len(o.queue) == 0 {
		x.ring = append(x.ring, o)
	}
	o.queue = append(o.queue, r)
	r.queued = true
	x.waiting++
	if r.placed {
		r.placed = false
		x.running--
		x.next(now)
	}
	return WaitForSlice
}

// Pause returns how long a read that may continue must first be idle, or 0. The read keeps its place
// meanwhile, so no other one runs instead.
func (x *TimeSlices) Pause(r *LongRead, now time.Duration) time.Duration {
	if x.pause == 0 || !r.placed || x.worked < slice {
		return 0
	}
	x.worked, r.seen, r.until = 0, now+x.pause, now+x.pause+slice
	return x.pause
}

// End removes a read, whether it waits or not.
func (x *TimeSlices) End(r *LongRead, now time.Duration) {
	if r.queued {
		x.leave(r)
	} else {
		x.count(r, now)
	}
	r.owner.reads--
	if r.placed {
		r.placed = false
		x.running--
		x.next(now)
	}
}

// Adapt sets the number of places, and the pauses. points is true if point requests have arrived since the
// last call.
func (x *TimeSlices) Adapt(points bool, now time.Duration) {
	places, pause := x.processors, time.Duration(0)
	if points {
		places--
	}
	if points && x.OneCore {
		pause = oneCorePause
	}
	x.places, x.pause = max(1, places), pause
	x.next(now)
}

// Running returns the number of reads that have a place.
func (x *TimeSlices) Running() int { return x.running }

// Waiting returns the number of reads that wait for a place.
func (x *TimeSlices) Waiting() int { return x.waiting }

// Places returns the number of places.
func (x *TimeSlices) Places() int { return x.places }

// count adds the work of a read to that of its owner.
func (x *TimeSlices) count(r *LongRead, now time.Duration) {
	work := max(0, now-r.seen) // a read may end during its pause
	o := r.owner
	if now-o.since >= freeEvery {
		o.since, o.used = now, min(work, freeEvery)
	} else {
		o.used += work
	}
	if r.placed {
		x.worked += work
	}
	r.seen = now
}

func (x *TimeSlices) place(r *LongRead, now time.Duration) {
	x.running++
	r.placed, r.seen, r.until = true, now, now+slice
}

// next gives free places to the first owners of the ring.
func (x *TimeSlices) next(now time.Duration) {
	for x.running < x.places && len(x.ring) > 0 {
		o := x.ring[0]
		x.ring = x.ring[1:]
		r := o.queue[0]
		if o.queue = o.queue[1:]; len(o.queue) > 0 {
			x.ring = append(x.ring, o)
		}
		x.waiting--
		r.queued = false
		x.place(r, now)
		r.Wake()
	}
}

// leave removes a waiting read from its queue.
func (x *TimeSlices) leave(r *LongRead) {
	o := r.owner
	r.queued = false
	x.waiting--
	o.queue = without(o.queue, r)
	if len(o.queue) == 0 {
		x.ring = without(x.ring, o)
	}
}

func without[T comparable](list []T, gone T) []T {
	kept := make([]T, 0, len(list))
	for _, one := range list {
		if one != gone {
			kept = append(kept, one)
		}
	}
	return kept
}
