package lockwait

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/fair"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// Edge describes a wait: the transaction Txn waits for the transaction Owner, which has locked Key.
// Within the keyspace of Key, transactions are identified by their start timestamps. Key is the user's key.
type Edge struct {
	Txn, Owner uint64
	Key        []byte
	// Tag is the resource group tag of the request that waits. Clients show it.
	Tag []byte
}

func (e Edge) same(other Edge) bool {
	return e.Txn == other.Txn && e.Owner == other.Owner && bytes.Equal(e.Key, other.Key)
}

// maxEdges bounds the memory of a Detector, as a limit of package fair. Further waits are not checked for
// cycles; their clients repeat the request after MaxWait.
const maxEdges = 1 << 18

// Detector finds cycles of transactions that wait for each other. A cluster has one Detector, which receives
// all waits. It drops an edge after MaxWait: no wait is longer, and the message about its end may have been
// lost.
type Detector struct {
	// Keyspaces reports whether the cluster has keyspaces. It may be nil.
	Keyspaces func() bool

	waits map[transaction][]timedEdge // by the waiting transaction, in the order of arrival
	size  int
	edges fair.Limit[keyspace.Space]
	swept time.Duration
}

// transaction identifies a transaction. Those of two keyspaces may have the same start: a cycle through both
// would end a wait without need, and show one program the keys of the other.
type transaction struct {
	space keyspace.Space
	start uint64
}

// waiter returns the transaction that waits.
func (d *Detector) waiter(e Edge) transaction {
	return transaction{keyspace.SpaceOf(e.Key, d.Keyspaces != nil && d.Keyspaces()), e.Txn}
}

type timedEdge struct {
	Edge
	until time.Duration
	place fair.Place[keyspace.Space]
}

// Wait adds an edge, or renews it. If it closes a cycle, it returns the cycle's edges instead: from the wait
// of e.Owner to e itself. now must be measured from the same moment in all calls.
func (d *Detector) Wait(e Edge, now time.Duration) []Edge {
	if now-d.swept >= MaxWait {
		d.sweep(now)
	}
	if cycle := d.cycle(e, now); cycle != nil {
		return cycle
	}
	d.Done(e)
	if d.waits == nil {
		d.waits = make(map[transaction][]timedEdge)
		d.edges.Max = cmp.Or(d.edges.Max, maxEdges)
	}
	txn := d.waiter(e)
	place, ok := d.edges.Take(d.size, func() keyspace.Space { return txn.space })
	if !ok {
		return nil
	}
	d.waits[txn] = append(d.waits[txn], timedEdge{e, now + MaxWait, place})
	d.size++
	return nil
}

// Done removes an edge.
func (d *Detector) Done(e Edge) {
	txn := d.waiter(e)
	edges := d.waits[txn]
	if at := slices.IndexFunc(edges, func(other timedEdge) bool { return e.same(other.Edge) }); at >= 0 {
		edges[at].place.Leave()
		d.keep(txn, slices.Delete(edges, at, at+1), 1)
	}
}

// cycle returns a shortest path from e.Owner to e.Txn, followed by e, or nil.
func (d *Detector) cycle(e Edge, now time.Duration) []Edge {
	space := d.waiter(e).space
	reached := map[uint64]Edge{e.Owner: {}} // for each transaction, the edge that leads to it
	for next := []uint64{e.Owner}; len(next) > 0; next = next[1:] {
		for _, wait := range d.waits[transaction{space, next[0]}] {
			if _, ok := reached[wait.Owner]; ok || wait.until <= now {
				continue
			}
			reached[wait.Owner] = wait.Edge
			if wait.Owner != e.Txn {
				next = append(next, wait.Owner)
				continue
			}
			cycle := []Edge{e}
			for at := e.Txn; at != e.Owner; at = cycle[len(cycle)-1].Txn {
				cycle = append(cycle, reached[at])
			}
			slices.Reverse(cycle)
			return cycle
		}
	}
	return nil
}

// sweep removes the edges that have expired.
func (d *Detector) sweep(now time.Duration) {
	d.swept = now
	for txn, edges := range d.waits { // order-free: each transaction is handled by itself
		for i := range edges {
			if edges[i].until <= now {
				edges[i].place.Leave()
			}
		}
		left := slices.DeleteFunc(edges, func(e timedEdge) bool { return e.until <= now })
		d.keep(txn, left, len(edges)-len(left))
	}
}

func (d *Detector) keep(txn transaction, edges []timedEdge, removed int) {
	d.size -= removed
	if len(edges) == 0 {
		delete(d.waits, txn)
		return
	}
	d.waits[txn] = edges
}
