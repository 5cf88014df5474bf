package rules

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/proto/region"
)

// Tombstone is a store's record of a region whose peer it has destroyed: the peer, the region's epoch and
// members at that time, the regions that it had absorbed, and the region that absorbed it, if any.
//
// Tombstones are never deleted (S7, S8; docs/internals/decisions.md). A member that was
// partitioned away may return at any time, count the votes of destroyed peers, and ask for the state of its
// region. So a store may have a tombstone for every region that was ever on it. They are rarely read, and
// therefore stay encoded in memory.
type Tombstone struct {
	PeerID       uint64
	encodedState string
}

// TombstoneOf returns the tombstone in a region's stored state.
func TombstoneOf(s *raft_serverpb.RegionLocalState) Tombstone {
	rest := raft_serverpb.RegionLocalState{
		Region:        &metapb.Region{RegionEpoch: s.Region.GetRegionEpoch(), Peers: s.Region.GetPeers()},
		MergedRecords: s.MergedRecords, MergeState: s.MergeState,
	}
	return Tombstone{PeerID: s.RemovedRecords[0].Id, encodedState: string(Encode(&rest))}
}

// Read returns the region's last epoch and members, the regions that it had absorbed, and the region that
// absorbed it.
func (t Tombstone) Read() *raft_serverpb.RegionLocalState {
	s := new(raft_serverpb.RegionLocalState)
	if err := s.Unmarshal([]byte(t.encodedState)); err != nil {
		panic(errors.Annotatef(err, "machine: the tombstone of peer %d", t.PeerID))
	}
	return s
}

// TombstoneState returns the stored state of a region whose peer is destroyed, or will be destroyed when the
// others know of its removal (R4). RemovedRecords contains the peer, and Region has the epoch at which it was
// removed. records are the regions that this one had absorbed by then, and into is the region that absorbed
// it, if any.
func TombstoneState(
	r *metapb.Region, peerID, storeID uint64, records []*raft_serverpb.MergedRecord, into *raft_serverpb.MergeState,
) *raft_serverpb.RegionLocalState {
	return &raft_serverpb.RegionLocalState{
		State: raft_serverpb.PeerState_Tombstone, Region: r, MergedRecords: records, MergeState: into,
		RemovedRecords: []*metapb.Peer{{Id: peerID, StoreId: storeID}},
	}
}

// Abridge removes from a tombstone what no peer needs, and reports whether the tombstone has become smaller.
func Abridge(s *raft_serverpb.RegionLocalState) bool {
	before := s.Size()
	brief := *s
	brief.MergedRecords = Briefly(s.MergedRecords, s.Region.Id)
	if brief.Size() >= before {
		return false
	}
	s.MergedRecords = brief.MergedRecords
	return true
}

// Briefly reduces a region's merge records to the sources and the latest version of a dropped record. Nothing
// more is needed for a region that has left the store.
func Briefly(records []*raft_serverpb.MergedRecord, id uint64) (brief []*raft_serverpb.MergedRecord) {
	if version := forgottenAt(records, id); version > 0 {
		brief = append(brief, &raft_serverpb.MergedRecord{
			TargetRegionId: id, TargetEpoch: &metapb.RegionEpoch{Version: version},
		})
	}
	for _, r := range records {
		if r.SourceRegionId != 0 {
			brief = append(brief, &raft_serverpb.MergedRecord{SourceRegionId: r.SourceRegionId})
		}
	}
	return brief
}

// LastKnown returns the region for a destroyed peer's tombstone: with the range of its data, and the latest
// known members and epoch.
func LastKnown(r, told *metapb.Region) *metapb.Region {
	if told.GetRegionEpoch().GetConfVer() <= r.RegionEpoch.GetConfVer() {
		return r
	}
	last := region.Clone(r)
	last.RegionEpoch = &metapb.RegionEpoch{
		Version: max(r.RegionEpoch.GetVersion(), told.RegionEpoch.Version),
		ConfVer: told.RegionEpoch.ConfVer,
	}
	last.Peers = told.Peers
	return last
}
