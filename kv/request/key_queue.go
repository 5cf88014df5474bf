package request

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/fair"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/region"
)

// A user's lock is a key that its holder has written. Waiters that poll the key notice its deletion late.
// With a change feed they all notice it, and all but one then fail. So they wait in a queue at the key's
// leader, and each deletion gives one of them the turn to write the key.
//
// Transactions that read and then write a hot key have a queue too. Otherwise those of different programs
// would read the same value, and all but one would fail. The write of such a transaction passes the turn on,
// and a blind write does not (yield.go).
//
// A queue only advises. The waiter's transaction decides who writes the key, so the queue is neither
// replicated nor stored, and a client may ignore it. Each wait ends after QueueTimeout, and the waiter asks
// again with its ticket, which keeps its position. That repairs whatever the queue has missed: a change of
// the leader, a split, a rejected write, or a deleted range.

// QueueTimeout limits a wait in the queue of a key. It also limits a turn, whose waiter may have died. A much
// shorter turn would starve a distant waiter, which needs three round trips to write the key.
const QueueTimeout = 500 * time.Millisecond

// Queued is the result of a command that asks for the turn at a key.
type Queued struct {
	atomicpb.QueueRequest
	Encoded []byte
	// Held is set if the key is a lock, and has a committed value. The command has the latch of a lock, so no
	// write can come between its snapshot and its place in the queue.
	Held bool
	// Respond returns the command's response.
	Respond func(atomicpb.QueueAnswer) Response
}

// keyQueues has a queue for each key that has a waiter or a turn.
type keyQueues struct {
	byKey  map[queueID]*keyQueue
	byTask map[*Task]*keyWaiter
	limit  fair.Limit[string]
	// yielding is the number of blind writes that wait in all queues (yield.go).
	yielding int
	// updating is the number of waiters in the queues of hot keys.
	updating int
}

type queueID struct {
	key       string
	forUpdate bool
}

type keyQueue struct {
	id queueID
	// held is set while the key is a lock that exists.
	held bool
	// waiters are in the order of their tickets. turn is nil unless a waiter is about to write the key.
	waiters []*keyWaiter
	turn    *keyWaiter
	// yielding are the blind writes that wait for the holder of the turn.
	yielding []*yielding
}

// keyWaiter is one request of a waiter. Timers refer to it and not to the task, whose memory is used again.
type keyWaiter struct {
	ticket uint64
	// task is nil unless the request waits in queue.
	task  *Task
	queue *keyQueue
}

func newKeyQueues(limit fair.Limit[string]) keyQueues {
	return keyQueues{byKey: make(map[queueID]*keyQueue), byTask: make(map[*Task]*keyWaiter), limit: limit}
}

// enqueue makes a task wait for its turn at a key. It returns false if the task has its response instead.
func (x *Executor) enqueue(t *Task) (waits bool) {
	r := t.Result.Queued
	id := queueID{string(r.Encoded), r.ForUpdate}
	q := x.queues.byKey[id]
	contended := q != nil
	if !contended {
		q = &keyQueue{id: id}
	}
	x.forgetTicket(q, r.Ticket)
	q.setHeld(r.Held)
	w, answer := &keyWaiter{ticket: r.Ticket}, atomicpb.NotYet
	switch {
	case r.Action == atomicpb.Leave:
	case q.isFree() && q.position(r.Ticket) == 0:
		answer = atomicpb.Turn
		if contended || r.ForUpdate && x.hasRoomForTurn() { // a lock without contention costs no memory
			x.giveTurn(q, w)
		}
	case r.Action == atomicpb.Wait:
		waits = x.addWaiter(q, w, t)
		answer = atomicpb.NotQueued
	}
	t.Result.Response = r.Respond(answer)
	x.advance(q)
	return waits
}

// forgetTicket ends the turn and the earlier request of a waiter that has sent another request.
func (x *Executor) forgetTicket(q *keyQueue, ticket uint64) {
	if q.turn != nil && q.turn.ticket == ticket {
		q.turn = nil
	}
	if at := q.position(ticket); at < len(q.waiters) && q.waiters[at].ticket == ticket {
		x.answerWaiter(q.waiters[at], atomicpb.NotYet)
	}
}

// position returns the number of waiters with a smaller ticket.
func (q *keyQueue) position(ticket uint64) int {
	at, _ := slices.BinarySearchFunc(q.waiters, ticket, func(w *keyWaiter, ticket uint64) int {
		return cmp.Compare(w.ticket, ticket)
	})
	return at
}

func (q *keyQueue) isFree() bool { return !q.held && q.turn == nil }

