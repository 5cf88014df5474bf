package raftstore

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// Each refusal of a request is ordinary, so none is logged. But a region that refuses all requests must
// appear in the log. Counting refusals would not do: a follower refuses everything, and so does a leader
// whose only client has an old epoch. So after a refusal the store probes the region once a second, with a
// read that any replica may serve. That read succeeds if this replica leads, or knows a leader that has a
// majority.
//
// Each replica that clients ask logs its own state, and what it knows of the others.

const (
	probeEvery = time.Second
	// A region is logged after failedProbes probes without a success, and again after each repeatAfter.
	failedProbes, repeatAfter = 10, 60
	// maxProbed limits the regions that are watched at a time.
	maxProbed = 512
	// A store logs at most burstOfRefusing regions at once, and then one for each ten seconds.
	burstOfRefusing = 10
)

// Refused records that a request to a region has failed.
func (r *Router) Refused(regionID uint64) {
	if s := r.slot(regionID); s != nil && !s.refused.Load() && !s.refused.Swap(true) && !r.refusing.tryPut(regionID) {
		s.refused.Store(false)
	}
}

// refusalWatch belongs to the goroutine of watchRefusals.
type refusalWatch struct {
	s       *Store
	regions map[uint64]*refusingRegion
	lines   *rate.Limiter
}

// refusingRegion is the state of a watched region. Its times are counted in probe intervals, so that a pause
// of the process does not count.
type refusingRegion struct {
	age, lastRefusal, logAt int
	// served is set once a probe has succeeded, and probing while one has no answer. why is the last error.
	served, probing atomic.Bool
	why             atomic.Pointer[error]
}

func (s *Store) watchRefusals(done <-chan struct{}) {
	w := refusalWatch{
		s: s, regions: make(map[uint64]*refusingRegion), lines: rate.NewLimiter(rate.Every(10*time.Second), burstOfRefusing),
	}
	ticker := time.NewTicker(probeEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			w.step()
		case <-done:
			return
		}
	}
}

func (w *refusalWatch) step() {
	for id, r := range w.regions { // order-free: each has its own state
		if r.age++; r.served.Load() || r.age-r.lastRefusal > failedProbes {
			delete(w.regions, id)
		}
	}
	for _, id := range w.s.refusing.take(nil) {
		if s := w.s.slot(id); s != nil {
			s.refused.Store(false)
		}
		if r := w.regions[id]; r != nil {
			r.lastRefusal = r.age
		} else if len(w.regions) < maxProbed {
			w.regions[id] = &refusingRegion{logAt: failedProbes}
		}
	}
	for id, r := range w.regions { // order-free: any of the regions may get the lines
		v := w.s.View(id)
		if v == nil || v.Gone {
			delete(w.regions, id)
			continue
		}
		if r.lastRefusal >= r.logAt && w.lines.Allow() {
			r.logAt = r.age + repeatAfter
			w.log(v, r)
		}
		w.probe(v, r)
	}
}

// probe bypasses Router.Read, so that its failure does not count as a refusal.
func (w *refusalWatch) probe(v *machine.RegionView, r *refusingRegion) {
	if r.probing.Swap(true) {
		return
	}
	read := &machine.ReadRequest{RegionID: v.Region.Id, Version: v.Region.RegionEpoch.GetVersion(), Replica: true}
	read.Grant = func(_ machine.ReadGrant, err error) {
		r.why.Store(&err)
		r.served.Store(err == nil)
		r.probing.Store(false)
	}
	if !w.s.owner(read.RegionID).tryPut(machine.Read{ReadRequest: read}) {
		r.probing.Store(false)
	}
}

func (w *refusalWatch) log(v *machine.RegionView, r *refusingRegion) {
	fields := []zap.Field{
		zap.Uint64("region", v.Region.Id), zap.Duration("for", time.Duration(r.age)*probeEvery),
		zap.Uint64("peer", v.PeerID), zap.Uint64("term", v.Term), zap.Uint64("leader", v.Leader.GetId()),
		zap.Stringer("epoch", v.Region.RegionEpoch), zap.Any("peers", v.Region.Peers), zap.Bool("hibernates", v.Asleep),
		zap.Int("watched-regions", len(w.regions)),
	}
	if why := r.why.Load(); why != nil {
		fields = append(fields, zap.Error(*why))
	}
	w.s.Inspect(v.Region.Id, func(report *machine.PeerReport) {
		w.s.opts.Logger.Warn("a region refuses all requests: this replica neither serves it, nor reaches a leader that does",
			append(fields, zap.Any("state", report))...)
	})
}
