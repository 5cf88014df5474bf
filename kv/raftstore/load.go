package raftstore

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

// Load reads the state that the store had when it stopped, and finishes operations that a crash interrupted:
// the installation of snapshots that are in the data engine but whose log was not reset, writes whose locks
// were only in memory, and the destruction of peers. It deletes all snapshot files: a received snapshot is
// either in the engine or will be sent again.
func (d *Disk) Load(storeID uint64) (machine.StoreState, error) {
	found := machine.StoreState{
		Tombstones: make(map[uint64]rules.Tombstone), VoteOnlyStates: make(map[uint64]*raft_serverpb.RaftLocalState),
	}
	snap := d.Data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	var whole []*raft_serverpb.RegionLocalState
	err := eachRegionState(snap, func(s *raft_serverpb.RegionLocalState) error {
		here, err := isWhole(snap, s)
		if err != nil || here {
			whole = append(whole, s)
			return err
		}
		if err := d.abridge(s); err != nil || len(s.RemovedRecords) == 0 {
			return err
		}
		found.Tombstones[s.Region.Id] = rules.TombstoneOf(s)
		return nil
	})
	if err != nil {
		return found, err
	}
	if err := d.Snapshots.DeleteAll(); err != nil {
		return found, err
	}
	for _, s := range whole {
		r, err := d.loadRegion(storeID, snap, s)
		if err != nil {
			return found, err
		}
		found.Regions = append(found.Regions, r)
	}
	if err := d.eraseUnownedData(snap, found.Regions); err != nil {
		return found, err
	}
	return found, d.loadVoteOnlyStates(&found)
}

// abridge removes unneeded records from a tombstone. Earlier releases write such records, and can also read
// the shorter tombstone.
func (d *Disk) abridge(s *raft_serverpb.RegionLocalState) error {
	if !rules.Abridge(s) {
		return nil
	}
	value, err := s.Marshal()
	if err != nil {
		return errors.Annotatef(err, "region %d: tombstone", s.Region.Id)
	}
	batch := d.Data.NewBatch()
	defer func() { _ = batch.Close() }()
	batch.Put(engine.Local, keys.RegionState(s.Region.Id), value)
	return batch.Commit(false)
}

// Regions returns the regions whose data are on the disk.
func (d *Disk) Regions() (found []*metapb.Region, err error) {
	snap := d.Data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	err = eachRegionState(snap, func(s *raft_serverpb.RegionLocalState) error {
		here, err := isWhole(snap, s)
		if here {
			found = append(found, s.Region)
		}
		return err
	})
	return found, err
}

// Tombstones returns the regions whose peers on this store were removed, with their last known members.
func (d *Disk) Tombstones() (found []*metapb.Region, err error) {
	snap := d.Data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	err = eachRegionState(snap, func(s *raft_serverpb.RegionLocalState) error {
		if s.State == raft_serverpb.PeerState_Tombstone {
			found = append(found, s.Region)
		}
		return nil
	})
	return found, err
}

func eachRegionState(snap engine.Snapshot, visit func(*raft_serverpb.RegionLocalState) error) (err error) {
	lower, upper := keys.AllRegionMetaRange()
	it, err := snap.NewIterator(engine.Local, engine.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return err
	}
	defer func() {
		if e := it.Close(); err == nil {
			err = e
		}
	}()
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		id, kind, err := keys.DecodeRegionMeta(it.Key())
		if err != nil {
			return err
		}
		if kind != keys.MetaRegionState {
			continue
		}
		s := new(raft_serverpb.RegionLocalState)
		if err := s.Unmarshal(it.Value()); err != nil || s.Region.GetId() != id {
			return errors.Errorf("region %d: region state is damaged (%v)", id, err)
		}
		if err := visit(s); err != nil {
			return err
		}
	}
	return nil
}

