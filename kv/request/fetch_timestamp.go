package request

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/proto/region"
)

// Some tasks need a timestamp that the scheduler issues after their arrival: those with a timestamp that it
// may not have issued yet (timestamp.go), forced locks on a key whose commit timestamp this store has chosen
// (Result.Unissued), and transactions in a region that this store has just begun to lead (leadership.go).
// They wait without latches, and then start again. Only a writer that needs a proof of its readers' versions
// keeps its latches (async_commit.go).
//
// One request to the scheduler serves all tasks that wait when it is sent. It does not serve a task that
// begins to wait later, however late its answer arrives: meanwhile the scheduler may have issued a higher
// timestamp to a reader. So the requests are numbered. A task records the number of the next request, and an
// answer carries the number of its own.

const (
	// MaxUnanswered is how long a task waits for the scheduler's answer.
	MaxUnanswered = time.Second
	// refetchDelay is the delay before the next request to a scheduler that has not answered.
	refetchDelay = 100 * time.Millisecond
)

// fetches is the part of an Executor that asks the scheduler for timestamps.
type fetches struct {
	// issued is the greatest timestamp that the store has fetched or closed.
	issued uint64
	// unansweredAt is what issued was when a batch last got no timestamps.
	unansweredAt uint64
	// fetching is set while a request is in progress. unverified is set if a task that this request does not
	// serve has a timestamp that must be verified.
	fetching, unverified bool
	// unsynced are the leaderships that need a timestamp, by region, and asked those for which one is being
	// fetched.
	unsynced, asked map[uint64]leadership
	// awaiting are the tasks that wait for an answer.
	awaiting map[*Task]struct{}
}

// fetchedTimestamp is the scheduler's answer to the request with a number. ts is 0 if the request has failed.
type fetchedTimestamp struct{ request, ts uint64 }

// serves reports whether the timestamp was requested after a task began to wait.
func (f fetchedTimestamp) serves(t *Task) bool { return f.request >= t.wait.request }

// beginWait records when a task begins to wait for the scheduler.
func (x *Executor) beginWait(t *Task) {
	x.arrivals++
	t.wait.arrival, t.wait.request = x.arrivals, x.memory.marks.next()
}

// awaitTimestamp makes a task wait for a timestamp. The task has no latches.
func (x *Executor) awaitTimestamp(t *Task) Step {
	if x.stopped {
		return t.answer(&region.StoppedError{StoreID: t.Target.StoreID})
	}
	var ok bool
	if t.wait.place, ok = x.takePlace(t, &x.timestampWaiters, len(x.awaiting)); !ok {
		return t.answerUnsynced()
	}
	t.step = Wait
	x.awaiting[t] = struct{}{}
	x.awaitAnswer(t)
	return Wait
}

// awaitIssued makes a task wait until the scheduler has issued Result.Unissued. It keeps its turn for a lock.
func (x *Executor) awaitIssued(t *Task) Step {
	x.release(t)
	t.wait.unverified = t.Result.Unissued
	step := x.awaitTimestamp(t)
	if step == Answer {
		x.passTurn(t)
	}
	return step
}

// awaitProof makes a registered writer wait until the store knows which versions of its keys' readers the
// scheduler has issued.
func (x *Executor) awaitProof(t *Task) {
	x.awaiting[t] = struct{}{}
	x.beginWait(t)
	x.afterWait(t, MaxUnanswered, func() {
		x.release(t)
		x.endWait(t, t.answerUnsynced())
	})
	x.unverified = true
	x.fetch()
}

// prove chooses a waiting writer's commit timestamp if the scheduler's answer decides it.
//
// If the request was sent after the writer registered, the answer is above the version of each earlier reader
// that took its version from the scheduler. Higher versions are from wrong clocks. The writer does not wait
// for them, so such a reader delays nobody, and only its own snapshot may change.
func (x *Executor) prove(t *Task, answer fetchedTimestamp) {
	o := &t.order
	if o.wanted > x.issued+1 && !answer.serves(t) {
		return
	}
	o.wanted = max(o.least, min(o.wanted, x.issued+1))
	o.least = o.wanted
	delete(x.awaiting, t)
	x.memory.followBatches(t)
	if o.ahead--; o.ahead == 0 {
		t.wakeToRead()
	}
}

