package schedule

import (
	"maps"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// After a move for its load, a region is not moved again for hotRest, so that a region whose move fails does
// not delay the others. For noReturn it does not return to the store that it left, whatever its load does
// meanwhile (P7).
const (
	hotRest  = 30 * time.Second
	noReturn = 10 * time.Minute
)

// measuringTime is the time that a store's reports need to show a region that it has begun to lead: two
// windows of its CPU meter.
const measuringTime = 30 * time.Second

// hotMove takes a part of a region's cost to another store: the leadership if that store has a peer, and
// otherwise a peer in its present role.
type hotMove struct {
	region   *cluster.Region
	from, to *cluster.Store
	cost     int64
}

func (m hotMove) isTransfer() bool { return m.region.OnStore(m.to.ID()) != nil }

// hotMoves remembers the recent moves of hot regions.
type hotMoves struct {
	// left has the stores from which balance-hot-region has moved each region, the latest last.
	left map[uint64][]departure
	// arrived has the time at which each store last began to lead a costly region, for whatever reason.
	arrived map[uint64]time.Time
}

func newHotMoves() hotMoves {
	return hotMoves{left: make(map[uint64][]departure), arrived: make(map[uint64]time.Time)}
}

type departure struct {
	store uint64
	at    time.Time
}

func (h *hotMoves) note(m hotMove, now time.Time) {
	recent := slices.DeleteFunc(h.left[m.region.ID()], func(d departure) bool { return now.Sub(d.at) >= noReturn })
	h.left[m.region.ID()] = append(recent, departure{m.from.ID(), now})
}

// noteNewLeader remembers that a region has another leader, if that adds notably to the load of its store.
func (c *Coordinator) noteNewLeader(r *cluster.Region, now time.Time) {
	if s := c.cl.Store(r.LeaderStore()); s != nil && r.Cost.Hot() && c.weighsOn(s, r.Cost.Leadership()) {
		c.hotMoves.arrived[s.ID()] = now
	}
}

// isMeasured reports whether a store's reports show the load that it has now. Until then it seems to have
// more CPU time to spare than it has.
func (h *hotMoves) isMeasured(s *cluster.Store, now time.Time) bool {
	return now.Sub(h.arrived[s.ID()]) >= measuringTime
}

// dropOld forgets the regions that may move anywhere again, and the arrivals that are measured.
func (h *hotMoves) dropOld(now time.Time) {
	maps.DeleteFunc(h.arrived, func(_ uint64, at time.Time) bool { return now.Sub(at) >= measuringTime })
	maps.DeleteFunc(h.left, func(_ uint64, list []departure) bool { return now.Sub(list[len(list)-1].at) >= noReturn })
}

// forbid reports whether a recent move keeps a region from moving to a store.
func (h *hotMoves) forbid(r *cluster.Region, to *cluster.Store, now time.Time) bool {
	returns := func(d departure) bool { return d.store == to.ID() && now.Sub(d.at) < noReturn }
	return h.rests(r, now) || slices.ContainsFunc(h.left[r.ID()], returns)
}

// rests reports whether a recent move keeps a region from moving at all.
func (h *hotMoves) rests(r *cluster.Region, now time.Time) bool {
	return slices.ContainsFunc(h.left[r.ID()], func(d departure) bool { return now.Sub(d.at) < hotRest })
}