func (d *Disk) loadRegion(storeID uint64, snap engine.Snapshot, s *raft_serverpb.RegionLocalState) (machine.Restored,
	error,
) {
	r := machine.Restored{Region: s.Region, Merge: s.MergeState, Records: s.MergedRecords}
	self, err := ownPeer(s, storeID)
	if err != nil {
		return r, err
	}
	r.PeerID = self.Id
	if r.Apply, err = readApplyState(snap, s.Region.Id); err != nil {
		return r, err
	}
	if r.Gaps, err = apply.ReadGaps(snap, s.Region.Id); err != nil {
		return r, err
	}
	if r.Doubts, err = apply.ReadDoubts(snap, s.Region.Id); err != nil {
		return r, err
	}
	if r.Raft, err = d.RaftLog.State(s.Region.Id); err != nil {
		return r, err
	}
	if err := d.finishInstall(snap, &r); err != nil {
		return r, err
	}
	if err := d.finishSplitPeer(&r); err != nil {
		return r, err
	}
	if r.Raft == nil {
		return r, errors.Errorf("region %d: has data but no raft state: the raft log is lost", s.Region.Id)
	}
	if err := d.loadLog(&r); err != nil {
		return r, err
	}
	if repeated, err := d.repeatWrites(storeID, snap, &r); err != nil || !repeated {
		return r, err
	}
	after := d.Data.NewSnapshot()
	defer func() { _ = after.Close() }()
	return d.loadRegion(storeID, after, s)
}

// ownPeer returns this store's peer of a region whose data is on the store. If the peer was removed, but is
// kept until the other members know of the removal, only its tombstone contains it.
func ownPeer(s *raft_serverpb.RegionLocalState, storeID uint64) (*metapb.Peer, error) {
	if s.State == raft_serverpb.PeerState_Tombstone && len(s.RemovedRecords) > 0 {
		return s.RemovedRecords[0], nil
	}
	if self := region.FindPeerOn(s.Region, storeID); self != nil {
		return self, nil
	}
	return nil, errors.Errorf("region %d has no peer on store %d: is this another store's directory?", s.Region.Id,
		storeID)
}

// loadLog reads the entries at the end of the log, and the log's size.
func (d *Disk) loadLog(r *machine.Restored) (err error) {
	lo, hi := r.Apply.AppliedIndex+1, r.Raft.LastIndex+1
	if lo == hi && r.Raft.LastIndex > r.Apply.TruncatedState.GetIndex() {
		lo-- // all is applied; the last entry's term is still needed
	}
	if lo < hi {
		if r.Tail, err = d.loadTail(r.Region.Id, lo, hi); err != nil {
			return err
		}
	}
	r.LogBytes, err = d.RaftLog.Size(r.Region.Id)
	return err
}

// reload reads the state of one peer while the store runs. No write of the peer may be in progress.
func (d *Disk) reload(t machine.Reload) (found machine.Reloaded, err error) {
	found.RegionID, found.PeerID = t.RegionID, t.PeerID
	snap := d.Data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	if found.State, err = d.RaftLog.State(t.RegionID); err != nil {
		return found, err
	}
	s, applied, err := readWhole(snap, t.RegionID)
	if err != nil || s == nil {
		return found, err
	}
	r := machine.Restored{
		Region: s.Region, PeerID: t.PeerID, Apply: applied, Raft: found.State, Merge: s.MergeState,
		Records: s.MergedRecords,
	}
	err = d.loadLog(&r)
	found.Restored = r
	return found, err
}

// loadTail reads all of [lo, hi).
func (d *Disk) loadTail(regionID, lo, hi uint64) (tail []eraftpb.Entry, err error) {
	const atOnce = 8 << 20
	for lo < hi {
		entries, err := d.RaftLog.Entries(regionID, lo, hi, atOnce)
		if err != nil {
			return nil, err
		}
		tail = append(tail, entries...)
		lo = entries[len(entries)-1].Index + 1
	}
	return tail, nil
}

