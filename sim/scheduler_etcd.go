package sim

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// etcd models the map that the schedulers share. It is linearizable, durable, and sometimes slow. Each
// scheduler contains a member, so etcd works while a majority of the schedulers run and are connected, and
// one of these members leads etcd. The leading member's clock measures the leases. When another member
// becomes the leader, every lease starts again, with an additional election timeout.
type etcd struct {
	g   *schedulers
	rng *rand.Rand
	// revision counts writes.
	revision int64
	data     map[string][]byte
	leader   leaderKey
	leases   []etcdLease
	// lead is the scheduler whose member leads, or nil. moves counts the elections. quorumAt is the last time at
	// which this member reached a majority; after electionTimeout, another member is elected.
	lead            *scheduler
	moves           int
	quorumAt        world.Time
	electionTimeout time.Duration
	// hiccups is the share of slow messages.
	hiccups float64
}

// leaderKey is the leader key. revision is the revision of its creation, or 0 if the key does not exist.
type leaderKey struct {
	holder   *scheduler
	revision int64
	lease    int64
}

type etcdLease struct {
	id  int64
	ttl time.Duration
	// ends is a reading of the leading member's monotonic clock.
	ends int64
}

const (
	etcdTick            = 100 * time.Millisecond
	etcdElectionTimeout = time.Second
)

func newEtcd(g *schedulers) *etcd {
	return &etcd{g: g, rng: g.c.w.Rand("etcd"), data: make(map[string][]byte)}
}

// ask sends a request to a member. do runs at one point in time. done is called exactly once unless the
// process dies: with do's result, or with nil after the time patience. In this case do may have run or not.
func (e *etcd) ask(s *scheduler, patience time.Duration, do func() any, done func(any)) {
	life, over := s.p.Life(), false
	end := func(res any) {
		if !over && s.p.Life() == life {
			over = true
			done(res)
		}
	}
	s.p.After(patience, func() { end(nil) })
	e.g.c.w.After(e.delay(), func() {
		if !e.reaches(s) {
			return
		}
		res, leads, moves := do(), e.lead == s, e.moves
		e.g.c.w.After(e.delay(), func() {
			if e.lead == nil || e.linked(s, e.lead) {
				s.p.Deliver(func() {
					if s.p.Life() == life {
						s.handleElection(leads, moves)
					}
					end(res)
				})
			}
		})
	})
}

func (e *etcd) delay() time.Duration {
	if world.Chance(e.rng, e.hiccups) {
		return world.Between(e.rng, 0, time.Second)
	}
	return world.Between(e.rng, 200*time.Microsecond, 3*time.Millisecond)
}

func (e *etcd) linked(a, b *scheduler) bool {
	return a == b || e.g.c.net.Connected(a.p, b.p) && e.g.c.net.Connected(b.p, a.p)
}

func works(s *scheduler) bool { return s.p.Up() && !s.p.Suspended() }

// couldLead reports whether a member is connected to a majority, including itself.
func (e *etcd) couldLead(s *scheduler) bool {
	if !works(s) {
		return false
	}
	n := 0
	for _, other := range e.g.members {
		if works(other) && e.linked(s, other) {
			n++
		}
	}
	return 2*n > len(e.g.members)
}

func (e *etcd) reaches(s *scheduler) bool {
	return e.lead != nil && e.couldLead(e.lead) && e.linked(s, e.lead)
}

// tick elects a leader, informs the members, and ends leases.
func (e *etcd) tick() {
	now := e.g.c.w.Now()
	switch {
	case e.lead != nil && e.couldLead(e.lead):
		e.quorumAt = now
		e.expire()
	case now-e.quorumAt > world.Time(e.electionTimeout):
		e.elect()
	}
	for _, s := range e.g.members {
		if s.p.Up() && e.reaches(s) {
			s.key = e.leader
		}
		if s.moves != e.moves && e.lead != nil && s.p.Up() && e.linked(s, e.lead) {
			leads, moves, life := e.lead == s, e.moves, s.p.Life()
			s.p.Soon(world.Between(e.rng, 0, 2*etcdTick), func() {
				if s.p.Life() == life {
					s.handleElection(leads, moves)
				}
			})
		}
	}
	e.g.c.w.After(etcdTick, e.tick)
}

