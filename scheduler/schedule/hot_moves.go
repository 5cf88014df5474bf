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

// hotMove takes a part of a region's cost to another store: the leadership if that store has a peer, and
// otherwise a peer in its present role.
type hotMove struct {
	region   *cluster.Region
	from, to *cluster.Store
	cost     int64
}

func (m hotMove) isTransfer() bool { return m.region.OnStore(m.to.ID()) != nil }

// hotMoves remembers the recent moves of balance-hot-region.
type hotMoves struct {
	// left has the stores that each region has left, the latest last.
	left map[uint64][]departure
}

type departure struct {
	store uint64
	at    time.Time
}

func (h *hotMoves) note(m hotMove, now time.Time) {
	recent := slices.DeleteFunc(h.left[m.region.ID()], func(d departure) bool { return now.Sub(d.at) >= noReturn })
	h.left[m.region.ID()] = append(recent, departure{m.from.ID(), now})
}

// dropOld forgets the regions that may move anywhere again.
func (h *hotMoves) dropOld(now time.Time) {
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
