package raftkv

import (
	"time"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage"
)

// underLeases takes one snapshot of the engine for reads of these regions, whose views were loaded before. It
// replaces the view of each region that this store may not read by its lease with nil, and returns nil if
// none is left. The order of the steps is that of RegionView.StillHolds, for all regions together.
func (s *Storage) underLeases(views []*machine.RegionView) engine.Snapshot {
	if !anyLease(views) {
		return nil
	}
	snap := s.state.NewSnapshot()
	after := make([]*machine.RegionView, 0, 8)
	for _, v := range views {
		if v != nil {
			v = s.router.View(v.Region.Id)
		}
		after = append(after, v)
	}
	now, held := s.clock(), 0
	for i, before := range views {
		if before == nil || !after[i].StillHolds(before, now) {
			views[i] = nil
			continue
		}
		held++
	}
	if held == 0 {
		_ = snap.Close() // nothing was read from it
		return nil
	}
	if s.metrics != nil {
		s.metrics.leased.Add(float64(held))
	}
	return snap
}

// anyLease reports whether a lease may be valid. It does not read the clock, which costs more than a snapshot
// that cannot be used.
func anyLease(views []*machine.RegionView) bool {
	for _, v := range views {
		if v != nil && v.HasLease(0) {
			return true
		}
	}
	return false
}

var _ storage.ManyReader = (*Storage)(nil)

// ReadNow implements storage.ManyReader.
func (s *Storage) ReadNow(at []storage.Target) (snaps []storage.Snapshot, end func()) {
	began := time.Now()
	snaps, views := make([]storage.Snapshot, len(at)), make([]*machine.RegionView, len(at))
	for i := range at {
		if at[i].Closed > 0 {
			continue // readClosed does not wait either
		}
		if v, err := s.view(at[i], at[i].Replica); err == nil {
			views[i] = v
		}
	}
	of := s.underLeases(views)
	if of == nil {
		return snaps, func() {}
	}
	shared, all, n := storage.Unclosed(of), make([]snapshot, len(at)), 0
	for i, v := range views {
		if v != nil {
			n++
			all[i] = snapshot{shared, s, s.recorderOf(at[i]), v.Region, v.PeerID, v.Term}
			snaps[i] = &all[i]
		}
	}
	if s.metrics != nil {
		s.metrics.snapshot.endedTogether(began, n)
	}
	return snaps, func() { _ = of.Close() } // an error does not invalidate what was read
}
