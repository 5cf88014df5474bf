package sim

import (
	"slices"
	"strconv"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/sim/world"
)

// A client has one transaction at a time, so few commits would ever wait for the same key. In a rush, a
// client begins several transactions at once, which write one hot key, and so share raft entries (T32).

const (
	// rushes is the share of the own client's transactions that are a rush.
	rushes = 0.16
	// rejectedBatches is the probability that a store rejects the entry of a batch, as it does when it is busy.
	rejectedBatches = 0.1
)

// rush performs concurrent transactions on a group of registers. It reports whether it knows all outcomes.
func (t *thread) rush() (decided bool) {
	g, pending := t.cl.registers(), 3+t.cl.rng.IntN(5)
	queued := pick(t.cl.rng, nil, nil, (*thread).updateInTurn, (*thread).updateInTurn, (*thread).lockInTurn)
	decided = true
	t.Await(func(end func()) {
		for range pending {
			t.cl.spawn(t.cl.timeout, func(t *thread) {
				if queued != nil && world.Chance(t.cl.rng, 0.6) {
					decided = queued(t, g) && decided
				} else {
					decided = t.attemptOwn(func(x *ownTxn) { x.writeHotKey(g) }) && decided
				}
				if pending--; pending == 0 {
					end()
				}
			})
		}
	})
	return decided
}

// writeHotKey adds to the sum of a group, or overwrites its first register. Some transactions also read or
// write other registers.
func (x *ownTxn) writeHotKey(g *group) {
	rng := x.cl.rng
	if world.Chance(rng, 0.3) {
		x.get(g.keys[rng.IntN(groupKeys)])
	}
	if x.err == nil && world.Chance(rng, 0.3) {
		x.putRegister(g.keys[rng.IntN(groupKeys)])
	}
	switch {
	case x.err != nil:
	case world.Chance(rng, 0.7):
		x.addOne(sumKey(g))
	default:
		x.putRegister(g.keys[0])
	}
}

// sum counts the additions of 1 to a key. The history does not know its values, because no client does.
type sum struct {
	acknowledged, possible int
	// versions are those of the acknowledged additions.
	versions []uint64
}

// sumKey returns the key behind a group to which transactions add.
func sumKey(g *group) string { return string(g.keys[groupKeys-1]) + loadedMark + "sum" }

func (x *ownTxn) sum(key string) *sum {
	if x.cl.c.txns.sums[key] == nil {
		x.cl.c.txns.sums[key] = new(sum)
	}
	return x.cl.c.txns.sums[key]
}

// add adds 1 to a group's sum, or checks that the sum has each acknowledged addition once.
func (x *ownTxn) add(g *group) {
	key := sumKey(g)
	if world.Chance(x.cl.rng, 0.7) {
		x.addOne(key)
		return
	}
	s := x.sum(key)
	least := s.acknowledged
	if n, _, ok := x.readSum(key, 0); ok && (n < least || n > s.possible) {
		x.cl.c.violate("%s is %d after %d acknowledged additions, and %d possible ones", key, n, least, s.possible)
	}
}

func (x *ownTxn) addOne(key string) {
	x.writes[key] = keyclient.Write{Op: atomicpb.Add, Key: x.user(key), By: 1}
	x.err = x.txn.Write(x.writes[key])
}

// readSum returns a sum and its version as of a timestamp; 0 means now.
func (x *ownTxn) readSum(key string, ts uint64) (n int, version uint64, ok bool) {
	rows := []keyclient.Row{{Key: x.user(key)}}
	if x.cl.own().View(keyclient.Snapshot{TS: ts}).Fill(x.ctx, rows) != nil {
		return 0, 0, false
	}
	n, _ = strconv.Atoi(string(rows[0].Value))
	return n, rows[0].Version, true
}

// checkAddition checks that a committed addition has its own version, which is 1 above the version before it.
func (x *ownTxn) checkAddition(key string, commitTS uint64) {
	s := x.sum(key)
	if slices.Contains(s.versions, commitTS) {
		x.cl.c.violate("two additions to %s have the version %d", key, commitTS)
	}
	s.versions = append(s.versions, commitTS)
	// A commit may be one above the newest timestamp. Only a read at an issued timestamp is repeatable.
	if _, err := x.cl.own().Timestamp(x.ctx); err != nil {
		return
	}
	after, version, ok := x.readSum(key, commitTS)
	if !ok {
		return
	}
	if before, _, ok := x.readSum(key, commitTS-1); ok && (after != before+1 || version != commitTS) {
		x.cl.c.violate("the addition of 1 at %d has changed %s from %d to %d, with the version %d",
			commitTS, key, before, after, version)
	}
}

func (x *ownTxn) countSums(count func(*sum)) {
	for key, w := range x.writes { // order-free: each key has its own sum
		if w.Op == atomicpb.Add {
			count(x.sum(key))
		}
	}
}
