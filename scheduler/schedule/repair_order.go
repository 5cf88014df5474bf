package schedule

import (
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// Limits delay repairs, and regions are checked in no useful order. So the coordinator remembers the delayed
// regions that have the fewest living voters. It checks them at each tick, and meanwhile adds no replica to a
// region with more.

// maxWeakest limits the regions that are remembered. Later checks find the others again.
const maxWeakest = 64

// weakest has regions that wait only for a limit. Each of them has the same number of living voters.
type weakest struct {
	living  int
	regions []uint64
}

// note records that a limit delays the repair of a region.
func (w *weakest) note(region uint64, living int) {
	if len(w.regions) == 0 || living < w.living {
		*w = weakest{living: living}
	}
	if living == w.living && len(w.regions) < maxWeakest && !slices.Contains(w.regions, region) {
		w.regions = append(w.regions, region)
	}
}

// precede reports whether the weakest regions come before one with a number of living voters.
func (w *weakest) precede(living int) bool { return len(w.regions) > 0 && w.living < living }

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

// livingVoters counts the region's voters whose stores report.
func (k *ruleCheck) livingVoters() (n int) {
	for _, p := range k.r.Meta.Peers {
		if s := k.cl.Store(p.StoreId); s != nil && !s.Silent(k.now) && p.Role != metapb.PeerRole_Learner {
			n++
		}
	}
	return n
}