// setHeld ends the turn at a lock that is held, whoever has written it.
func (q *keyQueue) setHeld(held bool) {
	q.held = held
	if held {
		q.turn = nil
	}
}

// addWaiter returns false if the task must not wait.
func (x *Executor) addWaiter(q *keyQueue, w *keyWaiter, t *Task) bool {
	if x.stopped || x.After == nil {
		return false
	}
	place, ok := x.takePlace(t, &x.queues.limit, len(x.queues.byTask)+len(x.queues.byKey))
	if !ok {
		return false
	}
	x.release(t)
	x.arrivals++
	t.step, t.wait.place, t.wait.arrival = Wait, place, x.arrivals
	w.task, w.queue = t, q
	if q.id.forUpdate {
		t.wait.key = t.Result.Queued.Key
		x.queues.updating++
	}
	q.waiters = slices.Insert(q.waiters, q.position(w.ticket), w)
	x.queues.byKey[q.id], x.queues.byTask[t] = q, w
	x.After(QueueTimeout, func() {
		if w.task != nil {
			x.answerWaiter(w, atomicpb.NotYet)
			x.advance(q)
		}
	})
	return true
}

// advance gives the turn of a free key to the next waiter, and deletes a queue that is no longer needed.
func (x *Executor) advance(q *keyQueue) {
	if q.isFree() && len(q.waiters) > 0 {
		next := q.waiters[0]
		x.answerWaiter(next, atomicpb.Turn)
		x.giveTurn(q, next)
	}
	if q.turn == nil && len(q.waiters) == 0 {
		delete(x.queues.byKey, q.id)
		x.resumeYielding(q)
	}
}

// hasRoomForTurn reports whether a turn without waiters may get a queue.
func (x *Executor) hasRoomForTurn() bool {
	return x.After != nil && len(x.queues.byKey) < x.queues.limit.Max/2
}

func (x *Executor) giveTurn(q *keyQueue, w *keyWaiter) {
	q.turn = w
	x.queues.byKey[q.id] = q
	x.After(QueueTimeout, func() {
		if q.turn == w {
			q.turn = nil
			x.advance(q)
		}
	})
}

func (x *Executor) answerWaiter(w *keyWaiter, answer atomicpb.QueueAnswer) {
	t := x.removeWaiter(w)
	t.Result.Response = t.Result.Queued.Respond(answer)
	t.Wake(t.answer(nil))
}

func (x *Executor) removeWaiter(w *keyWaiter) *Task {
	t, at := w.task, w.queue.position(w.ticket)
	w.task = nil
	w.queue.waiters = slices.Delete(w.queue.waiters, at, at+1)
	delete(x.queues.byTask, t)
	if w.queue.id.forUpdate {
		x.queues.updating--
	}
	t.wait.place.Leave()
	return t
}

// leaveQueue removes a task whose caller has given up. It does nothing unless the task waits in a queue.
func (x *Executor) leaveQueue(t *Task) {
	if w := x.queues.byTask[t]; w != nil {
		x.removeWaiter(w)
		x.advance(w.queue)
	}
}

// advanceQueues informs the queues of the commits that a task is about to propose. The next waiter
// thus gets its timestamp while raft replicates the write, and its read waits for the outcome (T7).
func (x *Executor) advanceQueues(t *Task) {
	writes := t.Result.Writes
	for i := 0; i < len(writes) && len(x.queues.byKey) > 0; i++ {
		m := &writes[i]
		if m.CF != engine.Write || m.Op != storage.Put {
			continue
		}
		key, _, err := keys.SplitVersion(m.Key)
		lock, hot := x.queues.byKey[queueID{string(key), false}], x.queues.byKey[queueID{string(key), true}]
		if err != nil || lock == nil && hot == nil {
			continue
		}
		record, err := keys.DecodeWrite(m.Value)
		if err != nil || record.Kind != keys.KindPut && record.Kind != keys.KindDelete {
			continue
		}
		if lock != nil {
			lock.setHeld(record.Kind == keys.KindPut)
			x.advance(lock)
		}
		if hot != nil && !t.writesBlindly(key) {
			hot.turn = nil
			x.resumeYielding(hot)
			x.advance(hot)
		}
	}
}

// stopQueues rejects all waiters, so that they ask another store.
func (x *Executor) stopQueues() {
	for _, t := range slices.SortedFunc(maps.Keys(x.queues.byTask), byArrival) {
		x.removeWaiter(x.queues.byTask[t])
		t.Wake(t.answer(&region.StoppedError{StoreID: t.Target.StoreID}))
	}
	clear(x.queues.byKey)
}
