package schedule

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// A leadership can move only to a store that has a replica of the region. If each store has few regions, the
// store with the most leaders often leads no region of the store with the fewest. No single transfer then
// improves the balance, although five leaders instead of four are a quarter more work, and nearly all clients
// wait for the busiest store.
//
// So balance-leader relays a leadership through a third store. It starts only the transfer from the third
// store to the store that lacks a leader. That transfer does not change the balance, but it lets an ordinary
// one refill the third store. Ordinary transfers come first, so no further relay starts while that one keeps
// failing (P7).

// relayLeader starts a relay to one of the stores that lack leaders, which are ordered by ascending score.
// Each round searches for only one of them, because the placement rules may forbid every relay.
func (j *job) relayLeader(stores []*cluster.Store) bool {
	if j.cfg.LeaderSchedulePolicy == "size" {
		return false // the two regions would differ in size, so the third store's score would change
	}
	top := stores[len(stores)-1]
	lacking := slices.DeleteFunc(slices.Clone(stores), func(s *cluster.Store) bool {
		return !j.leads(s) || !j.evensLeadersBy(top, s, 1)
	})
	if len(lacking) == 0 {
		return false
	}
	to := lacking[j.rng.below(len(lacking))]
	for range tries {
		r := j.draw(to.ID(), cluster.Follows)
		if r == nil {
			return false
		}
		third := j.cl.Store(r.LeaderStore())
		if third != nil && j.leaderScore(to, 0) < j.leaderScore(third, 0) && j.mayRefill(r, third, to) &&
			j.mayTransfer(r, third, to) {
			return j.add(transfer("balance-leader", operator.Low, operator.Leader, r, to.ID()))
		}
	}
	return false
}

// mayRefill reports whether an ordinary transfer would replace a leadership that the third store gives to
// another store, and whether the two transfers together improve the balance.
func (j *job) mayRefill(relayed *cluster.Region, third, to *cluster.Store) bool {
	if !j.leads(third) {
		return false
	}
	for range tries {
		r := j.draw(third.ID(), cluster.Follows)
		if r == nil {
			return false
		}
		from := j.cl.Store(r.LeaderStore())
		if from == nil || !j.evensLeadersBy(from, to, 1) || j.leaderScore(from, -1) < j.leaderScore(third, 0) {
			continue
		}
		exceedsTolerance := j.leaderScore(from, 0)-j.leaderScore(third, -1) > j.leaderTolerance(from, 1)
		if exceedsTolerance && j.mayTransfer(r, from, third) && !j.relayUnsettlesLoad(relayed, r, from, third, to) {
			return true
		}
	}
	return false
}

// relayUnsettlesLoad is unsettlesLoad for both transfers together: the last store gains the relayed
// leadership, and the third one only the difference between the two. Each transfer alone would seem too much.
func (j *job) relayUnsettlesLoad(relayed, refill *cluster.Region, from, third, to *cluster.Store) bool {
	difference := refill.Cost.Leadership() - relayed.Cost.Leadership()
	return j.keepsLeader(relayed, from, to) ||
		from.Tuning.LeaderWeight > 0 && j.unsettlesLoad(refill, from, third, difference, j.now)
}

// mayTransfer reports whether balance-leader may now move a region's leadership from one store to another.
func (j *job) mayTransfer(r *cluster.Region, from, to *cluster.Store) bool {
	return !j.ctl.Has(r.ID()) && !j.justSplit(r) && !j.granted(from.ID()) &&
		slices.ContainsFunc(j.canLead(r), func(p *metapb.Peer) bool { return p.StoreId == to.ID() })
}
