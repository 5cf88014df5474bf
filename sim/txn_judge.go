package sim

import (
	"math"
	"time"

	"github.com/shoal-kv/shoal/sim/world"
)

// sweepStep limits the time of one change after healing, and sweepTries determines the delay before the next
// one.
const (
	sweepStep  = 5 * time.Second
	sweepTries = 6
)

// sweep changes a key of every group after healing, and reads all keys. It ends all remaining transactions:
// the locks of a dead client may stay for long, because the scheduler's timestamps do not advance for some
// time after its calendar was set forward and back.
func (x *transactions) sweep(cl *client, deadline world.Time, end func()) {
	x.resting = true
	cl.spawn(time.Duration(deadline-x.c.w.Now()), func(t *thread) {
		for _, g := range cl.keys.groups {
			for !x.rewrite(t.within(sweepStep), g) {
				t.cleanLocks(math.MaxUint64)
				if !t.sleep(backoff(sweepTries)) {
					return
				}
			}
		}
		for !x.readAll(t) || !t.cleanLocks(math.MaxUint64) {
			if !t.sleep(backoff(sweepTries)) {
				return
			}
		}
		end()
	})
}

// rewrite changes the first key of a group. It reports whether that has succeeded.
func (x *transactions) rewrite(t *thread, g *group) bool {
	w := t.begin()
	w.mortality = 0
	key := string(g.keys[0])
	switch value := w.get(key); g.use() {
	case accounts:
		w.put(key, t.cl.balance(value, 0))
	case counters:
		w.put(key, t.cl.balance(value, 1))
	case lists:
		w.put(key, x.appended(value))
	default:
		w.put(key, t.cl.value())
	}
	w.commit()
	return w.succeeded
}

// readAll reads all keys in both directions.
func (x *transactions) readAll(t *thread) bool {
	w := t.begin()
	all := span{string(t.cl.keys.start), string(t.cl.keys.end)}
	forward := w.scan(all, allKeys, false)
	backward := w.scan(all, 7, true)
	w.commit()
	if !w.failed && len(forward) != len(backward) {
		x.c.violate("a scan finds %d keys, and one in the other direction %d", len(forward), len(backward))
	}
	return !w.failed
}

// judge checks the history of the run.
func (x *transactions) judge() {
	what := x.history.Check()
	if what == "" {
		what = x.history.CheckLists(isList)
	}
	if what != "" {
		x.c.violate("%s", what)
	}
}
