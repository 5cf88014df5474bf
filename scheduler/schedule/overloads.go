package schedule

import (
	"math"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// Stores and regions report their loads at different times. While an even load begins, changes or ends, the
// stores therefore seem unevenly loaded, and moves would really make them so. So balance-hot-region moves
// load between two stores only after their difference has lasted for some time (P7).

// overloads measures that time for each pair of stores. One time for each source would not do: beside a store
// that can take no load, all others have too much of it all the time.
type overloads struct {
	lasted    map[storePair]time.Duration
	watchedAt time.Time
}

type storePair struct{ from, to uint64 }

// overloadPatience returns the time from the first to the last report that a region needs to be hot. By
// default, all stores report a whole window within it.
func (c *Coordinator) overloadPatience() time.Duration {
	reports := min(max(c.cfg.HotRegionCacheHitsThreshold, 1), math.MaxUint8)
	return time.Duration(reports-1) * registration.LoadWindow
}

// watchOverloads adds the time since the balancer's last round to the differences that still exist. Time does
// not count while the whole cluster is idle, because the costs of regions then fall only with their own
// reports, once a minute. But the differences are kept, so that the bursts of a hot spot add up.
func (j *job) watchOverloads(l *loads) {
	o := &j.overloads
	before, passed := o.lasted, j.now.Sub(o.watchedAt)
	if passed > 2*maxBackoff { // the balancer has not been running
		before, o.lasted = nil, nil
	}
	o.watchedAt = j.now
	if !slices.ContainsFunc(l.stores, mayHaveRequests) {
		return
	}
	o.lasted = make(map[storePair]time.Duration, len(before))
	for _, from := range l.stores {
		if !j.hasHotRegions(from) {
			continue
		}
		for _, to := range l.targets(from) {
			pair := storePair{from.ID(), to.ID()}
			lasted, known := before[pair]
			if known {
				lasted += passed
			}
			o.lasted[pair] = lasted
		}
	}
}

// mayHaveRequests is false if a store has reported no busy region. Earlier releases report no windows.
func mayHaveRequests(s *cluster.Store) bool {
	return s.Self.Load.Window == 0 || len(s.Self.Load.Busiest) > 0
}

// overloadHasLasted reports whether the difference between two stores has lasted long enough for a move.
func (c *Coordinator) overloadHasLasted(from, to *cluster.Store) bool {
	return c.overloads.lasted[storePair{from.ID(), to.ID()}] >= c.overloadPatience()
}
