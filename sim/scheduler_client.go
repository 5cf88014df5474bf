package sim

import (
	"errors"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// These are the timeouts of scheduler/client. The model's pauses are longer, and it does not ask other
// members during an attempt, so it stays longer with a former leader.
const (
	askMemberBy = 2 * time.Second
	attemptBy   = 5 * time.Second
	minBackoff  = 20 * time.Millisecond
	maxBackoff  = 500 * time.Millisecond
)

// notLeader is the answer of a scheduler without a term.
type notLeader struct{}

// schedulerClient sends a process's requests to the group, like the real clients: it asks the last known
// leader, and, after a failure that another leader might avoid, asks the members for the leader, one after
// the other.
type schedulerClient struct {
	g      *schedulers
	p      *world.Process
	leader *scheduler // nil while unknown
}

func (g *schedulers) client(p *world.Process) *schedulerClient {
	a := g.clients[p]
	if a == nil {
		a = &schedulerClient{g: g, p: p}
		g.clients[p] = a
	}
	return a
}

// serve runs do if the scheduler leads.
func (s *scheduler) serve(answer func(any), do func(t *schedulerTerm)) {
	if t := s.term; t != nil && t.serves() {
		do(t)
		return
	}
	answer(notLeader{})
}

// find asks the members for the leader, beginning with the i-th.
func (a *schedulerClient) find(i int, done func(*scheduler)) {
	if i == len(a.g.members) {
		done(nil)
		return
	}
	type known struct{ leader *scheduler }
	m := a.g.members[i]
	a.g.c.call(a.p, m.p, askMemberBy, func(answer func(any)) { answer(known{m.knows}) }, func(res any) {
		if k, ok := res.(known); ok && k.leader != nil {
			a.leader = k.leader
			done(k.leader)
			return
		}
		a.find(i+1, done)
	})
}

// forget makes the next call search for the leader, unless another one was found in the meantime.
func (a *schedulerClient) forget(s *scheduler) {
	if a.leader == s {
		a.leader = nil
	}
}

// schedulerCall is one call, with all its attempts.
type schedulerCall struct {
	a     *schedulerClient
	until int64
	wait  time.Duration
	do    func(t *schedulerTerm, answer func(any))
	done  func(any)
	// floor has the largest timestamp and ID that any caller had received when the present attempt was sent.
	floor floor
}

// call runs do at the leader. done is called exactly once unless the process dies: with the answer, or with
// nil after the time patience. do may have run several times.
func (a *schedulerClient) call(patience time.Duration, do func(t *schedulerTerm, answer func(any)), done func(any)) {
	x := &schedulerCall{a: a, until: a.p.Monotonic() + int64(patience), wait: minBackoff, do: do, done: done}
	x.attempt()
}

func (x *schedulerCall) left() time.Duration { return time.Duration(x.until - x.a.p.Monotonic()) }

func (x *schedulerCall) attempt() {
	a := x.a
	if x.left() <= 0 {
		x.done(nil)
		return
	}
	to := a.leader
	if to == nil {
		a.find(0, func(found *scheduler) {
			if found == nil {
				x.again()
			} else {
				x.attempt()
			}
		})
		return
	}
	x.floor = a.g.grants.received
	a.g.c.call(a.p, to.p, min(attemptBy, x.left()), func(answer func(any)) {
		to.serve(answer, func(t *schedulerTerm) { x.do(t, answer) })
	}, func(res any) {
		switch res.(type) {
		case nil, notLeader:
			a.forget(to)
			x.again()
		default:
			a.g.grants.receive(x, res)
			x.done(res)
		}
	})
}

func (x *schedulerCall) again() {
	wait := min(x.wait, max(0, x.left()))
	x.wait = min(2*x.wait, maxBackoff)
	x.a.p.After(wait, x.attempt)
}

// lookUpBy is how long clients try to look up a region before they continue with something else.
const lookUpBy = 3 * time.Second

// locate returns the region that contains a key and its last known leader. Both are nil if no scheduler
// answers with one.
func (g *schedulers) locate(from *world.Process, key []byte, done func(*metapb.Region, *metapb.Peer)) {
	g.lookUp(from, func(m *machine.Term) located { return located{m.Cluster.FindRegion(key)} }, done)
}

func (g *schedulers) lookUp(from *world.Process, find func(*machine.Term) located,
	done func(*metapb.Region, *metapb.Peer),
) {
	g.client(from).call(lookUpBy, func(t *schedulerTerm, answer func(any)) { answer(find(t.m)) }, func(res any) {
		l, _ := res.(located)
		done(l.split())
	})
}

// allocIDs requests count consecutive IDs. first is 0 if no scheduler answers.
func (g *schedulers) allocIDs(from *world.Process, count uint64, done func(first uint64)) {
	g.client(from).call(attemptBy, func(t *schedulerTerm, answer func(any)) { t.allocIDs(count, answer) }, func(res any) {
		ids, _ := res.(idRange)
		done(ids.first)
	})
}

// timestamps requests a batch of timestamps, from first to last. Both are 0 if no scheduler answers.
func (g *schedulers) timestamps(from *world.Process, count uint32, done func(first, last uint64)) {
	g.client(from).call(attemptBy, func(t *schedulerTerm, answer func(any)) { t.timestamps(count, answer) },
		func(res any) {
			ts, _ := res.(stamps)
			done(ts.first, ts.last)
		})
}

// region returns a region and its leader in the scheduler's view. Both are nil if they are unknown.
func (g *schedulers) region(from *world.Process, id uint64, done func(*metapb.Region, *metapb.Peer)) {
	g.lookUp(from, func(m *machine.Term) located { return located{m.Cluster.Region(id)} }, done)
}

// requestSplit requests the IDs for a split. The answer is nil if the request was rejected or no scheduler
// answered.
func (g *schedulers) requestSplit(from *world.Process, region *metapb.Region, parts int,
	done func([]machine.SplitIDs),
) {
	g.client(from).call(attemptBy, func(t *schedulerTerm, answer func(any)) {
		var list []machine.SplitIDs
		t.allocate(func(machine.Now) (save *machine.Save, err error) {
			if list, save, err = t.m.Split(region, parts); len(list) > 0 {
				t.s.g.grants.grantIDs(t, idRange{list[0].Region, list[parts-1].Region + uint64(len(region.Peers))})
			}
			return save, err
		}, func(err error) { reply(list, err, answer) })
	}, func(res any) {
		list, _ := res.([]machine.SplitIDs)
		done(list)
	})
}

// storeHeartbeat sends a store's heartbeat, in one attempt of a few seconds, because the next one follows
// soon.
func (g *schedulers) storeHeartbeat(s *store, stats *pdpb.StoreStats) {
	life, self, sent := s.p.Life(), s.self(), g.c.w.Now()
	stats.StoreId = s.id
	g.client(s.p).call(attemptBy, func(t *schedulerTerm, answer func(any)) { t.storeHeartbeat(stats, self, answer) },
		func(res any) {
			if s.p.Life() != life {
				return
			}
			var replaced *cluster.ReplacedError
			switch res := res.(type) {
			case registration.Cluster:
				// A real store ends one call before it begins the next, so it never gets answers in the wrong order.
				if sent >= s.answeredBeat {
					s.answeredBeat = sent
					s.hears(res)
				}
			case error:
				switch {
				case !errors.As(res, &replaced):
				case s.replaced():
					s.retire(res)
				default:
					s.c.violate("store %d serves, and was replaced: %v", s.id, res)
				}
			}
		})
}

// calm stops merges permanently. The stores split regions above a few hundred bytes, while the schedulers
// merge regions below 20 MiB. With this configuration, the cluster would split and merge forever; real
// configurations avoid that (P7). All other balancing continues.
func (g *schedulers) calm() { g.limit("merge") }

// limit prevents the schedulers from the given kinds of work.
func (g *schedulers) limit(kinds ...string) {
	none := make(map[string]string)
	for _, kind := range kinds {
		none[kind+"-schedule-limit"] = "0"
	}
	g.client(g.founder).call(recovery, func(t *schedulerTerm, answer func(any)) {
		t.change(func(machine.Now) (*machine.Save, error) { return t.m.SetConfig(none) }, func(err error) {
			if err != nil {
				answer(notLeader{})
				return
			}
			answer(true)
		})
	}, func(any) {})
}
