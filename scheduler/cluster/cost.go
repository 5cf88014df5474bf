package cluster

import (
	"cmp"
	"math"

	"github.com/shoal-kv/shoal/proto/registration"
)

// Cost is the estimated CPU time of a region's requests. Unlike Flow, which is for display, it follows a
// change of the load within a minute, and survives splits and changes of the leader. Otherwise a store would
// seem idle just after it has got a busy region, and would get the next one too.
type Cost struct {
	// Read and Write are averages of registration.Work's ReadTime and WriteTime, in microseconds per second.
	Read, Write uint32
	// Heat is the number of the latest reports in a row in which the region was hot, with its present range.
	Heat uint8
	// seconds is the time that the averages cover, up to costMemory.
	seconds uint8
}

const (
	// costMemory is the greatest number of seconds for which the old averages count when a new report is added.
	costMemory = 20
	// hotCost is the leader's cost at which a region is hot: about 100 small gets or 25 puts per second.
	hotCost = 800
)

// Replica returns the cost of each replica.
func (c Cost) Replica() int64 { return int64(c.Write) }

// Leadership returns how much more the leader costs than another replica.
func (c Cost) Leadership() int64 {
	return int64(c.Read) + (registration.LeaderWrites-1)*int64(c.Write)
}

// Hot reports whether the region costs enough to matter for the balance of load.
func (c Cost) Hot() bool { return c.Replica()+c.Leadership() >= hotCost }

// ServesHotRegion reports whether a region that the store leads was hot in the store's last window. It is
// true for a store that has reported no window yet.
func (s *Store) ServesHotRegion() bool {
	load := &s.Self.Load
	if len(load.Busiest) == 0 {
		return load.Window == 0
	}
	return load.Busiest[0].LeaderTime() >= hotCost*registration.LoadWindow.Seconds()
}

// CostOn returns the cost of the region's peer on a store.
func (r *Region) CostOn(store uint64) int64 {
	if store == r.LeaderStore() {
		return r.Cost.Replica() + r.Cost.Leadership()
	}
	return r.Cost.Replica()
}

// after returns the cost after a report of the work that was done in a number of seconds.
func (c Cost) after(w registration.Work, seconds float64) Cost {
	if seconds <= 0 {
		return c
	}
	covered := float64(c.seconds) + seconds
	mix := func(old uint32, spent float64) uint32 {
		return uint32(min(math.MaxUint32, (float64(old)*float64(c.seconds)+spent)/covered))
	}
	next := Cost{Read: mix(c.Read, w.ReadTime()), Write: mix(c.Write, w.WriteTime())}
	next.seconds = uint8(min(costMemory, covered))
	if next.Hot() && w.LeaderTime() > 0 {
		next.Heat = min(c.Heat, math.MaxUint8-1) + 1
	}
	return next
}

// work returns the traffic of a report. Without a count of reads, each key counts as a request.
func (l Load) work() registration.Work {
	return registration.Work{
		Reads: cmp.Or(l.Reads, l.KeysRead), ReadKeys: l.KeysRead, ReadBytes: l.BytesRead,
		WrittenKeys: l.KeysWritten, WrittenBytes: l.BytesWritten,
	}
}

// costOf returns the cost of a region that reports. old is its previous state, or nil.
func (p *Cluster) costOf(r, old *Region, change Change) Cost {
	switch {
	case old == nil || !sameRange(old.Meta, r.Meta):
		return p.inheritedCost(r, old, change)
	case change.Leader: // the new leader has counted nothing yet
		return old.Cost
	case r.Load.Seconds > 0:
		return old.Cost.after(r.Load.work(), float64(r.Load.Seconds))
	}
	return old.Cost.after(r.Load.work(), math.Floor(r.Reported.Sub(old.Reported).Seconds()))
}

// inheritedCost guesses the cost of a region with a new range. The next report replaces the guess.
func (p *Cluster) inheritedCost(r, old *Region, change Change) Cost {
	if old != nil && r.Covers(old) {
		sum := Cost{Read: old.Cost.Read, Write: old.Cost.Write}
		for _, merged := range change.Overlapped {
			sum.Read, sum.Write = sum.Read+merged.Cost.Read, sum.Write+merged.Cost.Write
		}
		return sum
	}
	whole := p.lastOf(func(whole *Region) bool { return whole.Covers(r) })
	if whole == nil || r.version() <= whole.version() {
		return Cost{}
	}
	parts := float64(r.version()-whole.version()) + 1 // each new part raises the version by one
	return Cost{Read: uint32(float64(whole.Cost.Read) / parts), Write: uint32(float64(whole.Cost.Write) / parts)}
}

func (r *Region) version() uint64 { return r.Meta.GetRegionEpoch().GetVersion() }

// BusyRegion returns the region that a store has reported as busy; nil if its range or leader has changed.
func (p *Cluster) BusyRegion(store uint64, b registration.BusyRegion) *Region {
	r := p.Region(b.ID)
	if r == nil || r.LeaderStore() != store || r.version() != b.Version {
		return nil
	}
	return r
}

// hearBusiest updates the costs of a store's busiest regions. Their own reports come only once a minute.
func (p *Cluster) hearBusiest(store uint64, busiest []registration.BusyRegion) {
	p.routes.Lock()
	defer p.routes.Unlock()
	for _, b := range busiest {
		old := p.BusyRegion(store, b)
		if old == nil {
			continue
		}
		next := *old
		next.Cost = old.Cost.after(b.Work, registration.LoadWindow.Seconds())
		p.replace(old, &next)
	}
}

// A store is short of CPU if at most littleSpare percent of its cores are spare, and has CPU time to spare
// from muchSpare percent on.
const littleSpare, muchSpare = 20, 35

// ShortOfCPU reports whether the store has measured that it has little CPU time left.
func (s *Store) ShortOfCPU() bool { return s.Self.Load.Cores > 0 && s.Self.Load.Spare <= littleSpare }

// HasSpareCPU reports whether the store has measured that it could do much more work.
func (s *Store) HasSpareCPU() bool { return s.Self.Load.Spare >= muchSpare }
