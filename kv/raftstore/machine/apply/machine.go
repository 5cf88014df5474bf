// Package apply (internal) applies committed entries: its machine turns them into engine batches. It shares
// only work, results and mail with the machines of package machine, which own the peers.
//
// A Machine receives Work and returns Effects: a batch for the engine, answers for callers, and mail that
// informs the peers of changes. An applier is the state of one region after its last applied entry. Each file
// op_*.go applies one operation. The file of the same name in package machine describes the whole operation.
package apply

import (
	"maps"
	"slices"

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
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// Work is a request of a RaftMachine to the apply machine about one region. Exactly one of Entries, Install,
// ClearMarker, Recover, Destroy, Merge, Yield, Log, Observe, HashParts, Finding and Create is set, except
// that Recover includes the Entries that must be applied before it.
type Work struct {
	RegionID, PeerID uint64
	Entries          []eraftpb.Entry
	// Waiting are the entries among Entries for which callers wait, in order.
	Waiting []Waiting
	// Expiries are the answer to a Lookup for these Entries: when each value expires, in the order of the
	// Lookup.
	Expiries []uint64
	// Tables is the shell's answer about the tables of the first entry.
	Tables      Found
	Install     *Installation
	ClearMarker bool
	// Recover makes the peer the only member of its region (op_recover.go).
	Recover *RecoverRequest
	// Destroy is the region as the RaftMachine knows it. The applier may know a later version.
	Destroy *metapb.Region
	// Into is set with Destroy: the region that absorbed this one, if any.
	Into *raft_serverpb.MergeState
	// Merge is a request to a neighbour region. Yield is true in the last Work of a merge's source
	// (op_merge.go).
	Merge *MergeAsk
	Yield bool
	// Log changes whether compactions have an effect (op_compact.go).
	Log LogOrder
	// Observe begins or ends reports of the region's writes (op_observe.go).
	Observe *Observe
	// HashParts is the index of an entry whose hash must consist of parts (op_hash.go). That need not be the
	// next hash, because the entry of an earlier check may still wait to be applied.
	HashParts uint64
	// Finding is the result of a comparison (doubts.go).
	Finding *Finding
	// Create is a new region (op_create.go). This request comes from the store's owner.
	Create *metapb.Region
}

// IsLocal reports whether the work uses only the state and the data of its own region, and neither adds nor
// removes a region. Other work must be applied alone, and in the order in which the store has submitted it:
// for example, a snapshot that absorbs a region relies on that region's earlier Yield.
func (t *Work) IsLocal() bool {
	if t.Recover != nil {
		return false
	}
	for i := range t.Entries {
		if !isLocalEntry(&t.Entries[i]) {
			return false
		}
	}
	return len(t.Entries) > 0 || t.Log != 0 || t.Observe != nil || t.HashParts > 0 || t.Finding != nil
}

func isLocalEntry(e *eraftpb.Entry) bool {
	if IsPlainWrite(e) {
		return true
	}
	local := []entry.Kind{entry.Expire, entry.CompactLog, entry.ComputeHash, entry.VerifyHash}
	return e.EntryType == eraftpb.EntryType_EntryNormal && slices.Contains(local, entry.Kind(e.Data[1]))
}

// Waiting is an entry with the callers of its parts, in the order of the parts.
type Waiting struct {
	logstore.EntryID
	Done []func(error)
}

// Results are the changes that one engine batch has made to one region.
type Results struct {
	Applied   logstore.EntryID
	Truncated logstore.EntryID
	Change    *ConfChanged
	// Recovered is the region after a recovery.
	Recovered *metapb.Region
	Split     *SplitDone
	// HashAt is the index of an applied ComputeHash, and Verify the content of an applied VerifyHash.
	HashAt uint64
	Verify *Verdict
	// DiffersAt is that of the replica's Doubts.
	DiffersAt uint64
	// Bytes and Keys count the written data, and Deletes the deletions. A deleted range counts as a very
	// large number.
	Bytes, Keys, Deletes uint64
	// Installed is true if a snapshot has replaced the region's data. Then Merge contains the region.
	Installed bool
	Merge     *MergeChanged
	// Ingested is the region after tables were added to its data.
	Ingested *metapb.Region
}

// Machine turns committed entries into engine batches. A batch contains many plain writes of any regions, or
// the writes of exactly one admin entry, install or destruction. It also contains the new applied index
// (S1: after a crash, the data must belong to that index).
type Machine struct {
	storeID  uint64
	appliers map[uint64]*applier
	dirty    []*applier
	// parked are the regions whose work waits for another region.
	parked map[uint64]*parked
	// tombstones contains the last destroyed peer of each region.
	tombstones map[uint64]rules.Tombstone
	// replaced is the applier that the last installation replaced, or nil.
	replaced *applier
	// sorted is the batch that is being filled.
	sorted sortedBatch
}

// Effects are the effects of one batch. The shell performs them once the engine has the batch and the data of
// Install. If the engine rejects the batch, the store must stop, and every reply becomes "undetermined".
type Effects struct {
	// Err, if set, stops the store: the batch must not be written, and every reply is "undetermined".
	Err error
	// Sync is true if the batch must be durable.
	Sync bool
	// Repeatable is true if the batch has only plain writes, with their applied indexes. These read no data, so
	// they may be applied again to data that already has them, or later ones (S1).
	Repeatable bool
	// Install is the received snapshot whose data is written with the batch.
	Install *Installation
	// Lookup requests the expiry times of these keys' values, 0 for a value that never expires or does not
	// exist. The shell must answer after this batch and before it applies anything else, in Expiries of the
	// first remaining Work.
	Lookup []StoredKey
	// Tables asks whether the store has these tables. The shell must answer in Tables of the first remaining
	// Work.
	Tables []string
	// Ingest are the tables whose content is added with the batch, atomically and durably.
	Ingest []string
	// Hash requests a snapshot of the engine directly after this batch, and is the job that uses it.
	Hash  *ComputeHash
	Reply []Reply
	Mail  []Addressed
	// Observed are the reports to the observers of regions. They alias the applied entries.
	Observed []Observed
}

// hasOutput reports whether there are replies, mail or reports that are valid even if the batch fails.
func (r *Effects) hasOutput() bool { return len(r.Reply)+len(r.Mail)+len(r.Observed) > 0 }

// Reply completes a proposal.
type Reply struct {
	Done func(error)
	Err  error
}

// StoredKey is a key of one column family, with the layout of its value.
type StoredKey struct {
	CF     engine.CF
	Key    []byte
	Layout keyspace.Layout
}

// maxBatch is the size in bytes at which a batch of plain writes ends.
const maxBatch = 1 << 20

// New returns the machine of a store. Restore adds the regions that were read from disk.
func New(storeID uint64, tombstones map[uint64]rules.Tombstone) *Machine {
	m := &Machine{
		storeID: storeID, appliers: make(map[uint64]*applier), parked: make(map[uint64]*parked),
		tombstones: make(map[uint64]rules.Tombstone),
	}
	maps.Copy(m.tombstones, tombstones)
	return m
}

// Fork returns a machine for another goroutine. The machines share all regions, and each fills its own batch.
// They may run at the same time only for local work of different regions.
func (m *Machine) Fork() *Machine {
	return &Machine{storeID: m.storeID, appliers: m.appliers, parked: m.parked, tombstones: m.tombstones}
}

// Restore adds a region with its applied index, the merge for which it is prepared, and the merges that it
// has absorbed.
func (m *Machine) Restore(
	r *metapb.Region, peerID uint64, at *raft_serverpb.RaftApplyState,
	merge *raft_serverpb.MergeState, records []*raft_serverpb.MergedRecord,
) {
	m.appliers[r.Id] = &applier{
		region: r, peerID: peerID, storeID: m.storeID, merge: merge, records: records,
		applied:   logstore.EntryID{Index: at.GetAppliedIndex(), Term: at.GetCommitTerm()},
		truncated: logstore.EntryID{Index: at.GetTruncatedState().GetIndex(), Term: at.GetTruncatedState().GetTerm()},
	}
}

// Handle fills the empty batch with the first part of the work, and returns the rest for the next batch.
func (m *Machine) Handle(tasks []Work, unsorted engine.Batch) (Effects, []Work) {
	round := Effects{Repeatable: true}
	m.sorted.Batch, m.sorted.ranges = unsorted, 0
	batch := &m.sorted
	for len(tasks) > 0 && batch.Size() < maxBatch {
		t := &tasks[0]
		if t.Install != nil && t.Install.KeepsLog && !m.renewable(t) {
			round.Mail = append(round.Mail, Addressed{
				RegionID: t.RegionID, Mail: Renewed{RegionID: t.RegionID, PeerID: t.PeerID, At: t.Install.At, Refused: true},
			})
			tasks = tasks[1:]
			continue
		}
		round.Repeatable = round.Repeatable && t.Finding == nil // no entry repeats it
		if m.observe(&round, t) || m.park(&round, t) || m.orderLog(t) || m.orderParts(t) || m.noteFinding(t, batch) {
			tasks = tasks[1:]
			continue
		}
		if t.Recover != nil && !m.beginRecover(&round, t) {
			tasks = tasks[1:]
			continue
		}
		if len(t.Entries) > 0 {
			rest, full := m.applyEntries(&round, t, batch)
			if p := m.parked[t.RegionID]; p != nil {
				p.tasks = append(p.tasks, t.after(rest))
				tasks = tasks[1:]
				continue
			}
			if rest > 0 {
				*t = t.after(rest)
				break
			}
			if m.recovers(t) {
				t.Entries = nil // the recovery itself is next
			} else {
				tasks = tasks[1:]
			}
			if full {
				break
			}
			continue
		}
		if t.Merge != nil {
			m.ask(&round, t)
			tasks = tasks[1:]
			continue
		}
		if t.Yield {
			if freed := m.yielded(t); len(freed) > 0 {
				tasks = append(freed, tasks[1:]...)
			} else {
				tasks = tasks[1:]
			}
			continue
		}
		if len(m.dirty) > 0 || batch.Size() > 0 || round.hasOutput() {
			break // an install or destruction has a batch of its own, so InstallFailed undoes nothing else
		}
		round.Repeatable = false
		if m.lowerAppliedIndex(&round, t, batch) {
			break
		}
		m.special(&round, t, batch)
		tasks = tasks[1:]
		break
	}
	m.finish(&round, batch)
	batch.finish()
	batch.Batch = nil
	return round, tasks
}

// after returns the work with only its last n entries.
func (t *Work) after(n int) Work {
	left := *t
	left.Entries = t.Entries[len(t.Entries)-n:]
	for len(left.Waiting) > 0 && left.Waiting[0].Index < left.Entries[0].Index {
		left.Waiting = left.Waiting[1:]
	}
	return left
}

// applyEntries applies the entries of t. rest is the number of entries that must wait for the next batch.
// full is true if this batch must end here.
func (m *Machine) applyEntries(round *Effects, t *Work, batch engine.Batch) (rest int, full bool) {
	a := m.appliers[t.RegionID]
	if a == nil || a.peerID != t.PeerID || a.lacksTables {
		m.abandonEntries(round, t) // the peer was destroyed, or waits for a snapshot
		return 0, false
	}
	waiting := t.Waiting
	for i := range t.Entries {
		e := &t.Entries[i]
		admin := !IsPlainWrite(e)
		if admin && batch.Size() > 0 {
			return len(t.Entries) - i, true
		}
		if wanted := a.lookup(e); wanted != nil && t.Expiries == nil {
			round.Lookup = wanted
			return len(t.Entries) - i, true
		}
		a.expiries, t.Expiries = t.Expiries, nil
		if left, wait := m.awaitTables(round, a, t, i); wait {
			return left, true
		}
		if e.Index != a.applied.Index+1 {
			panic(errors.Errorf("region %d peer %d: entry %d comes after applied index %d", t.RegionID, t.PeerID, e.Index,
				a.applied.Index))
		}
		if m.awaitsSource(round, a, e) {
			return len(t.Entries) - i, false
		}
		var callers []func(error)
		if len(waiting) > 0 && waiting[0].Index == e.Index {
			callers, waiting = waiting[0].Done, waiting[1:]
		}
		m.markDirty(a)
		round.Repeatable = round.Repeatable && !admin && a.recover == nil
		answered := len(round.Reply)
		if round.Err = a.applyEntry(round, e, callers, batch); round.Err != nil {
			round.Reply = round.Reply[:answered] // the entry is not applied, and its callers keep waiting
			return len(t.Entries) - i, true
		}
		if s := a.source; s != nil {
			m.absorb(round, s, &raft_serverpb.MergeState{Target: a.region, Commit: s.merge.Commit}, batch)
			a.source = nil
		}
		if a.results.Split != nil {
			m.splitOff(a, batch)
		}
		if admin || batch.Size() >= maxBatch {
			return len(t.Entries) - i - 1, true
		}
	}
	return 0, false
}

func (m *Machine) markDirty(a *applier) {
	if !a.dirty {
		a.dirty = true
		m.dirty = append(m.dirty, a)
	}
}

// special performs work without entries.
func (m *Machine) special(round *Effects, t *Work, batch engine.Batch) {
	switch {
	case t.Install != nil:
		in := t.Install
		m.replaced = m.appliers[t.RegionID]
		m.replaced.reportGone(round)
		var known gap.List
		if old := m.appliers[t.RegionID]; old != nil {
			eraseOutside(batch, old.region, in.Region)
			known = old.gaps
		}
		m.absorbByInstall(round, in, batch)
		a := &applier{
			region: in.Region, peerID: t.PeerID, storeID: m.storeID, applied: in.At, truncated: in.At,
			merge: in.Merge, records: in.Records,
			gaps: known.Replace(in.Gaps, in.Region.StartKey, in.Region.EndKey, in.At.Index),
		}
		m.appliers[t.RegionID] = a
		a.putRegion(batch)
		putGaps(batch, t.RegionID, a.gaps)
		a.setDoubts(batch, Doubts{CopiedAt: in.At.Index})
		round.Install, round.Sync = in, true
		if in.KeepsLog {
			a.putApplyState(batch)
			round.Mail = append(round.Mail, Addressed{
				RegionID: t.RegionID, Mail: Renewed{RegionID: t.RegionID, PeerID: t.PeerID, At: in.At},
			})
			return
		}
		batch.Put(engine.Local, keys.InstallMarker(t.RegionID), encodeEntryID(in.At))
		a.results.Installed, a.results.Merge = true, &MergeChanged{Region: in.Region, State: in.Merge}
		m.markDirty(a)
	case t.ClearMarker:
		batch.Delete(engine.Local, keys.InstallMarker(t.RegionID))
	case t.Recover != nil:
		m.applyRecover(round, t, batch)
	case t.Destroy != nil:
		m.destroy(round, t, batch)
	case t.Create != nil:
		m.create(round, t.Create, batch)
	}
}

// destroy writes the tombstone and deletes the region's data in one durable batch.
func (m *Machine) destroy(round *Effects, t *Work, batch engine.Batch) {
	cleared := Addressed{RegionID: t.RegionID, Mail: Cleared{RegionID: t.RegionID, PeerID: t.PeerID}}
	r, a := t.Destroy, m.appliers[t.RegionID]
	if a != nil && a.peerID > t.PeerID {
		round.Mail = append(round.Mail, cleared) // the snapshot of a newer peer has replaced all data
		return
	}
	records := rules.UnknownUntil(r.GetRegionEpoch().GetVersion())
	if a != nil {
		r = rules.LastKnown(a.region, t.Destroy)
		if r.RegionEpoch.GetVersion() == a.region.RegionEpoch.GetVersion() {
			records = a.records // otherwise the region may have absorbed others after the last entry that this peer applied
		}
		a.reportGone(round)
		delete(m.appliers, t.RegionID)
		eraseRegion(batch, a.region)
		a.setGaps(batch, nil)
		a.setDoubts(batch, Doubts{})
	}
	m.writeTombstone(batch, r, t.PeerID, records, t.Into)
	round.Sync = true
	round.Mail = append(round.Mail, cleared)
}

// writeTombstone writes a destroyed peer's tombstone, on disk and in memory.
func (m *Machine) writeTombstone(
	batch engine.Batch, r *metapb.Region, peerID uint64,
	records []*raft_serverpb.MergedRecord, into *raft_serverpb.MergeState,
) {
	s := rules.TombstoneState(r, peerID, m.storeID, rules.Briefly(records, r.Id), into)
	putRegionState(batch, s)
	if peerID >= m.tombstones[r.Id].PeerID {
		m.tombstones[r.Id] = rules.TombstoneOf(s)
	}
}

// eraseRegion deletes a region's data and local state, except the region state, which is its tombstone.
func eraseRegion(batch engine.Batch, r *metapb.Region) {
	for _, cf := range engine.DataCFs {
		batch.DeleteRange(cf, r.StartKey, endOf(r))
	}
	batch.Delete(engine.Local, keys.ApplyState(r.Id))
	batch.Delete(engine.Local, keys.InstallMarker(r.Id))
	batch.Delete(engine.Local, keys.Reached(r.Id))
}

// finish writes the apply state of every region that the batch changed, and reports the results.
func (m *Machine) finish(round *Effects, batch engine.Batch) {
	round.Mail = slices.Grow(round.Mail, len(m.dirty))
	for _, a := range m.dirty {
		a.putApplyState(batch)
		a.results.Applied, a.results.DiffersAt = a.applied, a.doubts.DiffersAt
		round.Mail = append(round.Mail,
			Addressed{RegionID: a.region.Id, Mail: Applied{RegionID: a.region.Id, PeerID: a.peerID, Results: a.results}})
		a.reportApplied(round)
		a.results, a.dirty = Results{}, false
	}
	clear(m.dirty)
	m.dirty = m.dirty[:0]
}

func endOf(r *metapb.Region) []byte {
	if len(r.EndKey) == 0 {
		return nil
	}
	return r.EndKey
}

// Abandon completes all callers of this work, which will not be applied on this store.
func (t *Work) Abandon(reply func(Reply), err error) {
	if t.Merge != nil && t.Merge.Done != nil {
		reply(Reply{Done: t.Merge.Done, Err: err})
	}
	if t.Recover != nil {
		reply(Reply{Done: t.Recover.Done, Err: err})
	}
	for _, w := range t.Waiting {
		for _, done := range w.Done {
			reply(Reply{Done: done, Err: err})
		}
	}
}

// Abandon completes all callers of parked work, which will not be applied before the store restarts.
func (m *Machine) Abandon(reply func(Reply), err error) {
	for _, id := range slices.Sorted(maps.Keys(m.parked)) {
		for i := range m.parked[id].tasks {
			m.parked[id].tasks[i].Abandon(reply, err)
		}
		delete(m.parked, id)
	}
}
