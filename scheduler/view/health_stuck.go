package view

import (
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule"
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

// stalling adds a finding about the stores that have hung for seconds several times.
func (e *examination) stalling(stores []*cluster.Store, now time.Time) {
	stalling := make(map[uint64]bool)
	for _, s := range stores {
		if schedule.StallHold(s) > 0 && !s.Silent(now) {
			stalling[s.ID()] = true
		}
	}
	if n := len(stalling); n > 0 {
		e.find(api.Waits, time.Time{}, "shoal ctl explain balance", schedule.StallRemedy,
			"%s %s stalled repeatedly", storeList(stalling), one(n, "has", "have"))
	}
}
