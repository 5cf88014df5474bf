package raftstore

import (
	"slices"
	"sync"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// applyQueue divides the work for the data engine among the apply workers.
//
// A mailbox for each worker would lose the order between regions. A split creates regions of other workers, a
// merge removes one, and a snapshot may take over the range of a region whose work was submitted before it.
// So only local work (apply.Work.IsLocal), which is nearly all, goes to the lane of its region's worker. Any
// other work is a barrier: the first worker applies it when all earlier work is done, and no worker applies
// later work meanwhile. Each region therefore goes through the same states as with a single queue.
type applyQueue struct {
	workerOf func(regionID uint64) int

	mu    sync.Mutex
	lanes []lane
	// ordered is the first barrier that waits, and all work after it. It is later than the work in the lanes.
	ordered []apply.Work
	// exclusive is true while the first worker has work from ordered.
	exclusive bool
	closed    bool
}

// lane is the local work of one worker. busy is true from take to finish.
type lane struct {
	work []apply.Work
	busy bool
	wake chan struct{}
}

func newApplyQueue(workers int, workerOf func(regionID uint64) int) *applyQueue {
	q := &applyQueue{workerOf: workerOf, lanes: make([]lane, workers)}
	for i := range q.lanes {
		q.lanes[i].wake = make(chan struct{}, 1)
	}
	return q
}

// put appends work, and never blocks. It returns false if the queue is closed.
func (q *applyQueue) put(tasks []apply.Work) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	for i := range tasks {
		t := &tasks[i]
		if len(q.ordered) > 0 || !t.IsLocal() {
			q.ordered = append(q.ordered, tasks[i:]...)
			q.signal(0)
			break
		}
		worker := q.workerOf(t.RegionID)
		l := &q.lanes[worker]
		if l.work = append(l.work, *t); len(l.work) == 1 {
			q.signal(worker)
		}
	}
	return true
}

// signal wakes a worker if it can take work. The caller holds mu, as for the next two methods.
func (q *applyQueue) signal(worker int) {
	if q.mayTake(worker) {
		select {
		case q.lanes[worker].wake <- struct{}{}:
		default:
		}
	}
}

func (q *applyQueue) mayTake(worker int) bool {
	return len(q.lanes[worker].work) > 0 && !q.exclusive || worker == 0 && len(q.ordered) > 0 && q.idle()
}

// idle reports whether all work before ordered is done.
func (q *applyQueue) idle() bool {
	return !slices.ContainsFunc(q.lanes, func(l lane) bool { return l.busy || len(l.work) > 0 })
}

// waiting reports whether take would return work.
func (q *applyQueue) waiting(worker int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mayTake(worker)
}

// take removes and returns the work that a worker may apply now. Unless there is none, the worker calls
// finish before its next take. The queue uses the memory of space for later work.
func (q *applyQueue) take(worker int, space []apply.Work) (tasks []apply.Work) {
	clear(space)
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.mayTake(worker) {
		return space[:0]
	}
	l := &q.lanes[worker]
	from := &l.work
	if len(l.work) == 0 {
		from, q.exclusive = &q.ordered, true
	}
	tasks, *from, l.busy = *from, space[:0], true
	return tasks
}

// finish records that the work of a worker's last take is in the engine, or is abandoned. It returns true if
// the queue is closed and this was the last worker with work.
func (q *applyQueue) finish(worker int) (last bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lanes[worker].busy = false
	if q.exclusive {
		q.exclusive = false
		for other := range q.lanes {
			q.signal(other)
		}
	} else if len(q.ordered) > 0 {
		q.signal(0)
	}
	return q.closed && q.idle()
}

// close makes the queue refuse all later work. It removes and returns the work that waits.
func (q *applyQueue) close() (left []apply.Work) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range q.lanes {
		left, q.lanes[i].work = append(left, q.lanes[i].work...), nil
	}
	left, q.ordered, q.closed = append(left, q.ordered...), nil, true
	return left
}

func (q *applyQueue) length() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := len(q.ordered)
	for i := range q.lanes {
		n += len(q.lanes[i].work)
	}
	return n
}