// awaitAnswer sends a request to the scheduler on behalf of a waiting task.
func (x *Executor) awaitAnswer(t *Task) {
	x.beginWait(t)
	x.afterWait(t, MaxUnanswered, func() { x.endWait(t, t.answerUnsynced()) })
	if t.wait.unverified > 0 {
		x.unverified = true
		x.fetch()
	} else {
		x.sync(t.Target.RegionID, t.read.shown)
	}
}

// afterWait calls f after the duration d, unless the task's present wait has ended by then.
func (x *Executor) afterWait(t *Task, d time.Duration, f func()) {
	if x.After == nil {
		return
	}
	since := t.wait.arrival
	x.After(d, func() {
		if _, waits := x.awaiting[t]; waits && t.wait.arrival == since {
			f()
		}
	})
}

func (x *Executor) endWait(t *Task, step Step) {
	t.wait.place.Leave()
	delete(x.awaiting, t)
	x.wake(t, step)
}

// answerUnsynced rejects a task because the scheduler does not answer. The client repeats the request.
func (t *Task) answerUnsynced() Step {
	return t.answer(&region.MaxTimestampNotSyncedError{RegionID: t.Target.RegionID})
}

func (x *Executor) fetch() {
	if !x.fetching && (x.unverified || len(x.unsynced) > 0) {
		x.fetching = true
		x.ask()
	}
}

// ask sends one request for all tasks and regions that need a timestamp now.
func (x *Executor) ask() {
	maps.Copy(x.asked, x.unsynced)
	clear(x.unsynced)
	x.unverified = false
	x.memory.marks.requested++
	request := x.memory.marks.requested
	x.Timestamp(func(ts uint64) { x.fetched(fetchedTimestamp{request, ts}) })
}

// fetched handles the scheduler's answer, and continues the tasks that have waited for it.
func (x *Executor) fetched(answer fetchedTimestamp) {
	ts := answer.ts
	if ts == 0 {
		x.After(refetchDelay, x.ask)
		return
	}
	asked := x.asked
	x.asked = make(map[uint64]leadership)
	x.issued, x.memory.marks.answered = max(x.issued, ts), answer.request
	x.memory.setSynced(asked, ts, x.MaxLead)
	for _, t := range x.awaitingTasks() {
		switch _, isSynced := asked[t.Target.RegionID]; {
		case t.order.unproven():
			x.prove(t, answer)
		case t.wait.unverified > ts && answer.serves(t):
			x.waitUntilIssued(t)
		case t.wait.unverified > ts, t.wait.unverified == 0 && !isSynced: // the next answer decides
		default:
			t.wait.place.Leave()
			delete(x.awaiting, t)
			x.restart(t)
		}
	}
	x.fetching = false // after the loop, so that one request serves all tasks that wait again
	x.fetch()
}

// waitUntilIssued makes a task wait until the scheduler issues its timestamp, or rejects the task.
func (x *Executor) waitUntilIssued(t *Task) {
	ahead, err := CheckAhead(t.wait.unverified, x.issued)
	if err != nil {
		x.endWait(t, t.answer(err))
		return
	}
	x.beginWait(t)
	x.afterWait(t, ahead, func() { x.awaitAnswer(t) })
}

func byArrival(a, b *Task) int { return cmp.Compare(a.wait.arrival, b.wait.arrival) }

// awaitingTasks returns the tasks that wait for a timestamp, in the order of their arrival.
func (x *Executor) awaitingTasks() []*Task {
	return slices.SortedFunc(maps.Keys(x.awaiting), byArrival)
}
