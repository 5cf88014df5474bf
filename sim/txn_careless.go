package sim

import (
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/sim/world"
)

// A careless transaction does what the public client allows, and a well-behaved program avoids. It locks with
// old timestamps, gives up while it waits, loses answers, and continues after a failed lock request. So the
// stores have locks of which the client knows nothing (T27).

const (
	// carelessShare is the share of careless transactions.
	carelessShare = 0.25
	// carelessEchoes is the probability that their requests arrive twice, and carelessLosses the probability
	// that they lose an answer.
	carelessEchoes, carelessLosses = 0.1, 0.1
)

// drawCareless draws whether the transaction is careless. Most careless transactions lock their keys.
func (x *transaction) drawCareless() {
	share := carelessShare
	if x.cl.c.cfg.Careless {
		share, x.ttl = 3*carelessShare, x.ttl/5 // or the run would mostly wait for abandoned locks
	}
	x.careless = world.Chance(x.cl.rng, share)
	x.pessimistic = x.pessimistic || x.careless && world.Chance(x.cl.rng, 0.5)
}

// lockTimestamp returns the for_update_ts of a lock request, or 0 if no scheduler answers. A careless
// transaction takes any timestamp that a client has received, most often a recent one.
func (x *transaction) lockTimestamp() uint64 {
	if !x.careless || world.Chance(x.cl.rng, 0.4) {
		return x.timestamp()
	}
	issued := x.cl.c.txns.issued
	back := x.cl.rng.IntN(min(len(issued), pick(x.cl.rng, 10, 100, len(issued))))
	return pick(x.cl.rng, x.at, issued[len(issued)-1-back])
}

// abandonLock requests a lock, and gives up before the answer. The store may grant the lock at any later
// time. Like the public client, the transaction sends no rollback if its context has ended.
func (x *transaction) abandonLock(key string) {
	x.sleep(world.Between(x.cl.rng, 0, 200*time.Millisecond)) // others commit after the transaction's start
	at := x.lockTimestamp()
	if at == 0 {
		return
	}
	x.forUpdate = at
	then := *x // the request keeps its fields while the transaction continues
	if !x.locks {
		then.primary = key
	}
	if world.Chance(x.cl.rng, 0.3) { // only the answer is lost, so this request cannot arrive late
		q := then.lockRequest([]string{key}, !then.locks, true)
		q.once = true
		answer, _, _ := x.exchange(q)
		x.failed = x.failed || answer == nil
		return
	}
	force := x.drawForce([]string{key})
	delay := pick(x.cl.rng, 0, 0, world.Between(x.cl.rng, 0, 200*time.Millisecond))
	x.cl.spawn(time.Second, func(t *thread) {
		t.sleep(delay)
		t.send(then.lockRequest([]string{key}, !then.locks, force))
	})
	x.sleep(world.Between(x.cl.rng, 0, 50*time.Millisecond))
	if world.Chance(x.cl.rng, 0.3) {
		x.cl.spawn(resolveBy, func(t *thread) { t.dropLocks([]string{key}, x.at, at) })
	}
}

// drawForce draws whether a request forces its lock.
func (x *transaction) drawForce(want []string) bool {
	force := len(want) == 1 && (world.Chance(x.cl.rng, 0.3) || x.cl.c.cfg.HotKeys)
	if force {
		x.forced = append(x.forced, want[0])
	}
	return force
}

// insertDeferred inserts a key without a lock, and leaves the check that it is absent to the prewrite.
func (x *transaction) insertDeferred(key string) {
	if world.Chance(x.cl.rng, 0.7) {
		x.abandonLock(key)
	}
	x.put(key, x.cl.value())
	x.changes[key].op, x.changes[key].deferred = kvrpcpb.Op_Insert, true
}
