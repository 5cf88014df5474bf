package history

import (
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
)

// Traffic is the traffic of regions in the stores' latest heartbeats. A region's own heartbeat comes only
// once a minute, so it shows a burst after its end, and shows it for a minute. The zero value knows nothing.
type Traffic struct {
	busiest map[uint64]registration.RegionRate
	// others has, for each store that lists regions, the most traffic of a region that it does not list.
	others map[uint64]uint64
}

// Traffic returns the present traffic.
func (h *History) Traffic(now time.Time) Traffic {
	t := Traffic{make(map[uint64]registration.RegionRate), make(map[uint64]uint64)}
	for r := range h.current(now) {
		if r.Activity.Traffic == nil {
			continue
		}
		t.others[r.Store] = r.Activity.Traffic.Others
		for _, rate := range r.Activity.Traffic.Busiest { // several stores may have served a region
			sum := t.busiest[rate.ID]
			t.busiest[rate.ID] = registration.RegionRate{ID: rate.ID, Read: sum.Read + rate.Read, Write: sum.Write + rate.Write}
		}
	}
	return t
}

// Of returns the present traffic of a region, given the traffic in its own heartbeat and its leader's store.
func (t Traffic) Of(own registration.RegionRate, leader uint64) registration.RegionRate {
	if rate, listed := t.busiest[own.ID]; listed {
		return rate
	}
	if most, known := t.others[leader]; known {
		own.Read, own.Write = min(own.Read, most), min(own.Write, most)
	}
	return own
}
