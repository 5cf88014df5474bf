package schedule

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// A store's partners are the stores with which it shares regions. With few partners, one frame of raft
// messages serves many regions, so a write costs less. With many, more stores can rebuild a lost one. The
// first matters while a store has little data, and the second when it has much. So balance-region fills new
// stores in copysets, which are groups of stores with the same regions, and widens them when they have grown.

// In a copyset, only the partners can send the copies of a lost store, and only the other stores can receive
// them. These limits keep that repair short.
const (
	// copysetWeight is the number of MiB up to which stores may have all their regions in common. Two partners
	// send that much within about 20 seconds.
	copysetWeight = 4096
	// copysetRegions is the greatest number of regions of a store that gives away whole ones. With the default
	// limits, three stores receive half of them within a minute.
	copysetRegions = 64
)

// wholeMove takes all peers of a region to other stores.
type wholeMove struct {
	from, to []uint64
	lead     uint64
}

// planWhole returns the move of a whole region, if its peer on the source is worth a move, and the others can
// follow. It ignores the stores' quotas, because a single move in the meantime would mix the copysets. All
// its stores must therefore have equal limits, or the slowest one would delay the others.
func (j *job) planWhole(r *cluster.Region, source *cluster.Store, targets []*cluster.Store) (m wholeMove, ok bool) {
	rules := j.rules.For(r.Meta.StartKey)
	if len(rules) > 1 || len(r.Meta.Peers) < 2 || j.granted(r.LeaderStore()) || !j.startsWhole(source, targets[0], r) {
		return m, false
	}
	targets = j.copysetTargets(r, source, targets)
	moved := r
	for _, p := range r.Meta.Peers {
		from := j.cl.Store(p.StoreId)
		if from == nil || !j.fitsCopyset(from) || !j.ctl.HaveEqualLimits(from.ID(), source.ID()) {
			return m, false
		}
		at := slices.IndexFunc(targets, func(to *cluster.Store) bool {
			return moved.OnStore(to.ID()) == nil && j.mayFollow(from, to, r) && j.asGood(moved, rules, from, to) &&
				!j.unsettlesLoad(r, from, to, r.Cost.Replica(), j.now)
		})
		if at < 0 {
			return m, false
		}
		moved = withPeerMoved(moved, from, targets[at])
		m.from, m.to = append(m.from, from.ID()), append(m.to, targets[at].ID())
	}
	leader := j.cl.Store(r.LeaderStore())
	isTooBusy := func(to uint64) bool { return j.unsettlesLoad(r, leader, j.cl.Store(to), r.CostOn(leader.ID()), j.now) }
	m.lead = j.bestLeader(slices.DeleteFunc(slices.Clone(m.to), isTooBusy))
	return m, m.lead != 0
}

// moveWhole starts the move, unless it must wait for a store's quota.
func (j *job) moveWhole(r *cluster.Region, m wholeMove) bool {
	peers := present(r)
	for i := range peers {
		peers[i].Store = m.to[i]
		if !j.ctl.MayRemove(m.from[i], r, j.now) || !j.ctl.MayAdd(m.to[i], r, j.now) {
			j.limited = true
			return false
		}
	}
	opts := j.options()
	opts.Lead = m.lead
	steps, err := operator.Build(r, peers, opts)
	if err != nil {
		j.idle("%s", err.Error())
		return false
	}
	brief := fmt.Sprintf("mv peer: store %v to %v", m.from, m.to)
	return j.add(operator.New(moveRegion, brief, operator.Region, operator.Low, r, steps...))
}

// mayFollow is evens for a peer of a whole region. It is enough if the move evens the numbers of regions, and
// does not make the scores less even. On disks above high-space-ratio, equal stores have slightly different
// scores, so the last region would otherwise be worth a move on only some stores of a copyset.
func (c *Coordinator) mayFollow(from, to *cluster.Store, r *cluster.Region) bool {
	evensCounts := c.regionCount(from) >= c.regionCount(to)+2
	return c.evens(from, to, r) || evensCounts && c.regionScore(from, 0) > c.regionScore(to, r.Weight())
}

// startsWhole reports whether a region's peer is worth the move of the whole region. evens alone would reject
// the last move between stores that should end with equal data, whenever the region is slightly larger than
// the others. Single moves would then mix the copysets.
func (c *Coordinator) startsWhole(from, to *cluster.Store, r *cluster.Region) bool {
	return c.mayFollow(from, to, r) && c.regionScore(from, 0)-c.regionScore(to, 0) > c.regionTolerance(from)
}

