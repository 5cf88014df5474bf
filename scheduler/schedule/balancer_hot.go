package schedule

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// hotRegion spreads the load (load.go). In each round it relieves the busiest store that it can relieve, in
// the cheapest way: it transfers a leadership, or else moves a peer, or else splits a region (hot_split.go).
type hotRegion struct{}

// hotCandidates is the number of a store's hot regions that one round examines.
const hotCandidates = 256

func (hotRegion) schedule(j *job) {
	j.hotMoves.dropOld(j.now)
	l := j.loads(j.now)
	j.watchOverloads(l)
	if j.ctl.Room(operator.HotRegion) <= 0 {
		j.idle("there are as many operators for hot regions as may be (hot-region-schedule-limit)")
		return
	}
	if j.gathers(j.now) {
		j.idle("gather-leader keeps the leaders together")
		return
	}
	j.idle("no store has much more load than the others, or moving its hot regions would not help")
	for i, s := range l.stores {
		if !j.hasHotRegions(s) {
			continue
		}
		p := j.reliefOf(s, l, j.now)
		isOverloaded := len(p.targets) > 0
		p.targets = slices.DeleteFunc(p.targets, func(to *cluster.Store) bool { return !j.overloadHasLasted(s, to) })
		switch {
		case len(p.targets) > 0:
			j.noteSource(s, ReadSource, WriteSource)
			j.relieve(p)
		case i > 0:
		case isOverloaded:
			j.idle("store %d has more load than others, but that has not lasted long enough yet", s.ID())
		default:
			j.noteSource(s, ReadEven, WriteEven)
		}
		if j.done > 0 {
			return
		}
	}
}

// noteSource counts the event read for a store that reads more bytes than it writes, and otherwise the event
// write.
func (j *job) noteSource(s *cluster.Store, read, write HotEvent) {
	if t := j.cl.Tally(s.ID()); t.Read.Bytes > t.Write.Bytes {
		j.choices.noteHot(read, s)
	} else {
		j.choices.noteHot(write, s)
	}
}

func (j *job) relieve(p *relief) {
	p.regions = j.hottest(p.from, j.rng.below(j.cl.CountOn(p.from.ID(), cluster.Costly)))
	m, ok := p.bestMove()
	if !ok {
		j.splitHot(p)
		return
	}
	op, event, err := j.hotOperator(m)
	if err != nil {
		j.idle("%s", err.Error())
		return
	}
	added := j.add(op)
	if added {
		j.hotMoves.note(m, j.now)
		j.choices.noteHot(event, m.to)
	}
}

// hot reports whether a region with this heat has had much load for long enough.
func (c *Coordinator) hot(heat uint8) bool {
	return int(heat) >= max(1, c.cfg.HotRegionCacheHitsThreshold)
}

// hottest returns the regions whose peers on a store are costly. It examines at most hotCandidates regions of
// the store's index, beginning at the position first.
func (c *Coordinator) hottest(s *cluster.Store, first int) (list []*cluster.Region) {
	n := c.cl.CountOn(s.ID(), cluster.Costly)
	for i := range min(n, hotCandidates) {
		r := c.cl.RegionOn(s.ID(), cluster.Costly, (first+i)%n)
		if 10*r.CostOn(s.ID()) >= r.Cost.Leadership() { // a follower of a region with mostly reads costs little
			list = append(list, r)
		}
	}
	return list
}

// relief is the search for a way to take load from one store, the source. It changes nothing, so explanations
// use it too.
type relief struct {
	*Coordinator
	now     time.Time
	loads   *loads
	from    *cluster.Store
	targets []*cluster.Store
	regions []*cluster.Region
}

func (c *Coordinator) reliefOf(from *cluster.Store, l *loads, now time.Time) *relief {
	return &relief{Coordinator: c, now: now, loads: l, from: from, targets: l.targets(from)}
}

// bestMove returns the possible transfer that gains most or, without one, the best move of a peer.
func (p *relief) bestMove() (best hotMove, ok bool) {
	most := 0.0
	for _, transfers := range []bool{true, false} {
		for _, r := range p.regions {
			m, gain := p.bestMoveOf(r, transfers, most)
			if gain > most {
				best, most = m, gain
			}
		}
		if most > 0 {
			return best, true
		}
	}
	return best, false
}

