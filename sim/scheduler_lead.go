package sim

import (
	"time"

	"github.com/shoal-kv/shoal/scheduler/election"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// These are the delays of scheduler/meta. Only the campaign is slower, which makes the simulation cheaper.
// renewBy is shorter than a renewal's timeout, because the model does not repeat a lost request.
const (
	campaignEvery  = 200 * time.Millisecond
	electionCallBy = 3 * time.Second
	writeBy        = 10 * time.Second
	campaignSoon   = 20 * time.Millisecond
	renewBy        = time.Second
)

func (s *scheduler) renewEvery() time.Duration { return s.lease / election.RenewalsPerLease }

// handleElection handles a report about etcd's leader, unless a newer report has arrived.
func (s *scheduler) handleElection(leads bool, moves int) {
	if moves > s.moves {
		s.moves, s.leadsEtcd = moves, leads
		if t := s.term; t != nil {
			t.lose("etcd has elected a leader")
		}
	}
}

// campaign checks the leader key that this member's etcd has, and repeats this until the member leads.
func (s *scheduler) campaign() {
	e, key := s.g.etcd, s.key
	every := campaignEvery
	if s.leadsEtcd {
		every = campaignSoon
	}
	again := func() { s.p.After(every, s.campaign) }
	look := election.Look{
		Held: key.revision != 0, Revision: key.revision, Own: key.holder == s,
		LeadsEtcd: s.leadsEtcd, Moved: s.looked != s.moves, Now: s.now(),
	}
	s.looked = s.moves
	s.knows = nil
	if look.Held && !look.Own {
		s.knows, look.Lease = key.holder, key.holder.lease
	}
	switch s.candidate.Decide(look) {
	case election.Take:
		s.take(again)
	case election.Remove:
		s.knows = nil
		e.ask(s, electionCallBy, func() any { e.remove(key.revision); return true }, func(any) { again() })
	default:
		again()
	}
}

// take creates the leader key with a new lease.
func (s *scheduler) take(again func()) {
	e := s.g.etcd
	began := s.now()
	e.ask(s, electionCallBy, func() any { return e.grant(election.KeyTTL(s.lease)) }, func(res any) {
		lease, ok := res.(int64)
		if !ok {
			again()
			return
		}
		e.ask(s, electionCallBy, func() any { return e.create(s, lease) }, func(res any) {
			revision, _ := res.(int64)
			if revision == 0 {
				e.ask(s, renewBy, func() any { e.revoke(lease); return true }, func(any) {})
				again()
				return
			}
			s.knows = s
			s.term = &schedulerTerm{
				s: s, revision: revision, lease: lease, end: election.Begun(began, s.lease),
				streams: make(map[uint64]*link), seen: make(map[uint64]epoch),
			}
			s.term.sequencer.t, s.term.stamps.t = s.term, s.term
			s.p.After(s.renewEvery(), s.term.renew)
			s.term.load()
		})
	})
}

// renew extends the lease, and repeats this until the leadership is lost.
func (t *schedulerTerm) renew() {
	s, e := t.s, t.s.g.etcd
	asked, moves := s.now(), s.moves
	again := func() {
		if !election.Abandoned(t.end, s.now()) {
			s.p.After(s.renewEvery(), t.renew)
		} else {
			t.lose("the lease ran out")
		}
	}
	var r election.Renewal
	var next func()
	ask := func(do func() any, learn func(any)) {
		e.ask(s, renewBy, do, func(res any) {
			if res == nil {
				again()
				return
			}
			learn(res)
			next()
		})
	}
	next = func() {
		if t.over {
			return
		}
		r.Deposed = s.moves != moves || !s.leadsEtcd
		switch step, why := r.Next(); step {
		case election.ReadKey:
			ask(func() any { return e.leader.revision }, func(res any) { r.Read, r.Own = true, res == t.revision })
		case election.KeepAlive:
			ask(func() any { return e.keepAlive(t.lease) }, func(any) { r.Renewed = true })
		case election.Extend:
			t.end = election.Extended(t.end, asked, s.lease)
			t.wakeLapsed()
			again()
		default:
			t.lose(why)
		}
	}
	next()
}

// awaitEnd calls then as soon as the lease ends after now, or the leadership is lost, like
// meta.Leadership.AwaitEnd.
func (t *schedulerTerm) awaitEnd(now time.Time, then func()) {
	if election.Lapsed(t.end, now) {
		t.lapsed = append(t.lapsed, func() { t.awaitEnd(now, then) })
		return
	}
	then()
}

func (t *schedulerTerm) wakeLapsed() {
	for _, wake := range t.lapsed {
		t.s.p.Soon(0, wake)
	}
	t.lapsed = nil
}

// load creates the term from the map. The term serves requests once its first save is durable.
func (t *schedulerTerm) load() {
	e := t.s.g.etcd
	l := machine.NewLoader(machine.Config{
		ClusterID: clusterID, Replicas: t.s.g.c.cfg.Replicas, TimestampWindow: timestampWindow,
		Schedule: t.s.g.c.cfg.schedule(), SnapshotPatience: t.s.g.c.cfg.SnapshotPatience,
		Seed: t.s.g.c.cfg.Seed + uint64(t.revision),
	}, t.s.now())
	e.ask(t.s, electionCallBy, func() any { return e.scan(l.Prefixes()) }, func(res any) {
		ops, ok := res.([]machine.Op)
		if t.over {
			return
		}
		if !ok {
			t.lose("the map was not read")
			return
		}
		for _, op := range ops {
			t.s.g.c.must(l.Take(op.Key, op.Value))
		}
		m, save := l.Term(t.moment())
		t.stamps.change(func(machine.Now) (*machine.Save, error) { return save, nil }, func(err error) {
			if err == nil {
				t.m, t.latest = m, m.Timestamps.Latest(t.moment())
				t.begin()
			}
		})
	})
}

// begin starts to serve requests.
func (t *schedulerTerm) begin() {
	c := t.s.g.c
	c.result.Counts.SchedulerChanges++
	c.w.Trace.Add(world.Scheduler, t.s.p, []byte("leads"))
	c.w.Trace.Tell(world.Scheduler, t.s.p, nil, "leads the schedulers")
	t.s.p.After(timestampWindow/machine.RenewalsPerWindow, t.keepAhead)
	t.schedule(1)
}

// keepAhead saves the ends of ranges before they are needed.
func (t *schedulerTerm) keepAhead() {
	if t.over {
		return
	}
	t.stamps.change(t.m.Timestamps.Renew, func(err error) {
		if err != nil {
			return
		}
		t.change(t.m.RenewIDs, func(error) { t.s.p.After(timestampWindow/machine.RenewalsPerWindow, t.keepAhead) })
	})
}

// lose ends the term, revokes the lease, and campaigns again.
func (t *schedulerTerm) lose(why string) {
	if t.over {
		return
	}
	s := t.s
	t.over, t.end = true, time.Time{}
	s.term, s.knows = nil, nil
	t.wakeLapsed()
	t.breakStreams()
	s.g.c.w.Trace.Add(world.Scheduler, s.p, []byte(why))
	s.g.c.w.Trace.Tell(world.Scheduler, s.p, nil, "does not lead any more: "+why)
	e := s.g.etcd
	e.ask(s, time.Second, func() any { e.revoke(t.lease); return true }, func(any) { s.campaign() })
}
