package traffic

import (
	"cmp"
	"slices"

	"github.com/shoal-kv/shoal/proto/registration"
)

// TakeBusiest returns the regions with the most traffic since its previous call, for the heat map.
func (r *Recorder) TakeBusiest() *registration.Traffic {
	r.mu.Lock()
	now, flows, since := r.now(), r.recent, r.recentSince
	r.recent, r.recentSince = make(map[uint64]Flow), now
	r.mu.Unlock()

	seconds := max(1, now.Sub(since).Seconds()) // in a shorter time, one sample would look like a burst
	t := new(registration.Traffic)
	for id, f := range flows { // order-free: sorted below
		t.Busiest = append(t.Busiest, registration.RegionRate{
			ID: id, Read: uint64(float64(f.Read.Bytes) / seconds), Write: uint64(float64(f.Written.Bytes) / seconds),
		})
	}
	slices.SortFunc(t.Busiest, func(a, b registration.RegionRate) int {
		return cmp.Or(cmp.Compare(b.Read+b.Write, a.Read+a.Write), cmp.Compare(a.ID, b.ID))
	})
	if len(t.Busiest) > registration.MaxRegions {
		next := t.Busiest[registration.MaxRegions]
		t.Busiest, t.Others = t.Busiest[:registration.MaxRegions], next.Read+next.Write
	}
	return t
}

// addRecent counts a request for TakeBusiest. The caller holds the lock.
func (r *Recorder) addRecent(region uint64, q Request, times uint64) {
	if f, known := r.recent[region]; known || len(r.recent) < maxFlows {
		f.add(q, times)
		r.recent[region] = f
	}
}
