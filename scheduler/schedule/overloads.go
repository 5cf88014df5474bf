package schedule

import (
	"math"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// Stores and regions report their loads at different times. While an even load begins, changes or ends, the
// stores therefore seem unevenly loaded, and moves would really make them so. So balance-hot-region relieves
// a store only after it has had too much load for some time, in which requests have kept arriving (P7).

// overloadPatience returns that time: from the first to the last report that a region needs to be hot. So a
// new hot spot is not relieved any later for it. By default, all stores report a whole window within it.
func (c *Coordinator) overloadPatience() time.Duration {
	return time.Duration(min(max(c.cfg.HotRegionCacheHitsThreshold, 1), math.MaxUint8)-1) * registration.LoadWindow
}

// watchOverloads records since when each store has had load that other stores should take.
func (j *job) watchOverloads(l *loads) {
	before := j.overloadedSince
	j.overloadedSince = make(map[uint64]time.Time, len(before))
	if !slices.ContainsFunc(l.stores, mayHaveRequests) {
		return // the costs of idle regions fall only with their own reports, once a minute
	}
	for _, s := range l.stores {
		if !j.hasHotRegions(s) || len(l.targets(s)) == 0 {
			continue
		}
		since, known := before[s.ID()]
		if !known {
			since = j.now
		}
		j.overloadedSince[s.ID()] = since
	}
}

// mayHaveRequests is false if a store has reported no busy region. Earlier releases report no windows.
func mayHaveRequests(s *cluster.Store) bool {
	return s.Self.Load.Window == 0 || len(s.Self.Load.Busiest) > 0
}

func (c *Coordinator) overloadHasLasted(s *cluster.Store, now time.Time) bool {
	since, known := c.overloadedSince[s.ID()]
	return known && now.Sub(since) >= c.overloadPatience()
}
