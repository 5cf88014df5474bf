package schedule

import (
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/consistency"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// Scores compare stores: their current content, plus and minus the changes by operators in flight, divided by
// the store's weight. A move must leave the source's score at or above the target's, so that it does not
// cause the opposite move. The difference before the move must be above a tolerance that grows with the
// amount of data, so that inexact estimates of sizes cause no moves (P7).

// tolerance is the allowed difference between stores, as a share of a store's average content.
const tolerance = 0.005

// leastWeight replaces a weight of zero.
const leastWeight = 1e-6

// regionScore returns a store's score for regions; more is added to the weight of its regions.
func (c *Coordinator) regionScore(s *cluster.Store, more int64) float64 {
	return c.scoreOf(s, c.cl.Tally(s.ID()).RegionWeight+c.ctl.Influences().Of(s.ID()).RegionWeight+more)
}

// scoreOf returns the score of a store whose regions have the weight held.
func (c *Coordinator) scoreOf(s *cluster.Store, held int64) float64 {
	score := float64(held) / max(s.Tuning.RegionWeight, leastWeight)
	if used := s.Used(); used > c.cfg.HighSpaceRatio {
		score *= 1 + 10*(used-c.cfg.HighSpaceRatio)/max(1-c.cfg.HighSpaceRatio, 0.01)
	}
	return score
}

// leaderScore returns a store's score for leaders; more is added to the number of its leaders or, if
// leader-schedule-policy is size, to their weight.
func (c *Coordinator) leaderScore(s *cluster.Store, more int64) float64 {
	t, i := c.cl.Tally(s.ID()), c.ctl.Influences().Of(s.ID())
	held := int64(t.Leaders + i.Leaders)
	if c.cfg.LeaderSchedulePolicy == "size" {
		held = t.LeaderWeight + i.LeaderWeight
	}
	return float64(held+more) / max(s.Tuning.LeaderWeight, leastWeight)
}

// evens reports whether moving a region improves the balance of two stores by enough.
func (c *Coordinator) evens(from, to *cluster.Store, r *cluster.Region) bool {
	w := r.Weight()
	if c.regionScore(from, -w) < c.regionScore(to, +w) || c.mayDifferByRounding(from, to, w) {
		return false
	}
	return c.regionScore(from, 0)-c.regionScore(to, 0) > c.regionTolerance(from)
}

// mayDifferByRounding reports whether only the rounding of weights may justify a move of the weight w. Small
// regions that grow together pass the next whole MiB at different times. The store that reports this first
// then seems much fuller than the others, although it does not have more regions.
func (c *Coordinator) mayDifferByRounding(from, to *cluster.Store, w int64) bool {
	if c.countScore(from, -1) >= c.countScore(to, +1) {
		return false
	}
	t := c.cl.Tally(from.ID())
	rounding := min(int64(t.Regions), t.RegionWeight-int64(t.Regions)) // no region weighs less than 1
	return c.regionScore(from, -w-rounding) < c.regionScore(to, +w)
}

// countScore is regionScore as if each region had the weight 1.
func (c *Coordinator) countScore(s *cluster.Store, more int) float64 {
	return c.scoreOf(s, int64(c.regionCount(s)+more))
}

// regionCount returns the number of a store's regions after the operators in flight.
func (c *Coordinator) regionCount(s *cluster.Store) int {
	return c.cl.Tally(s.ID()).Regions + c.ctl.Influences().Of(s.ID()).Regions
}

// regionTolerance returns the difference between two stores' regions up to which nothing is moved.
func (c *Coordinator) regionTolerance(from *cluster.Store) float64 {
	t := c.cl.Tally(from.ID())
	average := float64(t.RegionWeight) / float64(max(1, t.Regions))
	most := c.cfg.TolerantSizeRatio
	if most == 0 {
		most = max(1, tolerance*float64(t.Regions))
	}
	return most * average / max(from.Tuning.RegionWeight, leastWeight)
}

// evensLeaders is evens for a leader.
func (c *Coordinator) evensLeaders(from, to *cluster.Store, r *cluster.Region) bool {
	if c.cfg.LeaderSchedulePolicy == "size" {
		return c.evensLeadersBy(from, to, r.Weight())
	}
	return c.evensLeadersBy(from, to, 1)
}

// evensLeadersBy is evensLeaders for a leader that adds one to a store's count or weight.
func (c *Coordinator) evensLeadersBy(from, to *cluster.Store, one int64) bool {
	// The scores would leave a store with the weight 0 its last leader, or more beside a tiny weight.
	if leaves := from.Tuning.LeaderWeight <= 0; leaves != (to.Tuning.LeaderWeight <= 0) {
		return leaves && c.leaderScore(from, 0) > 0
	}
	if c.leaderScore(from, -one) < c.leaderScore(to, +one) {
		return false
	}
	return c.leaderScore(from, 0)-c.leaderScore(to, 0) > c.leaderTolerance(from, float64(one))
}

// leaderTolerance returns the difference between two stores' leaders up to which a leader that counts as one
// is not transferred.
func (c *Coordinator) leaderTolerance(from *cluster.Store, one float64) float64 {
	most := c.cfg.TolerantSizeRatio
	if most == 0 {
		most = max(1, tolerance*float64(c.cl.Tally(from.ID()).Leaders))
	}
	return most * one / max(from.Tuning.LeaderWeight, leastWeight)
}

// Tolerance returns how far a store's scores may be above those of any other store without a move: for
// leaders of average weight, and for regions.
func (c *Coordinator) Tolerance(of *cluster.Store) (leaders, regions float64) {
	one := 1.0
	if c.cfg.LeaderSchedulePolicy == "size" {
		t := c.cl.Tally(of.ID())
		one = float64(t.LeaderWeight) / float64(max(1, t.Leaders))
	}
	return c.leaderTolerance(of, one), c.regionTolerance(of)
}

// mayTake returns the reason why a store cannot get a new peer of a region; Open if it can.
func (c *Coordinator) mayTake(s *cluster.Store, r *cluster.Region, now time.Time) Filter {
	if b := notUp(s.State(now)); b != Open {
		return b
	}
	coming := c.ctl.Influences().Of(s.ID()).Arriving
	switch {
	case s.Stats.IsBusy:
		return Busy
	case s.Stats.IsStopping:
		return Stopping
	case c.tooFull(s):
		return TooFull
	case int(s.Stats.SendingSnapshots+s.Stats.ReceivingSnapshots+s.Stats.ApplyingSnapshots)+coming >= max(1,
		c.cfg.MaxSnapshotCount):
		return Snapshots
	case c.cl.Tally(s.ID()).Pending+coming >= max(1, c.cfg.MaxPendingPeerCount):
		return PendingPeers
	case !c.ctl.MayAdd(s.ID(), r, now):
		return AddLimit
	case c.avoids(s.ID(), r.Meta.GetId(), now):
		return SnapshotsStuck
	}
	return Open
}

const (
	// With fewer than aFew regions, and this much free space, a store may get more regions whatever share of its
	// disk is used. Consider a small cluster on disks that other programs have filled: its first replicas must
	// still find a place.
	aFew         = 30
	minFreeSpace = 8 << 30 // bytes
)

// tooFull reports whether a store has too little free space for more peers.
func (c *Coordinator) tooFull(s *cluster.Store) bool {
	return !c.nearlyEmpty(s) && (s.Full() || s.Used() > c.cfg.LowSpaceRatio)
}

func (c *Coordinator) nearlyEmpty(s *cluster.Store) bool {
	return c.cl.Tally(s.ID()).Regions < aFew && s.Stats.Available > minFreeSpace
}

// mayLead returns the reason why a store cannot get a leader; Open if it can.
func (c *Coordinator) mayLead(s *cluster.Store, now time.Time) Filter {
	if b := notUp(s.State(now)); b != Open {
		return b
	}
	if s.Stats.IsBusy {
		return Busy
	}
	return c.sheds(s.ID())
}

// canLead returns the peers of a region that may lead it according to its state and its rules.
func (c *Coordinator) canLead(r *cluster.Region) []*metapb.Peer {
	var list []*metapb.Peer
	var followers map[uint64]bool
	for _, rule := range c.rules.For(r.Meta.StartKey) {
		if rule.Role == placement.Leader || rule.Role == placement.Follower {
			followers = c.mustFollow(r)
			break
		}
	}
	for _, p := range r.Meta.Peers {
		if p.Role == metapb.PeerRole_Voter && !r.IsPending(p.Id) && r.DownSeconds(p.Id) == 0 && !followers[p.Id] {
			list = append(list, p)
		}
	}
	return list
}

// mustFollow returns the peers that may not lead according to the rules.
func (c *Coordinator) mustFollow(r *cluster.Region) map[uint64]bool {
	follow := make(map[uint64]bool)
	fit := placement.FitRegion(c.store, r, c.rules.For(r.Meta.StartKey), func(*metapb.Peer) bool { return true })
	for _, rf := range fit.Rules {
		for _, p := range rf.Peers {
			follow[p.Id] = rf.Rule.Role == placement.Follower
		}
	}
	return follow
}

// bestLeader returns the store with the lowest leader score among several; 0 if none may lead. Stores that
// should not lead are the last choice.
func (c *Coordinator) bestLeader(stores []uint64) uint64 {
	best, least, sheds := uint64(0), 0.0, true
	for _, id := range stores {
		s := c.cl.Store(id)
		if s == nil || s.Meta.State != metapb.StoreState_Up {
			continue
		}
		score, shedding := c.leaderScore(s, 0), c.sheds(id) != Open
		if best == 0 || (sheds && !shedding) || (sheds == shedding && score < least) {
			best, least, sheds = id, score, shedding
		}
	}
	return best
}

// settled reports whether a region needs no change itself and has no operator, so that it may be moved for
// balance.
func (c *Coordinator) settled(r *cluster.Region) bool {
	return !c.ctl.Has(r.ID()) && c.replicated(r) && !c.disputed(r)
}

// disputed reports whether a replica of a region differs from the others. A move would replace a replica,
// possibly the only right one, by a copy of the leader's.
func (c *Coordinator) disputed(r *cluster.Region) bool {
	for _, p := range r.Meta.Peers {
		open := func(d consistency.Difference) bool { return d.PeerID == p.Id && d.Outcome.Open() }
		if s := c.cl.Store(p.StoreId); s != nil && slices.ContainsFunc(s.Self.Differences, open) {
			return true
		}
	}
	return false
}

// replicated reports whether a region has exactly the replicas that its rules require, all of them healthy.
func (c *Coordinator) replicated(r *cluster.Region) bool {
	if r.Leader == nil || len(r.Down) > 0 || len(r.Pending) > 0 || r.InJoint() {
		return false
	}
	fit := placement.FitRegion(c.store, r, c.rules.For(r.Meta.StartKey), func(*metapb.Peer) bool { return true })
	return fit.Satisfied()
}

// move creates the operator that moves a region's peer from one store to another.
func (c *Coordinator) move(desc string, kind operator.Kind, priority operator.Priority, r *cluster.Region, from,
	to uint64,
) (*operator.Operator, error) {
	targets := present(r)
	for i := range targets {
		if targets[i].Store == from {
			targets[i].Store = to
		}
	}
	opts := c.options()
	if r.Cost.Hot() && r.LeaderStore() == from && c.sheds(to) == Open {
		opts.Lead = to // the balancers expect the peer's whole cost there
	}
	steps, err := operator.Build(r, targets, opts)
	if err != nil {
		return nil, err
	}
	return operator.New(desc, fmt.Sprintf("mv peer: store [%d] to [%d]", from, to), kind, priority, r, steps...), nil
}

// transfer creates the operator that transfers a region's leadership.
func transfer(desc string, priority operator.Priority, kind operator.Kind, r *cluster.Region,
	to uint64,
) *operator.Operator {
	step := operator.TransferLeader{From: r.LeaderStore(), To: to}
	return operator.New(desc, fmt.Sprintf("transfer leader: store %d to %d", r.LeaderStore(), to), kind, priority, r, step)
}