func (e *etcd) elect() {
	var candidates []*scheduler
	for _, s := range e.g.members {
		if e.couldLead(s) {
			candidates = append(candidates, s)
		}
	}
	if len(candidates) == 0 {
		return
	}
	e.lead = candidates[e.rng.IntN(len(candidates))]
	e.moves++
	e.quorumAt = e.g.c.w.Now()
	// Followers whose connections break elect the next leader at once, although the old one may be alive.
	e.electionTimeout = pick(e.rng, 0, world.Between(e.rng, etcdElectionTimeout, 2*etcdElectionTimeout))
	for i := range e.leases {
		e.leases[i].ends = e.lead.p.Monotonic() + int64(e.leases[i].ttl+etcdElectionTimeout)
	}
	e.g.c.w.Trace.Add(world.Scheduler, e.lead.p, []byte("etcd"))
	e.g.c.w.Trace.Tell(world.Scheduler, e.lead.p, nil, "leads etcd")
}

func (e *etcd) expire() {
	now := e.lead.p.Monotonic()
	e.leases = slices.DeleteFunc(e.leases, func(l etcdLease) bool {
		if l.ends > now {
			return false
		}
		e.dropKey(l.id)
		return true
	})
}

// dropKey removes the leader key if it belongs to the lease.
func (e *etcd) dropKey(lease int64) {
	if e.leader.revision != 0 && e.leader.lease == lease {
		e.remove(e.leader.revision)
	}
}

func (e *etcd) grant(ttl time.Duration) int64 {
	e.revision++
	e.leases = append(e.leases, etcdLease{e.revision, ttl, e.lead.p.Monotonic() + int64(ttl)})
	return e.revision
}

// keepAlive extends a lease. It returns nil if the lease has ended.
func (e *etcd) keepAlive(lease int64) any {
	for i := range e.leases {
		if e.leases[i].id == lease {
			e.leases[i].ends = e.lead.p.Monotonic() + int64(e.leases[i].ttl)
			return true
		}
	}
	return nil
}

func (e *etcd) revoke(lease int64) {
	e.leases = slices.DeleteFunc(e.leases, func(l etcdLease) bool { return l.id == lease })
	e.dropKey(lease)
}

// create creates the leader key if there is none and the lease is valid. It returns the key's revision, or 0.
func (e *etcd) create(holder *scheduler, lease int64) int64 {
	if e.leader.revision != 0 || !slices.ContainsFunc(e.leases, func(l etcdLease) bool { return l.id == lease }) {
		return 0
	}
	e.revision++
	e.leader = leaderKey{holder, e.revision, lease}
	return e.revision
}

// remove deletes the leader key if it has this revision.
func (e *etcd) remove(revision int64) {
	if revision != 0 && e.leader.revision == revision {
		e.leader.holder.checkDeposed()
		e.leader = leaderKey{}
	}
}

// outcome is the result of a guarded write.
type outcome uint8

const (
	refused outcome = iota
	written
	exists
)

// write atomically changes the map if the leader key has the given revision.
func (e *etcd) write(guard int64, save *machine.Save) outcome {
	if e.leader.revision != guard {
		return refused
	}
	if _, ok := e.data[save.IfAbsent]; save.IfAbsent != "" && ok {
		return exists
	}
	e.revision++
	b := binary.AppendVarint(nil, e.revision)
	for _, op := range save.Ops {
		b = append(append(b, op.Key...), op.Value...)
		if op.Value == nil {
			delete(e.data, op.Key)
		} else {
			e.data[op.Key] = op.Value
		}
	}
	e.g.c.w.Trace.Add(world.Scheduler, e.leader.holder.p, b)
	return written
}

// scan returns the pairs whose keys begin with one of the prefixes, ordered by key.
func (e *etcd) scan(prefixes []string) (ops []machine.Op) {
	for key, value := range e.data { // order-free: sorted below
		if slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, p) }) {
			ops = append(ops, machine.Op{Key: key, Value: value})
		}
	}
	slices.SortFunc(ops, func(a, b machine.Op) int { return strings.Compare(a.Key, b.Key) })
	return ops
}
