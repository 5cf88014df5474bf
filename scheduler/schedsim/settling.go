package schedsim

import (
	"time"

	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// Settling is how the scheduler has reacted to a load.
type Settling struct {
	// Changes counts the transfers, moves and splits for load, and Last is the time until the last one.
	Changes int
	Last    time.Duration
	// Returns counts the operators of any kind that brought a region back to a store that it had left for load.
	Returns int
}

// Watch advances virtual time by d, and returns what the scheduler has done about the load meanwhile.
func (c *Cluster) Watch(d time.Duration) (s Settling) {
	type place struct{ region, version, store uint64 }
	began, left := c.now, make(map[place]bool)
	_, seen := c.Term.Schedule.Operators().EndedSince(0)
	c.Run(d, func() bool {
		var ended []operator.Record
		ended, seen = c.Term.Schedule.Operators().EndedSince(seen)
		for _, op := range ended {
			r := c.regions[op.Region]
			if r == nil {
				continue
			}
			version := r.Meta.RegionEpoch.Version
			if op.To != 0 && left[place{op.Region, version, op.To}] {
				s.Returns++
			}
			if op.Kind == operator.HotRegion {
				left[place{op.Region, version, op.From}] = true
				s.Changes, s.Last = s.Changes+1, c.now.Sub(began)
			}
		}
		return false
	})
	return s
}
