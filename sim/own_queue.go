package sim

import (
	"context"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/sim/world"
)

// In some rushes, transactions wait in the queues of a key's leader (kv/request/key_queue.go), as those of
// package shoal do for a hot key and for a user's lock. The queues only advise, so the history must be valid
// as without them. What they can break is liveness, which Cluster.drain checks.

const (
	// turnTimeout limits the wait for a turn.
	turnTimeout = 2 * time.Second
	// quitters is the share of the transactions that give up after a read, and quittersInTurn that share among
	// those that have waited for a turn.
	quitters, quittersInTurn = 0.05, 0.3
)

// errGivesUp is the error of a function that returns after a read, as with "not enough money".
var errGivesUp = errors.NewNoStackError("the function gives up")

// mayGiveUp ends a transaction without a commit, with some probability.
func (x *ownTxn) mayGiveUp(probability float64) {
	if x.err == nil && len(x.read) > 0 && world.Chance(x.cl.rng, probability) {
		x.err = errGivesUp
		x.cl.c.result.Counts.GaveUp++
	}
}

// waiter is a thread's place in the queue of a key.
type waiter struct {
	*thread
	request atomicpb.QueueRequest
}

func (t *thread) newWaiter(key []byte, first atomicpb.QueueAction, forUpdate bool) *waiter {
	// Few random bits let some waiters have the same ticket.
	ticket := timestamp.Compose(time.Duration(t.cl.c.w.Now()).Milliseconds(), 1+t.cl.rng.Int64N(16))
	user := key[len(t.cl.own().Bounds().Start):]
	return &waiter{t, atomicpb.QueueRequest{Key: user, Ticket: ticket, Action: first, ForUpdate: forUpdate}}
}

func (t *thread) ownContext() *ownContext {
	return &ownContext{Context: context.Background(), thread: t, dead: new(bool)}
}

// await returns when the waiter has the turn, or must continue without it. Some waiters have little time.
func (w *waiter) await() {
	ctx := w.within(pick(w.cl.rng, turnTimeout, turnTimeout, 20*time.Millisecond)).ownContext()
	for answer := atomicpb.NotYet; answer == atomicpb.NotYet; w.request.Action = atomicpb.Wait {
		answer, _ = w.cl.own().Queue(ctx, w.request) // the answer is NotQueued after an error
		if answer == atomicpb.Turn {
			w.cl.c.result.Counts.Turns++
		}
	}
}

// leave passes the turn on, unless the program has died.
func (w *waiter) leave() {
	if !world.Chance(w.cl.rng, 0.1) {
		w.cl.own().LeaveQueue(w.ownContext(), w.request)
	}
}

// attemptInTurn waits for the turn, reads the key, and lets change decide by its value. It leaves the queue
// unless it has written the key, which it reports.
func (w *waiter) attemptInTurn(key []byte, change func(x *ownTxn, value string)) (wrote, decided bool) {
	if world.Chance(w.cl.rng, 0.5) { // so that it shares a message with another waiter's Leave
		w.sleep(world.Between(w.cl.rng, 0, 30*time.Millisecond))
	}
	w.await()
	var last *ownTxn
	decided = w.attemptOwn(func(x *ownTxn) {
		last = x
		value := x.get(key)[0]
		x.mayGiveUp(quittersInTurn)
		if x.err == nil {
			change(x, value)
		}
	})
	if wrote = last != nil && last.err == nil && len(last.writes) > 0; !wrote {
		w.leave()
	}
	return wrote, decided
}

// updateInTurn reads and writes the register that the other transactions of a rush overwrite blindly, so that
// these yield.
func (t *thread) updateInTurn(g *group) (decided bool) {
	key := g.keys[0]
	_, decided = t.newWaiter(key, atomicpb.Wait, true).attemptInTurn(key, func(x *ownTxn, _ string) { x.putRegister(key) })
	return decided
}

// lockInTurn uses a register as a lock: it writes the key if that is absent, and then deletes it. Some
// threads also delete a key that they have not written, as the end of a lease does.
func (t *thread) lockInTurn(g *group) (decided bool) {
	key := g.keys[1]
	holds, decided := t.newWaiter(key, atomicpb.Ask, false).attemptInTurn(key, func(x *ownTxn, value string) {
		if value == "" {
			x.put(key, x.cl.value())
		}
	})
	if !holds && world.Chance(t.cl.rng, 0.5) {
		return decided
	}
	t.sleep(world.Between(t.cl.rng, 0, 20*time.Millisecond))
	return t.attemptOwn(func(x *ownTxn) { x.put(key, "") }) && decided
}