// bestMoveOf returns a region's move of one kind to the least loaded target that can take it, if the move
// gains more than least.
func (p *relief) bestMoveOf(r *cluster.Region, transfers bool, least float64) (hotMove, float64) {
	if !p.hot(r.Cost.Heat) || p.ctl.Has(r.ID()) {
		return hotMove{}, 0
	}
	for _, to := range p.targets {
		m := p.moveTo(r, to)
		if m.isTransfer() != transfers {
			continue
		}
		gain := p.loads.gain(p.from, to, m.cost)
		if gain <= least {
			break // the following targets have more load
		}
		if p.hindrance(m) == "" {
			return m, gain
		}
	}
	return hotMove{}, 0
}

// moveTo returns the move of a region from the source to a store. Its cost is 0 if both stores follow.
func (p *relief) moveTo(r *cluster.Region, to *cluster.Store) hotMove {
	m := hotMove{region: r, from: p.from, to: to, cost: r.CostOn(p.from.ID())}
	if m.isTransfer() {
		m.cost -= r.Cost.Replica()
	}
	return m
}

// hindrance returns the reason why a move is impossible now; empty if it is possible.
func (p *relief) hindrance(m hotMove) string {
	r := m.region
	leads := r.LeaderStore() == m.from.ID()
	switch {
	case p.ctl.Has(r.ID()):
		return "the region has an operator already"
	case !p.hot(r.Cost.Heat):
		return "the load has not lasted long enough yet (hot-region-cache-hits-threshold)"
	case !p.overloadHasLasted(m.from, m.to) && p.balancesLoad(p.now):
		return "the difference between the two stores has not lasted long enough yet (hot-region-cache-hits-threshold)"
	case p.hotMoves.forbid(r, m.to, p.now):
		return "the region was moved for its load a short time ago"
	case leads && p.granted(m.from.ID()):
		return "the busy store keeps all its leaders (grant-leader)"
	case leads && p.mayLead(m.to, p.now) != Open:
		return p.mayLead(m.to, p.now).says(m.to)
	case !m.isTransfer():
		return p.copyHindrance(m)
	case !slices.Contains(p.canLead(r), r.OnStore(m.to.ID())):
		return "the replica there has not caught up, or the placement rules do not let it lead"
	}
	return ""
}

// copyHindrance is the part of hindrance for the move of a peer.
func (p *relief) copyHindrance(m hotMove) string {
	r := m.region
	switch filter := p.mayTake(m.to, r, p.now); {
	case p.loads.cost[m.from.ID()] < worthCopying || p.loads.of(m.to) > underloaded*p.loads.of(m.from):
		return "the difference is too small to copy data for it"
	case filter != Open:
		return filter.says(m.to)
	case !p.hasSpace(m.to):
		return "its disk is filling up (high-space-ratio), or its region weight is 0"
	case !p.ctl.MayRemove(m.from.ID(), r, p.now):
		return "the busy store has reached its limit of peers a minute (store limit remove-peer)"
	case !p.settled(r):
		return "the region's replicas need a repair first"
	case !p.asGood(r, p.rules.For(r.Meta.StartKey), m.from, m.to):
		return "the placement rules prefer the present store"
	}
	return ""
}

// hotOperator creates the operator for a move, and returns the event that counts its target.
func (c *Coordinator) hotOperator(m hotMove) (*operator.Operator, HotEvent, error) {
	r, from, to := m.region, m.from.ID(), m.to.ID()
	traffic, asLeader, asPeer := "write", WriteLeaderTarget, WritePeerTarget
	if r.Cost.Read > r.Cost.Write && r.LeaderStore() == from {
		traffic, asLeader, asPeer = "read", ReadLeaderTarget, ReadPeerTarget
	}
	if m.isTransfer() {
		op := transfer("hot-"+traffic, operator.Medium, operator.HotRegion, r, to)
		op.Brief = fmt.Sprintf("transfer hot %s leader: store %d to %d", traffic, from, to)
		return op, asLeader, nil
	}
	op, err := c.move("hot-"+traffic, operator.HotRegion, operator.Medium, r, from, to)
	return op, asPeer, err
}
