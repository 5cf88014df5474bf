package rules

import (
	"math"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/keys"
)

// maxRecords is the maximum number of merges that a region records.
const maxRecords = 64

// JoinRecords returns the records of a region after it has absorbed another one, oldest first: the source's
// records, its own records, and the new merge. If there are more than maxRecords, the oldest are dropped. A
// gap (a record without a source) shows that records of merges into one region were dropped: its epoch has
// the highest version of these merges. Gaps come first.
//
// Gaps are kept only for the region itself, and for the regions whose merge into it is recorded. Such a
// region no longer exists, so all of its records came with it, and gaps in the other side's records do not
// matter for it. One common gap for all regions would be wrong: every region with many dropped records would
// raise it, and sources would remain frozen forever.
func JoinRecords(source, own []*raft_serverpb.MergedRecord,
	last *raft_serverpb.MergedRecord,
) []*raft_serverpb.MergedRecord {
	var all []*raft_serverpb.MergedRecord
	for _, list := range [][]*raft_serverpb.MergedRecord{source, own, {last}} {
		for _, r := range list {
			if r.SourceRegionId != 0 && RecordOf(all, r.SourceRegionId) == nil {
				all = append(all, r)
			}
		}
	}
	forgotten := all[:max(0, len(all)-maxRecords)]
	all = all[len(forgotten):]
	var gaps []*raft_serverpb.MergedRecord
	mind := func(id uint64) {
		version := forgottenBefore(source, own, last, id)
		for _, r := range forgotten {
			if r.TargetRegionId == id {
				version = max(version, r.TargetEpoch.GetVersion())
			}
		}
		if version > 0 {
			gaps = append(gaps, &raft_serverpb.MergedRecord{
				TargetRegionId: id,
				TargetEpoch:    &metapb.RegionEpoch{Version: version},
			})
		}
	}
	for _, r := range all {
		mind(r.SourceRegionId)
	}
	mind(last.TargetRegionId)
	return append(gaps, all...)
}

// forgottenBefore returns the version of the latest merge into region id that neither side of a merge
// remembers.
//
// A side knows the history of region id only if it is that region, or has the record of having absorbed it:
// the records of an absorbed region move along with it. If both sides know the history, the one that has
// dropped fewer records counts.
func forgottenBefore(source, own []*raft_serverpb.MergedRecord, last *raft_serverpb.MergedRecord, id uint64) uint64 {
	version := uint64(math.MaxUint64)
	if id == last.SourceRegionId || RecordOf(source, id) != nil {
		version = forgottenAt(source, id)
	}
	if id == last.TargetRegionId || RecordOf(own, id) != nil {
		version = min(version, forgottenAt(own, id))
	}
	return version
}

// forgottenAt returns the version of the latest merge into a region whose record was dropped. A gap without a
// target applies to all regions.
func forgottenAt(records []*raft_serverpb.MergedRecord, target uint64) (version uint64) {
	for _, r := range records {
		if r.SourceRegionId == 0 && (r.TargetRegionId == 0 || r.TargetRegionId == target) {
			version = max(version, r.TargetEpoch.GetVersion())
		}
	}
	return version
}

// RecallsAllSince reports whether these records contain every merge into target since target's version. If
// not, they cannot prove that a region was not absorbed.
func RecallsAllSince(records []*raft_serverpb.MergedRecord, target *metapb.Region) bool {
	return forgottenAt(records, target.Id) <= target.RegionEpoch.GetVersion()
}

// UnknownUntil returns the records of a region whose merges before this version are unknown.
func UnknownUntil(version uint64) []*raft_serverpb.MergedRecord {
	return []*raft_serverpb.MergedRecord{{TargetEpoch: &metapb.RegionEpoch{Version: version}}}
}

// RecordOf returns the record of the merge in which the region source was absorbed, or nil.
func RecordOf(records []*raft_serverpb.MergedRecord, source uint64) *raft_serverpb.MergedRecord {
	for _, r := range records {
		if r.SourceRegionId == source {
			return r
		}
	}
	return nil
}

// SnapshotData returns the region's metadata for a snapshot's message. A frozen region must also be frozen
// where the snapshot is installed, so Data then contains its merge state.
func SnapshotData(s *raft_serverpb.RegionLocalState) *raft_serverpb.RaftSnapshotData {
	data := &raft_serverpb.RaftSnapshotData{Region: s.Region, MergedRecords: s.MergedRecords}
	if s.State == raft_serverpb.PeerState_Merging {
		data.Data = []*raft_serverpb.KeyValue{{Key: keys.RegionState(s.Region.Id), Value: Encode(s.MergeState)}}
	}
	return data
}

// MergeStateOf returns the merge state of a snapshot's region, or nil if the region is not frozen.
func MergeStateOf(data *raft_serverpb.RaftSnapshotData) (*raft_serverpb.MergeState, error) {
	if len(data.Data) == 0 {
		return nil, nil
	}
	s := new(raft_serverpb.MergeState)
	if err := s.Unmarshal(data.Data[0].Value); err != nil || s.Target == nil || s.Commit == 0 {
		return nil, errors.Errorf("region %d: the merge state in its snapshot is damaged (%v)", data.Region.GetId(), err)
	}
	return s, nil
}
