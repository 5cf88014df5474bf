package feed

import (
	"slices"
	"time"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// This file serves the clients that wait for a timestamp to be resolved (kv/closed/demand.go).

// followLeader is the time after which such a client is sent to a region's new leader. A follower may learn
// of a commit only from the next heartbeat, so its feeds are late. But a new feed must scan the region, which
// is not worth it for a leader that moves again soon, as during a rolling upgrade.
const followLeader = 5 * time.Second

// Demand means that the client of a stream waits for a timestamp. It returns the regions whose closed
// timestamps must move for that.
func (m *Machine) Demand(now time.Duration, streamID, ts uint64, view func(uint64) *machine.RegionView,
) (regions []uint64) {
	m.now = now
	to := m.streams[streamID]
	for _, in := range m.order {
		i := slices.IndexFunc(in.feeds, func(r *registration) bool { return r.to == to && r.Feed != nil && r.resolved < ts })
		if i < 0 {
			continue
		}
		v := view(in.id)
		in.noteLeader(v, now)
		if now-in.leaderSince > followLeader && in.feeds[i].started && !in.feeds[i].Raw {
			m.end(in.feeds[i], notLeader(in.id, v))
			continue
		}
		m.resolve(in, false)
		if in.pair.Timestamp < ts { // a feed that has just begun may lack the present pair
			regions = append(regions, in.id)
		}
	}
	return regions
}

// noteLeader records since when the same other store leads the region.
func (in *observed) noteLeader(v *machine.RegionView, now time.Duration) {
	leader := uint64(0)
	if v != nil && !v.IsLeader {
		leader = v.Leader.GetStoreId()
	}
	if leader == 0 || leader != in.leader {
		in.leader, in.leaderSince = leader, now
	}
}

// Moved receives the new pairs of some regions.
func (m *Machine) Moved(now time.Duration, regions []uint64, pair func(uint64) (Pair, bool),
	view func(uint64) *machine.RegionView,
) {
	m.now = now
	for _, id := range regions {
		if in := m.regions[id]; in != nil {
			m.closeRegion(in, pair, view)
		}
	}
}
