package schedule

import (
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// Limits delay repairs, and regions are checked in no useful order. So the coordinator remembers the delayed
// regions that tolerate the fewest further failures. It checks them at each tick, and meanwhile adds no
// replica to a region that tolerates more.

// maxWeakest limits the regions that are remembered. Later checks find the others again.
const maxWeakest = 64

// weakest has regions that wait only for a limit. Each of them tolerates the same number of failures.
type weakest struct {
	tolerance int
	regions   []uint64
}

// note records that a limit delays the repair of a region.
func (w *weakest) note(region uint64, tolerance int) {
	if len(w.regions) == 0 || tolerance < w.tolerance {
		*w = weakest{tolerance: tolerance}
	}
	if tolerance == w.tolerance && len(w.regions) < maxWeakest && !slices.Contains(w.regions, region) {
		w.regions = append(w.regions, region)
	}
}

// precede reports whether the weakest regions come before one that tolerates a number of failures.
func (w *weakest) precede(tolerance int) bool { return len(w.regions) > 0 && w.tolerance < tolerance }

// repairWeakest checks the weakest regions. It remembers only those that a limit still delays.
func (c *Coordinator) repairWeakest(now time.Time) {
	regions := c.weakest.regions
	c.weakest = weakest{}
	for _, id := range regions {
		if r := c.cl.Region(id); r != nil && !c.ctl.Has(id) {
			c.check(r, now)
		}
	}
}

// tolerance returns how many further voters of the region may fail. It is negative without a majority.
func (k *ruleCheck) tolerance() int {
	dead := 0
	for _, p := range k.r.Meta.Peers {
		if p.Role != metapb.PeerRole_Learner && !k.lives(p) {
			dead++
		}
	}
	return cluster.Spare(k.r.Voters()) - dead
}

// reportCounts is how long a leader's report counts as evidence that its peers run. Leaders report once a
// minute.
const reportCounts = 2 * time.Minute

// lives reports whether a peer probably runs. The peer's store may be cut off only from the scheduler. Then
// the leader still hears from the peer, long after the scheduler last heard from the store.
func (k *ruleCheck) lives(p *metapb.Peer) bool {
	s := k.cl.Store(p.StoreId)
	if s == nil {
		return false
	}
	reported := k.r.Reported
	isRecent := k.now.Sub(reported) < reportCounts && reported.Sub(s.LastSign()) > cluster.DisconnectedAfter
	return !s.Silent(k.now) || isRecent && k.r.DownSeconds(p.Id) == 0 && !k.r.IsPending(p.Id)
}
