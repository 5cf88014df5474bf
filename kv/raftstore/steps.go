package raftstore

import (
	stderrors "errors"
	"sync/atomic"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// The steps are the disk operations of the shells, without the goroutines around them, so that the simulator
// uses the same code. An error of a step is fatal: the content of the disk is no longer known, and the store
// must stop.

// Disk is the store's persistent state.
type Disk struct {
	RaftLog   logstore.Log
	Data      engine.Engine
	Snapshots *snapfile.Manager
	// repeats is set once no earlier release can open the data, so that commits may be repeatable (repeat.go).
	repeats atomic.Bool
	// repeated counts the entries that Load has applied again.
	repeated int
}

// WriteLog makes a batch of updates durable, with one sync for all regions that need it. The returned
// messages and mail may be sent only after it has succeeded.
func (d *Disk) WriteLog(tasks []machine.LogWrite, updates []logstore.Update) (after []*raft_serverpb.RaftMessage,
	mail []machine.Addressed, err error,
) {
	updates = updates[:0]
	for i := range tasks {
		updates = append(updates, tasks[i].Update)
	}
	if err := d.RaftLog.Write(updates); err != nil {
		return nil, nil, errors.Annotate(err, "raft log")
	}
	mail = make([]machine.Addressed, 0, len(tasks))
	for i := range tasks {
		t := &tasks[i]
		after = append(after, t.After...)
		to := machine.Addressed{RegionID: t.RegionID}
		switch {
		case t.Destroyed:
			to.Mail = machine.LogDestroyed{RegionID: t.RegionID, PeerID: t.PeerID}
		case t.Number > 0:
			to.Mail = machine.Persisted{RegionID: t.RegionID, PeerID: t.PeerID, Number: t.Number}
		default:
			continue
		}
		mail = append(mail, to)
	}
	return after, mail, nil
}

// Apply applies the first part of the work as one engine batch, and returns the rest. If it fails, the
// round's replies are undetermined.
func (d *Disk) Apply(m *apply.Machine, tasks []apply.Work, batch engine.Batch) (apply.Effects,
	[]apply.Work, error,
) {
	batch.Reset()
	round, rest := m.Handle(tasks, batch)
	if round.Err != nil {
		return undetermined(round), rest, round.Err
	}
	err := d.commit(&round, batch)
	// If a snapshot cannot be read, only its installation fails. But if it absorbs regions, their peers have
	// already stopped to make way for it, and only a restart can restore them.
	if round.Install != nil && len(round.Install.Absorbs) == 0 && isUnreadableSnapshot(err) {
		return m.InstallFailed(round.Install), rest, nil
	}
	if err == nil && round.Hash != nil {
		round.Hash.Snapshot = d.Data.NewSnapshot()
	}
	if err == nil && len(round.Lookup) > 0 {
		rest[0].Expiries, err = d.expiriesOf(&rest[0], &round)
	}
	if err == nil && len(round.Tables) > 0 {
		rest[0].Tables, err = d.findTables(round.Tables)
	}
	if err != nil {
		round = undetermined(round)
	}
	return round, rest, errors.Annotate(err, "data engine")
}

// undetermined returns a round whose batch may not be in the engine.
func undetermined(round apply.Effects) apply.Effects {
	for i := range round.Reply {
		round.Reply[i].Err = region.ErrUndetermined
	}
	round.Mail, round.Observed = nil, nil
	return round
}

// isUnreadableSnapshot reports whether a snapshot's file is damaged or missing. This is not a failure of the
// engine.
func isUnreadableSnapshot(err error) bool {
	var corrupt *snapfile.CorruptError
	return stderrors.As(err, &corrupt) || stderrors.Is(err, snapfile.ErrNotFound)
}

func (d *Disk) commit(round *apply.Effects, batch engine.Batch) error {
	if round.Install != nil {
		return d.install(round.Install, batch)
	}
	if len(round.Ingest) > 0 {
		return d.ingest(round.Ingest, batch)
	}
	if batch.Size() == 0 {
		return nil
	}
	if b, ok := batch.(engine.Repeatable); ok && round.Repeatable && d.repeats.Load() {
		return b.CommitRepeatable(reachedBy(round))
	}
	return batch.Commit(round.Sync)
}

// expiriesOf looks up the expiry times for which t waits. If the data is damaged, expiriesOf returns that no
// value expires. This replica may then differ from the others, so it is marked as damaged. No read can return
// different data, even after a restart, because such a read fails at the damaged data.
func (d *Disk) expiriesOf(t *apply.Work, round *apply.Effects) ([]uint64, error) {
	found, err := d.expiries(round.Lookup)
	if !engine.IsCorruption(err) {
		return found, err
	}
	round.Mail = append(round.Mail, machine.Addressed{
		RegionID: t.RegionID, Mail: machine.Damaged{RegionID: t.RegionID, PeerID: t.PeerID, Reason: err.Error()},
	})
	return make([]uint64, len(round.Lookup)), nil
}

// expiries looks up when raw values expire, one value at a time, because they may be large.
func (d *Disk) expiries(wanted []apply.StoredKey) ([]uint64, error) {
	snap := d.Data.NewSnapshot()
	defer func() { _ = snap.Close() }()
	found := make([]uint64, len(wanted))
	for i, w := range wanted {
		stored, err := snap.Get(w.CF, w.Key)
		if err != nil {
			return nil, err
		}
		if stored == nil {
			continue
		}
		if _, found[i], err = keyspace.SplitValue(w.Layout, stored); err != nil {
			found[i] = 0 // a value that cannot be decoded counts as one that never expires
		}
	}
	return found, nil
}

// install replaces the region's data with that of a received snapshot, and then commits the batch.
func (d *Disk) install(in *apply.Installation, batch engine.Batch) error {
	return d.Snapshots.Install(snapfile.Key{RegionID: in.Region.Id, Term: in.At.Term, Index: in.At.Index}, in.Region,
		d.Data, batch)
}

// RunJob performs a job and returns the mail that answers it, or nil. If a snapshot cannot be built, the
// store continues, and raft asks for the snapshot again.
func (d *Disk) RunJob(task machine.Job, pace snapfile.Pace) (machine.Mail, error) {
	switch t := task.(type) {
	case machine.ReadLog:
		entries, err := d.readLog(t)
		var gap *logstore.GapError
		if stderrors.As(err, &gap) {
			entries, err = nil, nil // compacted since: raft learns this when it asks again
		}
		return machine.LogRead{RegionID: t.RegionID, PeerID: t.PeerID, Entries: entries}, err
	case machine.BuildSnapshot:
		snap, err := d.BuildSnapshot(t.RegionID, pace)
		return machine.SnapshotBuilt{RegionID: t.RegionID, PeerID: t.PeerID, Snapshot: snap}, err
	case machine.NoteVoteHold:
		return nil, datadir.Directory{DataEngine: d.Data}.SetVoteHold(uint64(t.Hold))
	case machine.SyncState:
		return machine.StateSynced(t), d.Data.Sync()
	case *apply.ComputeHash:
		sum, parts, err := computeHash(t, pace)
		return machine.HashComputed{
			RegionID: t.RegionID, PeerID: t.PeerID, Index: t.At.Index, Hash: sum, OK: err == nil, Parts: parts,
			Copied: t.Copied,
		}, err
	case machine.Reload:
		found, err := d.reload(t)
		return found, err
	case machine.MeasureRegion:
		return d.measure(t, pace)
	case machine.RaiseDataLevel:
		return nil, d.raiseLevel(t.Level)
	case machine.DropSnapshot:
		key := snapfile.Key{RegionID: t.RegionID, Term: t.At.Term, Index: t.At.Index}
		return nil, d.Snapshots.Delete(key, t.Received)
	}
	panic(errors.Errorf("raftstore: unknown job %T", task))
}

// raiseLevel records in the data directory the feature level that a build needs to read the data. Only then
// does it let the engine store values separately and defer locks, which earlier releases cannot handle. The
// machine requests this after each start.
func (d *Disk) raiseLevel(level uint32) error {
	err := datadir.Directory{DataEngine: d.Data}.RaiseLevel(level)
	if e, ok := d.Data.(engine.ValueSeparator); ok && err == nil {
		e.SeparateValues()
	}
	d.repeats.Store(err == nil && level >= feature.DeferredLocks.Level)
	return err
}

// readLog reads at least two entries, if the range has two. Raft needs the term of the first one to send the
// second. If a large entry were returned alone, raft would ask for it again and again.
func (d *Disk) readLog(t machine.ReadLog) ([]eraftpb.Entry, error) {
	entries, err := d.RaftLog.Entries(t.RegionID, t.Lo, t.Hi, t.MaxBytes)
	if err != nil || len(entries) != 1 || t.Lo+1 == t.Hi {
		return entries, err
	}
	more, err := d.RaftLog.Entries(t.RegionID, t.Lo+1, t.Hi, t.MaxBytes)
	return append(entries, more...), err
}

// BuildSnapshot keeps a region's applied state, which is later read and sent at the given pace, and returns
// its description for raft. The applied index, the region and the data come from the same engine snapshot, so
// they are consistent.
func (d *Disk) BuildSnapshot(regionID uint64, pace snapfile.Pace) (*eraftpb.Snapshot, error) {
	snap := d.Data.NewSnapshot()
	state, applied, err := readWhole(snap, regionID)
	if err != nil || state == nil {
		_ = snap.Close() // nothing that matters was read from it
		return nil, err  // gone since
	}
	about := rules.SnapshotData(state)
	if about.FileSize, err = d.approximateSize(state.Region); err != nil { // for receivers with a full disk
		_ = snap.Close()
		return nil, err
	}
	gaps, err := apply.ReadGaps(snap, regionID)
	if err != nil {
		_ = snap.Close()
		return nil, err
	}
	key := snapfile.Key{RegionID: regionID, Term: applied.CommitTerm, Index: applied.AppliedIndex}
	if err := d.Snapshots.Hold(key, state.Region, snap, pace); err != nil {
		return nil, err
	}
	data, err := about.Marshal()
	if err != nil {
		return nil, err
	}
	return &eraftpb.Snapshot{Data: gaps.AppendToSnapshot(data), Metadata: &eraftpb.SnapshotMetadata{
		Index: key.Index, Term: key.Term, ConfState: rules.ConfStateOf(state.Region),
	}}, nil
}

// readWhole reads the region state and the apply state of a region. It returns nil if the region's data is
// not on this store.
func readWhole(snap engine.Snapshot, regionID uint64) (*raft_serverpb.RegionLocalState, *raft_serverpb.RaftApplyState,
	error,
) {
	state, err := readRegionState(snap, regionID)
	if err != nil || state == nil {
		return nil, nil, err
	}
	if here, err := isWhole(snap, state); err != nil || !here {
		return nil, nil, err
	}
	applied, err := readApplyState(snap, regionID)
	return state, applied, err
}

// isWhole reports whether a region's data is on this store. A removed peer, which has its tombstone, keeps
// its data until it is destroyed: the remaining members may still need its vote, or a snapshot from it (R4:
// they learn first that the removal is committed).
func isWhole(snap engine.Snapshot, state *raft_serverpb.RegionLocalState) (bool, error) {
	if state.State != raft_serverpb.PeerState_Tombstone {
		return true, nil
	}
	b, err := snap.Get(engine.Local, keys.ApplyState(state.Region.Id))
	return b != nil, err
}

func readRegionState(snap engine.Snapshot, regionID uint64) (*raft_serverpb.RegionLocalState, error) {
	b, err := snap.Get(engine.Local, keys.RegionState(regionID))
	if err != nil || b == nil {
		return nil, err
	}
	s := new(raft_serverpb.RegionLocalState)
	return s, errors.Annotatef(s.Unmarshal(b), "region %d: region state", regionID)
}

func readApplyState(snap engine.Snapshot, regionID uint64) (*raft_serverpb.RaftApplyState, error) {
	b, err := snap.Get(engine.Local, keys.ApplyState(regionID))
	if err != nil {
		return nil, err
	}
	if b == nil {
		return nil, errors.Errorf("region %d: has a region state but no apply state", regionID)
	}
	s := new(raft_serverpb.RaftApplyState)
	return s, errors.Annotatef(s.Unmarshal(b), "region %d: apply state", regionID)
}

func rangeEnd(r *metapb.Region) []byte {
	if len(r.EndKey) == 0 {
		return nil
	}
	return r.EndKey
}
