package raftkv

import (
	"cmp"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

// Package closed computes closed timestamps. This file has what it needs from the store: snapshots
// of the regions that the store leads, and reads of any replica's data.

// ClosedAt returns the closed timestamp of a replica, 0 if it has none. until, unless 0, is the last index
// that may be applied in a snapshot that is read at this timestamp.
type ClosedAt func(v *machine.RegionView) (ts, until uint64)

// ServeClosed enables reads with a Target.Closed. Call it before the first request.
func (s *Storage) ServeClosed(closed ClosedAt) { s.closed = closed }

// ClosedAt returns the closed timestamp of the replica that serves a target, and whether that replica leads
// the region.
func (s *Storage) ClosedAt(at storage.Target) (ts uint64, leads bool, err error) {
	v, ts, _, err := s.closedView(at)
	return ts, err == nil && v.IsLeader, err
}

// closedView returns the view of a replica that may serve a closed read. The replica may have an older epoch
// than the request: then it has not applied a change of the range, and its data is still what was committed
// there at or below the timestamp.
func (s *Storage) closedView(at storage.Target) (v *machine.RegionView, ts, until uint64, err error) {
	if at.StoreID != 0 && at.StoreID != s.storeID {
		return nil, 0, 0, &region.StoreNotMatchError{Requested: at.StoreID, Actual: s.storeID}
	}
	v = s.router.View(at.RegionID)
	if err := v.CheckData(at.RegionID, at.PeerID); err != nil {
		return nil, 0, 0, err
	}
	if at.Epoch.GetVersion() < v.Region.RegionEpoch.GetVersion() {
		return nil, 0, 0, region.EpochNotMatch(v.Region, v.Siblings)
	}
	if s.closed != nil {
		ts, until = s.closed(v)
	}
	return v, ts, until, nil
}

// readClosed takes a snapshot for a closed read. The order of the steps matters: a timestamp that is loaded
// after the snapshot could depend on entries that the snapshot lacks.
func (s *Storage) readClosed(at storage.Target) (storage.Snapshot, error) {
	v, ts, until, err := s.closedView(at)
	if err != nil {
		return nil, err
	}
	notReady := &region.DataIsNotReadyError{RegionID: at.RegionID, PeerID: v.PeerID, Closed: ts}
	if ts < at.Closed {
		return nil, notReady
	}
	snap := s.state.NewSnapshot()
	err = s.router.View(at.RegionID).StillShows(v)
	if err == nil && until > 0 {
		if applied, failed := appliedIndex(snap, at.RegionID); failed != nil || applied > until {
			err = notReady
		}
	}
	if err != nil {
		_ = snap.Close() // nothing was read from it
		return nil, err
	}
	return &snapshot{snap, s, s.recorderOf(at), v.Region, v.PeerID, v.Term}, nil
}

// appliedIndex returns the index of the last entry of a region's log that is applied in a snapshot.
func appliedIndex(snap engine.Snapshot, regionID uint64) (uint64, error) {
	encoded, err := snap.Get(engine.Local, keys.ApplyState(regionID))
	if err != nil {
		return 0, err
	}
	if encoded == nil {
		return 0, &region.NotFoundError{RegionID: regionID}
	}
	var state raft_serverpb.RaftApplyState
	err = state.Unmarshal(encoded)
	return state.AppliedIndex, errors.Annotatef(err, "the apply state of region %d", regionID)
}

// Led takes one snapshot for those regions that this store leads and the caller wants, ordered by ID. The
// caller closes the snapshot, which is nil if there is no such region.
func (s *Storage) Led(wants func(*machine.RegionView) bool) (engine.Snapshot, []machine.Led) {
	var before []*machine.RegionView
	s.router.Views(func(_ uint64, v *machine.RegionView) bool {
		if v.Ready && wants(v) {
			before = append(before, v)
		}
		return true
	})
	slices.SortFunc(before, func(a, b *machine.RegionView) int { return cmp.Compare(a.Region.Id, b.Region.Id) })
	return s.snapshotLed(before)
}

// LedOf is Led for the regions with these IDs, in their order. Its cost does not depend on the other regions.
func (s *Storage) LedOf(regions []uint64) (engine.Snapshot, []machine.Led) {
	var before []*machine.RegionView
	for _, id := range regions {
		if v := s.router.View(id); v != nil && v.Ready {
			before = append(before, v)
		}
	}
	return s.snapshotLed(before)
}

// snapshotLed takes a snapshot, and returns the regions that the store has led from their views until after
// it.
func (s *Storage) snapshotLed(before []*machine.RegionView) (engine.Snapshot, []machine.Led) {
	if len(before) == 0 {
		return nil, nil
	}
	snap := s.state.NewSnapshot()
	after := make([]*machine.RegionView, len(before))
	for i, v := range before {
		after[i] = s.router.View(v.Region.Id)
	}
	now, led := s.clock(), make([]machine.Led, 0, len(before))
	for i, v := range after {
		if !v.StillLeads(before[i]) {
			continue
		}
		if applied, err := appliedBetween(snap, before[i], v); err == nil { // after an error the timestamp does not move
			led = append(led, machine.Led{RegionView: v, Applied: applied, Leased: v.StillHolds(before[i], now)})
		}
	}
	return snap, led
}

// appliedBetween returns the applied index in a snapshot that was taken between two views. The index of a
// view may be older, unless the peer has hibernated all the time. A peer hibernates only when it has applied
// its whole log, and it publishes a new view when it wakes, before it applies another entry.
func appliedBetween(snap engine.Snapshot, before, after *machine.RegionView) (uint64, error) {
	if before == after && after.Asleep {
		return after.Log.Applied, nil
	}
	return appliedIndex(snap, after.Region.Id)
}
