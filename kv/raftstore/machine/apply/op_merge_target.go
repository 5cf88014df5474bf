package apply

import (
	"bytes"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

// This file applies the target's side of a merge. op_merge_target.go in package machine describes the whole
// operation.

// parked is a target whose next entry waits for a source.
type parked struct {
	source uint64
	// into is what the source will be merged into: the current target, and the index of the preparation.
	into  *raft_serverpb.MergeState
	tasks []Work
}

// ask answers a request of a source's leader.
func (m *Machine) ask(round *Effects, t *Work) {
	q, target := t.Merge, m.appliers[t.Merge.Target.Id]
	if q.Begin {
		m.askToBegin(round, t, target)
		return
	}
	source := m.appliers[t.RegionID]
	if source == nil || source.peerID != t.PeerID || source.yielded || source.merge.GetCommit() != q.Index {
		return
	}
	answer := MergeAnswer{RegionID: t.RegionID, Index: q.Index}
	switch {
	case target == nil && (m.leftWithout(q.Target, t.RegionID) || m.vanished(q.Target, t.RegionID)):
		answer.Refused = true
	case target == nil || region.IsEpochStale(target.region.RegionEpoch, q.Target.RegionEpoch):
		answer.Unknown = true
	case !region.SameEpoch(target.region.RegionEpoch, q.Target.RegionEpoch):
		answer.Refused = rules.RecordOf(target.records, t.RegionID) == nil && rules.RecallsAllSince(target.records, q.Target)
		answer.Unknown = !answer.Refused
	case q.Ready || q.Decline:
		call := MergeCall{
			RegionID: target.region.Id, Expected: q.Target, Source: q.Source, Index: q.Index,
			Decline: q.Decline,
		}
		round.Mail = append(round.Mail, Addressed{RegionID: target.region.Id, Mail: call})
		return
	default:
		return
	}
	round.Mail = append(round.Mail, Addressed{RegionID: t.RegionID, Mail: answer})
}

// leftWithout reports whether the target's tombstone on this store proves that the target will not absorb the
// source: when its peer was destroyed, the target no longer had the expected epoch and had not absorbed the
// source. This works even if no peer on the source's stores knows the target any more.
func (m *Machine) leftWithout(target *metapb.Region, source uint64) bool {
	t, ok := m.tombstones[target.Id]
	if !ok {
		return false
	}
	last := t.Read()
	return region.IsEpochStale(target.RegionEpoch, last.Region.RegionEpoch) &&
		rules.RecordOf(last.MergedRecords, source) == nil && rules.RecallsAllSince(last.MergedRecords, target)
}

// vanished reports whether the target was itself merged away without having absorbed the source. Consider a
// source A that is frozen for a merge into B, while C absorbs B. C inherits the records of B. If these are
// complete since the expected epoch and do not name A, B has never absorbed A, and never will.
func (m *Machine) vanished(target *metapb.Region, source uint64) bool {
	for _, a := range m.appliers { // order-free: any of them
		if rules.RecordOf(a.records, target.Id) != nil && rules.RecordOf(a.records, source) == nil &&
			rules.RecallsAllSince(a.records, target) {
			return true
		}
	}
	return false
}

// askToBegin sends the target's range and members to the source's leader.
func (m *Machine) askToBegin(round *Effects, t *Work, target *applier) {
	q := t.Merge
	switch {
	case target == nil:
		err := errors.Errorf("region %d cannot merge: region %d is not on store %d", t.RegionID, q.Target.Id, m.storeID)
		round.Reply = append(round.Reply, Reply{Done: q.Done, Err: err})
	case target.merge != nil:
		// Two neighbours must not wait for each other. If both start a merge at the same time, the changed
		// epochs cancel both.
		round.Reply = append(round.Reply, Reply{Done: q.Done, Err: &region.MergingError{RegionID: q.Target.Id}})
	case q.Target.RegionEpoch != nil && !region.SameEpoch(q.Target.RegionEpoch, target.region.RegionEpoch):
		err := &region.EpochNotMatchError{RegionID: q.Target.Id, Current: []*metapb.Region{target.region}}
		round.Reply = append(round.Reply, Reply{Done: q.Done, Err: err})
	default:
		round.Mail = append(round.Mail,
			Addressed{RegionID: t.RegionID, Mail: MergeBegin{RegionID: t.RegionID, Target: target.region, Done: q.Done}})
	}
}

// commitMergeOf returns the merge in an entry. due is true if the region still has the epoch for which the
// entry was proposed. An entry that cannot be decoded is not due, and applyEntry rejects it.
func (a *applier) commitMergeOf(e *eraftpb.Entry) (b entry.CommitMergeBody, due bool) {
	if e.EntryType != eraftpb.EntryType_EntryNormal || len(e.Data) < 2 || entry.Kind(e.Data[1]) != entry.CommitMerge {
		return b, false
	}
	err := entry.Decode(e.Data, func(c entry.Part) (err error) {
		b, err = entry.DecodeCommitMerge(c.Body)
		due = !b.Declined && a.merge == nil && rules.EpochRuleOf(c.Kind).Holds(c.Epoch, a.region.RegionEpoch)
		return err
	})
	return b, due && err == nil
}

// awaitsSource reports whether the entry is a merge whose source has not caught up and yielded. In this case
// it parks the target.
func (m *Machine) awaitsSource(round *Effects, a *applier, e *eraftpb.Entry) bool {
	b, due := a.commitMergeOf(e)
	if !due {
		return false
	}
	s := m.appliers[b.Source.Id]
	if s == nil || s.applied.Index >= b.Index && s.merge.GetCommit() != b.Index {
		panic(errors.Errorf("region %d peer %d: entry %d merges region %d, prepared at index %d, which is not on this store (%v)",
			a.region.Id, a.peerID, e.Index, b.Source.Id, b.Index, s.describe()))
	}
	if s.yielded && s.merge.GetCommit() == b.Index {
		a.source = s
		return false
	}
	if s.lacksTables {
		m.markStuck(round, a, "the region that it absorbs lacks data")
	}
	m.parked[a.region.Id] = &parked{
		source: b.Source.Id,
		into:   &raft_serverpb.MergeState{Target: a.region, Commit: b.Index},
	}
	mail := CatchUp{RegionID: b.Source.Id, PeerID: s.peerID, Index: b.Index, Yield: true}
	round.Mail = append(round.Mail, Addressed{RegionID: b.Source.Id, Mail: mail})
	return true
}

func (a *applier) describe() string {
	if a == nil {
		return "no such region"
	}
	return errors.Errorf("peer %d applied %d, merge state %v", a.peerID, a.applied.Index, a.merge).Error()
}

// park keeps the work of a parked region for later. An install or the region's destruction makes the parked
// work obsolete. If the region is destroyed, its source must be destroyed too: it would wait forever for the
// merge, and block its range.
func (m *Machine) park(round *Effects, t *Work) bool {
	p := m.parked[t.RegionID]
	switch {
	case p == nil:
		return false
	case t.Yield || t.Merge != nil:
		return false // independent of the parked entries
	case t.Install == nil && t.Destroy == nil:
		p.tasks = append(p.tasks, *t)
		return true
	}
	for i := range p.tasks {
		p.tasks[i].Abandon(func(r Reply) { round.Reply = append(round.Reply, r) }, region.ErrUndetermined)
	}
	delete(m.parked, t.RegionID)
	if s := m.appliers[p.source]; s != nil && t.Destroy != nil {
		round.Mail = append(round.Mail,
			Addressed{RegionID: p.source, Mail: DropSource{RegionID: p.source, PeerID: s.peerID, Into: p.into}})
	}
	return false
}

// yielded records that a source's RaftMachine has stopped its work, and returns the target's work that was
// waiting for this.
func (m *Machine) yielded(t *Work) []Work {
	s := m.appliers[t.RegionID]
	if s == nil || s.peerID != t.PeerID {
		return nil
	}
	s.yielded = true
	target := s.merge.GetTarget().GetId()
	if p := m.parked[target]; p != nil && p.source == t.RegionID {
		delete(m.parked, target)
		return p.tasks
	}
	return nil
}

// applyCommitMerge adds the source's range to the target's, or, if the merge is declined, only changes the
// target's epoch.
func (a *applier) applyCommitMerge(c *entry.Part, batch engine.Batch) error {
	b, err := entry.DecodeCommitMerge(c.Body)
	if err != nil {
		return err
	}
	next := region.Clone(a.region)
	next.RegionEpoch.Version++
	if !b.Declined {
		s := a.source
		next.RegionEpoch.Version = max(a.region.RegionEpoch.Version, s.region.RegionEpoch.Version) + 1
		if bytes.Equal(s.region.EndKey, a.region.StartKey) && len(s.region.EndKey) > 0 {
			next.StartKey = s.region.StartKey
		} else {
			next.EndKey = s.region.EndKey
		}
		a.setGaps(batch, a.gaps.Add(s.gaps.Inherited()...))
		a.setDoubts(batch, a.doubts.inherit(s.doubts, a.applied.Index+1))
		a.records = rules.JoinRecords(s.records, a.records, &raft_serverpb.MergedRecord{
			SourceRegionId: s.region.Id, SourceEpoch: s.region.RegionEpoch, SourcePeers: s.region.Peers, SourceIndex: b.Index,
			TargetRegionId: next.Id, TargetEpoch: next.RegionEpoch, TargetPeers: next.Peers, Index: a.applied.Index + 1,
		})
	}
	a.region = next
	a.putRegion(batch)
	a.results.Merge = &MergeChanged{Region: next}
	return nil
}

// absorb removes a source whose range belongs to another region from this batch on.
func (m *Machine) absorb(round *Effects, s *applier, into *raft_serverpb.MergeState, batch engine.Batch) {
	delete(m.appliers, s.region.Id)
	// The source's apply state must not be written again.
	m.dirty = slices.DeleteFunc(m.dirty, func(a *applier) bool { return a == s })
	m.writeTombstone(batch, s.region, s.peerID, s.records, into)
	batch.Delete(engine.Local, keys.ApplyState(s.region.Id))
	batch.Delete(engine.Local, keys.Reached(s.region.Id))
	batch.Delete(engine.Local, keys.InstallMarker(s.region.Id))
	if len(s.gaps) > 0 {
		putGaps(batch, s.region.Id, nil)
	}
	s.setDoubts(batch, Doubts{})
	round.Sync = true
	round.Mail = append(round.Mail,
		Addressed{Store: true, Mail: RegionMerged{Region: into.Target, From: s.region.Id}},
		Addressed{RegionID: s.region.Id, Mail: SourceMerged{RegionID: s.region.Id, PeerID: s.peerID, Into: into}})
}

// absorbByInstall removes the sources in a snapshot's records. It deletes their data outside of the
// snapshot's range, which belongs to no region of this store any more.
func (m *Machine) absorbByInstall(round *Effects, in *Installation, batch engine.Batch) {
	for _, id := range in.Absorbs {
		s := m.appliers[id]
		if s == nil {
			continue // another region's snapshot has already absorbed it
		}
		if !s.yielded {
			panic(errors.Errorf("region %d: its snapshot absorbs region %d, which has not yielded (%v)", in.Region.Id, id,
				s.describe()))
		}
		if p := m.parked[id]; p != nil {
			for i := range p.tasks {
				p.tasks[i].Abandon(func(r Reply) { round.Reply = append(round.Reply, r) }, region.ErrUndetermined)
			}
			delete(m.parked, id)
		}
		eraseOutside(batch, s.region, in.Region)
		m.absorb(round, s, &raft_serverpb.MergeState{
			Target: in.Region,
			Commit: rules.RecordOf(in.Records, id).GetSourceIndex(),
		},
			batch)
	}
}