func (c *Coordinator) fitsCopyset(s *cluster.Store) bool {
	t := c.cl.Tally(s.ID())
	return t.RegionWeight <= copysetWeight && t.Regions <= copysetRegions
}

// copysetTargets returns the stores that may get a whole region. The targets are ordered by ascending score.
// Only those within one region of the emptiest remain, which single moves would fill next too. They must be
// fit to lead, because the region takes its leadership along.
//
// The result begins with the fewest regions, and among those with the lowest ID. The stores of one move stay
// neighbours in that order, and so get their next region together too. Their scores would not do, because
// these differ by chance.
func (j *job) copysetTargets(r *cluster.Region, source *cluster.Store, targets []*cluster.Store) []*cluster.Store {
	var list []*cluster.Store
	for _, s := range targets {
		if j.regionScore(s, -r.Weight()) > j.regionScore(targets[0], 0) {
			break
		}
		mayLead := s.Tuning.LeaderWeight > 0 && j.mayLead(s, j.now) == Open
		if r.OnStore(s.ID()) == nil && mayLead && j.ctl.HaveEqualLimits(s.ID(), source.ID()) {
			list = append(list, s)
		}
	}
	slices.SortFunc(list, func(a, b *cluster.Store) int {
		return cmp.Or(cmp.Compare(j.regionCount(a), j.regionCount(b)), cmp.Compare(a.ID(), b.ID()))
	})
	return list
}

// widen moves a peer away from a store that shares too much with one partner. The parts of a split keep their
// stores, so a copyset would otherwise remain however large it becomes. Ordinary moves restore the balance
// afterwards, and widen the placement further. The shared weights omit the operators in flight, so each store
// takes part in one such move at a time.
func (j *job) widen(stores, targets []*cluster.Store) bool {
	for _, from := range stores {
		if j.cl.Tally(from.ID()).RegionWeight <= copysetWeight || j.isChanging(from) {
			continue
		}
		for range tries {
			r := j.draw(from.ID(), cluster.Follows)
			if r == nil {
				break
			}
			partner := j.crowdedPartner(r, from, len(stores))
			if partner != 0 && j.settled(r) && j.ctl.MayRemove(from.ID(), r, j.now) &&
				j.separate(r, from, partner, targets) {
				return true
			}
		}
	}
	return false
}

func (c *Coordinator) isChanging(s *cluster.Store) bool {
	coming := c.ctl.Influences().Of(s.ID())
	return coming.Regions != 0 || coming.Arriving != 0
}

// crowdedPartner returns another store of a region that has more than twice its even share of a store's data,
// and more than copysetWeight of it; 0 if there is none.
func (c *Coordinator) crowdedPartner(r *cluster.Region, s *cluster.Store, stores int) uint64 {
	even := float64(len(r.Meta.Peers)-1) / float64(stores-1)
	for _, p := range r.Meta.Peers {
		if c.cl.SharedWeight(s.ID(), p.StoreId) > copysetWeight && c.shareOn(p.StoreId, s) > 2*even {
			return p.StoreId
		}
	}
	return 0
}

// shareOn returns the share of a store's data that a partner has too.
func (c *Coordinator) shareOn(partner uint64, s *cluster.Store) float64 {
	return float64(c.cl.SharedWeight(s.ID(), partner)) / float64(max(1, c.cl.Tally(s.ID()).RegionWeight))
}

// separate moves a region's peer to the emptiest store that shares less than half as much with the partner.
// Weights and placement rules can force all stores to share much with it, and nothing moves then (P7).
func (j *job) separate(r *cluster.Region, from *cluster.Store, partner uint64, targets []*cluster.Store) bool {
	rules := j.rules.For(r.Meta.StartKey)
	for _, to := range targets {
		if j.regionScore(to, -r.Weight()) > j.regionScore(from, 0) {
			return false // the following stores are fuller
		}
		sharesLess := r.OnStore(to.ID()) == nil && 2*j.shareOn(partner, to) < j.shareOn(partner, from)
		isFree := j.hasSpace(to) && !j.isChanging(to) && j.ctl.MayAdd(to.ID(), r, j.now)
		if !sharesLess || !isFree || j.keepsPeer(r, from, to) || !j.asGood(r, rules, from, to) {
			continue
		}
		op, err := j.move(moveRegion, operator.Region, operator.Low, r, from.ID(), to.ID())
		if err != nil {
			return false
		}
		op.Brief += fmt.Sprintf(", because store %d shares too much data with store %d", from.ID(), partner)
		return j.add(op)
	}
	return false
}