// finishInstall resets the log to the end of an installed snapshot, if a crash prevented that (S2: a marker
// names the installation to finish). Term and vote stay.
func (d *Disk) finishInstall(snap engine.Snapshot, r *machine.Restored) error {
	id := r.Region.Id
	b, err := snap.Get(engine.Local, keys.InstallMarker(id))
	if err != nil || b == nil {
		return err
	}
	at, err := apply.DecodeMarker(b)
	if err != nil {
		return errors.Annotatef(err, "region %d", id)
	}
	if r.Apply.GetTruncatedState().GetIndex() == at.Index && (r.Raft == nil || !d.continues(r.Raft, id, at)) {
		state := &raft_serverpb.RaftLocalState{LastIndex: at.Index}
		if r.Raft != nil {
			hs := *r.Raft.HardState
			state.HardState = &hs
		} else {
			state.HardState = &eraftpb.HardState{}
		}
		if state.HardState.Term < at.Term {
			state.HardState.Term, state.HardState.Vote = at.Term, 0
		}
		state.HardState.Commit = at.Index
		if err := d.RaftLog.Write([]logstore.Update{{RegionID: id, State: state, Reset: true, Sync: true}}); err != nil {
			return err
		}
		r.Raft = state
	}
	batch := d.Data.NewBatch()
	defer func() { _ = batch.Close() }()
	batch.Delete(engine.Local, keys.InstallMarker(id))
	return batch.Commit(true)
}

// finishSplitPeer writes the raft state of a region that a split has created, if a crash prevented that. A
// vote that a peer without data gave before the split stays valid (S24: a split that is applied again does
// not change the new region's raft state).
func (d *Disk) finishSplitPeer(r *machine.Restored) error {
	if r.Raft.GetLastIndex() > 0 || r.Apply.AppliedIndex != logstore.InitIndex ||
		r.Apply.TruncatedState.GetIndex() != logstore.InitIndex {
		return nil
	}
	r.Raft = machine.InitialState(r.Raft)
	return d.RaftLog.Write([]logstore.Update{{RegionID: r.Region.Id, State: r.Raft, Sync: true}})
}

// continues reports whether the log already continues the snapshot that ends at the entry at. A log that was
// reset to the snapshot reaches at least that index, but does not contain the entry itself.
func (d *Disk) continues(s *raft_serverpb.RaftLocalState, id uint64, at logstore.EntryID) bool {
	if s.LastIndex < at.Index {
		return false
	}
	_, err := d.RaftLog.Entries(id, at.Index, at.Index+1, 1)
	return err != nil
}

// loadVoteOnlyStates reads the raft states of peers without data. Such a peer is not created yet or already
// destroyed, but may have voted.
func (d *Disk) loadVoteOnlyStates(found *machine.StoreState) error {
	ids, err := d.RaftLog.Regions()
	if err != nil {
		return err
	}
	known := make(map[uint64]bool)
	for _, r := range found.Regions {
		known[r.Region.Id] = true
	}
	for _, id := range ids {
		if known[id] {
			continue
		}
		state, err := d.RaftLog.State(id)
		if err != nil {
			return err
		}
		if _, destroyed := found.Tombstones[id]; destroyed && state.LastIndex > 0 {
			if state, err = d.finishDestroy(id, state); err != nil {
				return err
			}
		}
		if state != nil {
			found.VoteOnlyStates[id] = state
		}
	}
	return nil
}

// finishDestroy deletes the log of a destroyed peer, whose data was deleted together with its apply state.
// Only its term and vote remain.
func (d *Disk) finishDestroy(id uint64, log *raft_serverpb.RaftLocalState) (*raft_serverpb.RaftLocalState, error) {
	state := machine.RetainedHardState(*log.HardState)
	return state, d.RaftLog.Write([]logstore.Update{{RegionID: id, Destroy: true, Sync: true, State: state}})
}
