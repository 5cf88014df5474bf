package view

import (
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// stuck adds a finding about the stores that send heartbeats, but answer no request. Requests fail for as
// long as such a store leads a region.
func (e *examination) stuck(v View, now time.Time) {
	stuck, level := make(map[uint64]bool), api.Risk
	for _, s := range v.Stores() {
		if !s.Self.Stuck || s.Silent(now) {
			continue
		}
		stuck[s.ID()] = true
		if Cluster(v, func(c *cluster.Cluster) int { return c.Tally(s.ID()).Leaders }) > 0 {
			level = api.Unavailable
		}
	}
	if n := len(stuck); n > 0 {
		e.find(level, time.Time{}, "shoal ctl store",
			"save the log, which has the goroutines, for a report; then kill the process and start it again",
			"%s %s stuck and %s no request", storeList(stuck), one(n, "is", "are"), one(n, "answers", "answer"))
	}
}
