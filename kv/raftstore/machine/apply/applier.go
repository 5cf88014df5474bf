package apply

import (
	"encoding/binary"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft/confchange"
)

// applier is the applied state of one region's peer: the region after the last applied entry.
type applier struct {
	region          *metapb.Region
	peerID, storeID uint64
	applied         logstore.EntryID
	truncated       logstore.EntryID
	results         Results
	dirty           bool
	// expiries are the expiry times that were requested for the current entry (op_expire.go).
	expiries []uint64
	// merge is the merge for which the region is prepared. While it is set, the region is frozen. records are
	// the merges that the region has absorbed, and source is the region that it absorbs next (op_merge.go).
	merge   *raft_serverpb.MergeState
	records []*raft_serverpb.MergedRecord
	source  *applier
	// yielded is true if the peer's RaftMachine sends no more work, except on request.
	yielded bool
	// siblings are the regions of the last split.
	siblings []*metapb.Region
	// ingests are the tables that the current entry adds. lacksTables is true if one of them was missing on
	// this store. Then the peer applies nothing more until a snapshot replaces its data (op_ingest.go).
	ingests     []string
	lacksTables bool
	// gaps are the changes that have bypassed change feeds (gaps.go).
	gaps gap.List
	// doubts are what comparisons have not confirmed (doubts.go).
	doubts Doubts
	// keepsLog is true if compactions have no effect (op_compact.go).
	keepsLog bool
	// recover is the recovery in progress (op_recover.go). givesUp is true if the tables of the current entry
	// are lost.
	recover *RecoverRequest
	givesUp bool
	// hash is true if the current entry requests a hash of the region's data directly after it.
	hash bool
	// observer receives reports of the region's writes; 0 means none (op_observe.go).
	observer uint64
	// partsAt is the index of the entry whose hash consists of parts.
	partsAt uint64
}

// IsPlainWrite reports whether an entry may share a batch with others, because it has only writes or no
// parts.
func IsPlainWrite(e *eraftpb.Entry) bool {
	return e.EntryType == eraftpb.EntryType_EntryNormal && (len(e.Data) < 2 || entry.Kind(e.Data[1]) == entry.Write)
}

// applyEntry applies one entry and completes its callers. After an *UnreadableError the batch must not be
// written, and the store must stop.
func (a *applier) applyEntry(round *Effects, e *eraftpb.Entry, callers []func(error), batch engine.Batch) error {
	change, payload, err := PayloadOf(e)
	if err != nil {
		return a.unreadable(e, err)
	}
	n, version := 0, a.region.RegionEpoch.GetVersion()
	err = entry.Decode(payload, func(c entry.Part) error {
		result := a.applyPart(&c, batch, &change)
		if errors.Cause(result) == entry.ErrUnknown {
			return result // not a rejection: other replicas may know the part
		}
		if result == nil {
			round.Sync = round.Sync || rules.EpochRuleOf(c.Kind).ChangesShape()
			a.reportWrite(round, e.Index, &c)
		}
		if n < len(callers) {
			round.Reply = append(round.Reply, Reply{Done: callers[n], Err: result})
		}
		n++
		return nil
	})
	if err != nil {
		return a.unreadable(e, err)
	}
	if e.EntryType == eraftpb.EntryType_EntryConfChangeV2 && confchange.Leaves(change) {
		round.Sync = a.applyLeaveJoint(batch) || round.Sync
	}
	a.applied = logstore.EntryID{Index: e.Index, Term: e.Term}
	a.takeHash(round)
	a.takeTables(round)
	a.reportVersion(round, version)
	return nil
}

func (a *applier) applyPart(c *entry.Part, batch engine.Batch, change *eraftpb.ConfChangeV2) error {
	if !rules.EpochRuleOf(c.Kind).Holds(c.Epoch, a.region.RegionEpoch) {
		return region.EpochNotMatch(a.region, a.siblings)
	}
	if a.merge != nil && c.Kind != entry.RollbackMerge {
		return &region.MergingError{RegionID: a.region.Id}
	}
	switch c.Kind {
	case entry.Write:
		return a.applyWrite(c, batch)
	case entry.Expire:
		return a.applyExpire(c, batch)
	case entry.CompactLog:
		return a.applyCompactLog(c)
	case entry.ChangePeer:
		return a.applyConfChange(c, batch, change)
	case entry.PrepareMerge:
		return a.applyPrepareMerge(c, batch)
	case entry.CommitMerge:
		return a.applyCommitMerge(c, batch)
	case entry.RollbackMerge:
		return a.applyRollbackMerge(c, batch)
	case entry.Split:
		return a.applySplit(c, batch)
	case entry.ComputeHash:
		a.applyComputeHash()
		return nil
	case entry.VerifyHash:
		return a.applyVerifyHash(c)
	case entry.Ingest:
		return a.applyIngest(c, batch)
	}
	panic(errors.Errorf("region %d peer %d: part of unknown kind %d", a.region.Id, a.peerID, c.Kind))
}

func (a *applier) putRegion(batch engine.Batch) {
	s := raft_serverpb.RegionLocalState{
		State: raft_serverpb.PeerState_Normal, Region: a.region, MergeState: a.merge,
		MergedRecords: a.records,
	}
	if a.merge != nil {
		s.State = raft_serverpb.PeerState_Merging
	}
	putRegionState(batch, &s)
}

func putRegionState(batch engine.Batch, s *raft_serverpb.RegionLocalState) {
	batch.Put(engine.Local, keys.RegionState(s.Region.Id), rules.Encode(s))
}

func (a *applier) putApplyState(batch engine.Batch) {
	batch.Put(engine.Local, keys.ApplyState(a.region.Id), rules.Encode(State(a.applied, a.truncated)))
}

// State returns the stored form of a region's applied index. CommitIndex and CommitTerm are those of the
// applied entry.
func State(applied, truncated logstore.EntryID) *raft_serverpb.RaftApplyState {
	return &raft_serverpb.RaftApplyState{
		AppliedIndex: applied.Index, CommitIndex: applied.Index, CommitTerm: applied.Term,
		TruncatedState: &raft_serverpb.RaftTruncatedState{Index: truncated.Index, Term: truncated.Term},
	}
}

func encodeEntryID(p logstore.EntryID) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, p.Index), p.Term)
}

// DecodeMarker reads an install marker.
func DecodeMarker(b []byte) (logstore.EntryID, error) {
	if len(b) != 16 {
		return logstore.EntryID{}, errors.Errorf("install marker of %d bytes, want 16", len(b))
	}
	return logstore.EntryID{Index: binary.BigEndian.Uint64(b), Term: binary.BigEndian.Uint64(b[8:])}, nil
}
