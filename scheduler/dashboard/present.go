package dashboard

import (
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/history"
)

// present is the only source of a region's traffic, for the heat map, the strip and the details of a region.
// The scheduler's own cluster.Flow is a slow average: it would rank a region first whose load ended minutes
// ago, or that has inherited its rate in a split.
type present struct {
	traffic history.Traffic
	living  map[uint64]bool // by store
}

func presentOf(s Source, o Overview) present {
	p := present{s.History().Traffic(o.Wall), make(map[uint64]bool, len(o.Stores))}
	for _, store := range o.Stores {
		p.living[store.ID()] = !store.Silent(o.Now)
	}
	return p
}

func (p present) alive(store uint64) bool { return p.living[store] }

func (p present) available(r *cluster.Region) bool {
	_, voters := r.LostQuorum(p.alive)
	return voters == 0
}

// load returns no traffic for an unavailable region, whose last report is from before the outage.
func (p present) load(r *cluster.Region) loadJSON {
	l, rate := r.Load, registration.RegionRate{ID: r.ID()}
	if l.Seconds > 0 {
		rate.Read, rate.Write = l.BytesRead/l.Seconds, l.BytesWritten/l.Seconds
	}
	if rate = p.traffic.Of(rate, r.LeaderStore()); rate.Read+rate.Write == 0 || !p.available(r) {
		return loadJSON{Size: l.Size, Keys: l.Keys}
	}
	return loadJSON{l.Size, l.Keys, flowJSON{rate.Read}, flowJSON{rate.Write}}
}
