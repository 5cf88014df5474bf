package view

import (
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// memory adds a finding about the stores that stay at their memory limit.
func (e *examination) memory(stores []*cluster.Store, now time.Time) {
	lacking := make(map[uint64]bool)
	for _, s := range stores {
		if s.Self.LacksMemory && !s.Silent(now) {
			lacking[s.ID()] = true
		}
	}
	if n := len(lacking); n > 0 {
		e.find(api.Risk, time.Time{}, "shoal ctl store",
			"raise memory-usage-limit, or reduce storage.block-cache.capacity or the load",
			"%s %s at the memory limit and %s requests as busy", storeList(lacking), one(n, "is", "are"),
			one(n, "rejects", "reject"))
	}
}
