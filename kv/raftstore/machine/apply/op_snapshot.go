package apply

import (
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/region"
)

// This file contains the snapshot to install. op_snapshot.go in package machine describes the whole
// operation.

// Installation is a snapshot that replaces the region's data.
type Installation struct {
	Region *metapb.Region
	At     logstore.EntryID
	// Merge is set if the region is frozen.
	Merge *raft_serverpb.MergeState
	// Records are the merges that the region has absorbed. Absorbs are the sources among them that are on
	// this store and have yielded.
	Records []*raft_serverpb.MergedRecord
	Absorbs []uint64
	// Gaps are the changes that have bypassed change feeds.
	Gaps gap.List
	// KeepsLog is true if the peer's log continues the snapshot and is kept. Renewed answers such an
	// installation.
	KeepsLog bool
}

// Renewed means that a snapshot has replaced a peer's data, and that the entries after it must be sent again.
// If Refused is true, nothing has changed, because the log does not safely continue the snapshot.
type Renewed struct {
	RegionID, PeerID uint64
	At               logstore.EntryID
	Refused          bool
}

func (Renewed) IsMail() {}

// renewable reports whether a snapshot may replace a peer's data while the log is kept. If the peer has
// applied more than the snapshot contains, it will apply the entries after the snapshot again. This is
// possible only for writes: a split, a merge, an ingest or a change of peers has changed more than this
// region's data.
func (m *Machine) renewable(t *Work) bool {
	a, in := m.appliers[t.RegionID], t.Install
	switch {
	case a == nil || a.peerID != t.PeerID || a.lacksTables && in.At.Index <= a.applied.Index:
		return false
	case in.At.Index >= a.applied.Index:
		return true
	}
	return region.SameEpoch(a.region.RegionEpoch, in.Region.RegionEpoch) && a.merge == nil && in.Merge == nil &&
		m.parked[t.RegionID] == nil
}

// lowerAppliedIndex durably lowers the applied index to that of the snapshot that is about to replace the
// data, and reports whether this was necessary. The engine adds the snapshot's data first and the batch
// later. After a crash between the two, the old applied index would skip the entries that the new data lacks.
func (m *Machine) lowerAppliedIndex(round *Effects, t *Work, batch engine.Batch) bool {
	a, in := m.appliers[t.RegionID], t.Install
	if in == nil || !in.KeepsLog || a.applied.Index <= in.At.Index {
		return false
	}
	a.applied, a.truncated = in.At, in.At
	a.putApplyState(batch)
	round.Sync = true
	return true
}
