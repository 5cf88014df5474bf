package sim

import (
	"fmt"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/wire"
	"github.com/shoal-kv/shoal/sim/world"
)

// link is a store's heartbeat stream to the leader. It is opened again after every failure, and each start of
// the store has a new link. It delivers in order, and loses what the network loses.
type link struct {
	g *schedulers
	s *store
	// t is the term at the other end, or nil while there is no stream.
	t    *schedulerTerm
	wait time.Duration
	// queue holds the newest report of each region while there is no stream.
	queue []*pdpb.RegionHeartbeatRequest
	// sent is the number of the last report, and before the number of the last report in the previous stream.
	// lastArrived has, by region, the number of the last report that arrived.
	sent, before uint64
	lastArrived  map[uint64]uint64
}

const (
	pingAfter   = 10 * time.Second
	pingTimeout = 3 * time.Second
)

// connect connects a starting store to the schedulers.
func (g *schedulers) connect(s *store) {
	l := &link{g: g, s: s, wait: minBackoff}
	g.links[s.id] = l
	g.founded()
	g.register(s, s.p, s.admitted)
	l.open()
}

// gone reports whether the store has ended or restarted.
func (l *link) gone() bool { return l.g.links[l.s.id] != l || !l.s.p.Up() }

// open opens a stream, and then makes the store report all regions, because a new leader knows only what the
// stores report.
func (l *link) open() {
	if l.gone() {
		return
	}
	a := l.g.client(l.s.p)
	again := func() {
		l.s.p.After(l.wait, l.open)
		l.wait = min(2*l.wait, maxBackoff)
	}
	to := a.leader
	if to == nil {
		a.find(0, func(found *scheduler) {
			if found == nil {
				again()
			} else {
				l.open()
			}
		})
		return
	}
	l.g.c.call(l.s.p, to.p, attemptBy, func(answer func(any)) {
		to.serve(answer, func(t *schedulerTerm) {
			t.streams[l.s.id] = l
			l.before, l.lastArrived = l.sent, make(map[uint64]uint64)
			answer(t)
		})
	}, func(res any) {
		t, ok := res.(*schedulerTerm)
		if !ok {
			a.forget(to)
			again()
			return
		}
		if l.gone() {
			return
		}
		l.t, l.wait = t, minBackoff
		for _, hb := range l.queue {
			l.send(hb)
		}
		l.queue = nil
		l.s.st.Resend()
		l.g.storeHeartbeat(l.s, l.s.step.StoreStats(uint32(l.s.lives)))
		l.s.pump()
		l.s.p.After(pingAfter, func() { l.ping(t) })
	})
}

// ping detects a stream whose other end has failed.
func (l *link) ping(t *schedulerTerm) {
	if l.gone() || l.t != t {
		return
	}
	l.g.c.call(l.s.p, t.s.p, pingTimeout, func(answer func(any)) { answer(!t.over && t.streams[l.s.id] == l) },
		func(res any) {
			if res != true {
				l.broke(t)
				return
			}
			l.s.p.After(pingAfter, func() { l.ping(t) })
		})
}

// broke searches for the next leader.
func (l *link) broke(t *schedulerTerm) {
	if l.gone() || l.t != t {
		return
	}
	l.t = nil
	l.g.client(l.s.p).forget(t.s)
	l.s.p.After(l.wait, l.open)
}

// regionHeartbeat reports a region that the store leads.
func (g *schedulers) regionHeartbeat(s *store, hb *pdpb.RegionHeartbeatRequest) {
	l := g.links[s.id]
	if l.t != nil {
		l.send(hb)
		return
	}
	for i, old := range l.queue {
		if old.Region.Id == hb.Region.Id {
			l.queue[i] = hb
			return
		}
	}
	l.queue = append(l.queue, hb)
}

func (l *link) send(hb *pdpb.RegionHeartbeatRequest) {
	b, err := hb.Marshal()
	l.g.c.must(err)
	l.g.c.w.Trace.Add(world.Scheduler, l.s.p, b)
	l.sent++
	l.carry(l.t, l.sent, hb)
}

// resendAfter is the time after which the stream repeats a lost report, like TCP: the report of a change must
// not be delayed until the next regular report.
const resendAfter = 200 * time.Millisecond

func (l *link) carry(t *schedulerTerm, number uint64, hb *pdpb.RegionHeartbeatRequest) {
	arrived := false
	l.g.c.net.Send(l.s.p, t.s.p, func() {
		arrived = true
		if !t.over && t.streams[l.s.id] == l && number > max(l.before, l.lastArrived[hb.Region.Id]) {
			l.lastArrived[hb.Region.Id] = number
			t.regionHeartbeat(l, hb)
		}
	})
	l.s.p.After(resendAfter, func() {
		if !arrived && !l.gone() && l.t == t {
			l.carry(t, number, hb)
		}
	})
}

func (t *schedulerTerm) regionHeartbeat(l *link, hb *pdpb.RegionHeartbeatRequest) {
	r := wire.Region(hb)
	before := t.m.Cluster.Scan(r.Meta.StartKey, r.Meta.EndKey, 0)
	command, err := t.m.RegionHeartbeat(r, t.moment())
	if err == nil {
		t.checkTaken(r, before)
		t.s.g.c.checkDivided(r.Meta, before)
	}
	t.saveRegions()
	if command != nil && t.holds() { // the product waits for a lapsed lease; a lost order is no easier
		t.push(command)
	}
}

// push sends an order to the store that leads the region, if the store has a stream.
func (t *schedulerTerm) push(command *operator.Order) {
	l := t.streams[command.Leader.StoreId]
	if l == nil {
		return
	}
	t.checkOrder(command)
	res := wire.Order(command, clusterID)
	b, err := res.Marshal()
	t.s.g.c.must(err)
	tr := t.s.g.c.w.Trace
	tr.Add(world.Scheduler, t.s.p, b)
	if tr.Telling() {
		tr.Tell(world.Scheduler, t.s.p, l.s.p, fmt.Sprintf("region %d %s", command.Region, command.For))
	}
	once := false
	t.s.g.c.net.Send(t.s.p, l.s.p, func() {
		if !once && !l.gone() && l.t == t {
			once = true
			l.s.answer(res)
		}
	})
}

// breakStreams ends all streams, and breakStream ends one. The stores notice this if the network allows it.
func (t *schedulerTerm) breakStreams() {
	for _, s := range t.s.g.c.stores {
		if l := t.streams[s.id]; l != nil {
			t.breakStream(l)
		}
	}
}

func (t *schedulerTerm) breakStream(l *link) {
	delete(t.streams, l.s.id)
	t.s.g.c.net.Send(t.s.p, l.s.p, func() { l.broke(t) })
}
