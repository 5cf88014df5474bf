package sim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/sim/check"
	"github.com/shoal-kv/shoal/sim/disk"
	"github.com/shoal-kv/shoal/sim/world"
)

// watchRound passes a machine's decisions to the trace and the checker before they are performed.
func (s *store) watchRound(r *machine.Effects) {
	if s.replaced() {
		return
	}
	s.c.checker.Decided(s.id, r)
	s.watchComparisons(r)
	for i := range r.Write {
		for _, e := range r.Write[i].Entries {
			if e.EntryType != eraftpb.EntryType_EntryNormal {
				s.changed[r.Write[i].RegionID] = e.Index
			}
		}
	}
	for _, job := range r.Jobs {
		if report, ok := job.(machine.ReportHealing); ok {
			s.watchHealing(&report)
		}
	}
	for _, v := range r.Views {
		b, err := v.Region.Marshal()
		s.c.must(err)
		b = binary.AppendUvarint(b, v.PeerID)
		b = binary.AppendUvarint(b, v.Leader.GetId())
		b = binary.AppendUvarint(b, v.Term)
		b = binary.AppendVarint(b, int64(v.LeaseEnd))
		for _, n := range []uint64{v.Log.Truncated, v.Log.Applied, v.Log.Committed, v.Log.Stabled, v.Log.Last} {
			b = binary.AppendUvarint(b, n)
		}
		b = append(b, bits(v.IsLeader, v.Ready, v.Initialized, v.Gone))
		s.c.w.Trace.Add(world.View, s.p, b)
		if s.c.w.Trace.Telling() {
			s.checkView(v)
		}
	}
}

// watchApply passes the content of an engine batch to the trace and the checker.
func (s *store) watchApply(tasks []apply.Work, round *apply.Effects) {
	if s.replaced() {
		return
	}
	s.c.w.Trace.Add(world.Apply, s.p, binary.AppendUvarint(nil, uint64(len(tasks))))
	s.c.checker.Applied(s.id, round, s.sumOf)
	if s.disk.Reshaped && !s.disk.State.Failed() {
		s.disk.Reshaped = false
		s.reshaped()
	}
}

// reshaped checks all regions in the data engine after a batch that has changed or created some.
func (s *store) reshaped() {
	regions := s.regionsOnDisk()
	s.c.checker.Holds(s.id, regions)
	for _, r := range regions {
		if sum, ok := s.sum(r); ok {
			s.c.checker.State(s.id, r.Id, s.appliedIndex(r.Id), sum)
		}
	}
}

// sumOf returns the fingerprint of the store's data of a region. It returns false if the engine has failed or
// the store no longer has the region.
func (s *store) sumOf(regionID uint64) (uint64, bool) { return s.sum(s.regionOnDisk(regionID)) }

func (s *store) sum(r *metapb.Region) (uint64, bool) {
	if r == nil || s.disk.State.Failed() || s.disk.IsTorn(r.StartKey, r.EndKey) {
		return 0, false
	}
	return s.disk.Ledger.Sum(r.StartKey, r.EndKey), true
}

// regionOnDisk returns the region from the data engine. It returns nil if there is none, or if this store's
// peer was removed.
func (s *store) regionOnDisk(id uint64) *metapb.Region {
	return s.decode(id, s.read(s.disk.State, keys.RegionState(id)))
}

func (s *store) decode(id uint64, b []byte) *metapb.Region {
	if last := s.decoded[id]; bytes.Equal(last.raw, b) {
		return last.region
	}
	state := new(raft_serverpb.RegionLocalState)
	if b == nil || state.Unmarshal(b) != nil || state.State == raft_serverpb.PeerState_Tombstone {
		state.Region = nil
	}
	s.decoded[id] = decodedState{bytes.Clone(b), state.Region}
	return state.Region
}

func (s *store) read(e engine.Engine, key []byte) []byte {
	snap := e.NewSnapshot()
	defer func() { _ = snap.Close() }()
	b, err := snap.Get(engine.Local, key)
	s.c.must(err)
	return b
}

// watchStart passes the store's initial state to the checker.
func (s *store) watchStart() {
	var found []check.Found
	s.eachStateOnDisk(func(id uint64, b []byte) {
		state := new(raft_serverpb.RegionLocalState)
		s.c.must(state.Unmarshal(b))
		switch {
		case state.State != raft_serverpb.PeerState_Tombstone:
			found = append(found, s.foundOf(state.Region, region.FindPeerOn(state.Region, s.id)))
		case s.read(s.disk.State, keys.ApplyState(id)) != nil: // removed, but not destroyed yet
			found = append(found, s.foundOf(state.Region, state.RemovedRecords[0]))
		}
	})
	s.c.checker.Started(s.id, durableLog{s.disk}, func() machine.Instant { return machine.Instant(s.p.Monotonic()) },
		found)
	s.reshaped()
}

// regionsOnDisk returns the regions in the data engine, ordered by id.
func (s *store) regionsOnDisk() (regions []*metapb.Region) {
	s.eachStateOnDisk(func(id uint64, state []byte) {
		if r := s.decode(id, state); r != nil {
			regions = append(regions, r)
		}
	})
	return regions
}

// eachStateOnDisk calls visit for each region of which the data engine has any state. The state is valid
// until visit returns.
func (s *store) eachStateOnDisk(visit func(id uint64, state []byte)) {
	lower, upper := keys.AllRegionMetaRange()
	snap := s.disk.State.NewSnapshot()
	defer func() { _ = snap.Close() }()
	it, err := snap.NewIterator(engine.Local, engine.IterOptions{Lower: lower, Upper: upper})
	s.c.must(err)
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		id, kind, err := keys.DecodeRegionMeta(it.Key())
		s.c.must(err)
		if kind == keys.MetaRegionState {
			visit(id, it.Value())
		}
	}
	s.c.must(it.Close())
}

// foundOf reads one region's state.
func (s *store) foundOf(r *metapb.Region, self *metapb.Peer) check.Found {
	f := check.Found{Region: r, PeerID: self.GetId()}
	apply := new(raft_serverpb.RaftApplyState)
	s.c.must(apply.Unmarshal(s.read(s.disk.State, keys.ApplyState(r.Id))))
	f.Applied = logstore.EntryID{Index: apply.AppliedIndex, Term: apply.CommitTerm}
	f.Truncated = logstore.EntryID{Index: apply.TruncatedState.GetIndex(), Term: apply.TruncatedState.GetTerm()}
	var err error
	f.State, err = s.opened.RaftLog.State(r.Id)
	s.c.must(err)
	if f.State.GetLastIndex() > f.Truncated.Index {
		f.Entries, err = s.opened.RaftLog.Entries(r.Id, f.Truncated.Index+1, f.State.LastIndex+1, 0)
		s.c.must(err)
	}
	return f
}

// durableLog gives the checker access to the durable log of a disk.
type durableLog struct{ of *disk.Disk }

// Term implements check.Disk.
func (d durableLog) Term(regionID, index uint64) uint64 {
	return d.entry(regionID, index).GetTerm()
}

// entry returns a durable entry of a region's log, or nil if there is none.
func (d durableLog) entry(regionID, index uint64) *eraftpb.Entry {
	b := d.of.Log.Durable(engine.Local, keys.RaftLog(regionID, index))
	e := new(eraftpb.Entry)
	if b == nil || e.Unmarshal(b) != nil {
		return nil
	}
	return e
}

// State implements check.Disk.
func (d durableLog) State(regionID uint64) *raft_serverpb.RaftLocalState {
	b := d.of.Log.Durable(engine.Local, keys.RaftState(regionID))
	state := new(raft_serverpb.RaftLocalState)
	if b == nil || state.Unmarshal(b) != nil {
		return nil
	}
	return state
}

func (s *store) checkView(v *machine.RegionView) {
	role := "follower"
	if v.IsLeader {
		role = "leader"
	}
	if v.Gone {
		role = "gone"
	}
	s.c.w.Trace.TellMore(world.View, s.p, nil, world.Entry{
		Region: v.Region.Id, Term: v.Term, Role: role,
		Text: fmt.Sprintf("region %d peer %d %s term %d applied %d committed %d last %d epoch %d.%d on%s",
			v.Region.Id, v.PeerID, role, v.Term, v.Log.Applied, v.Log.Committed, v.Log.Last, v.Region.RegionEpoch.GetVersion(),
			v.Region.RegionEpoch.GetConfVer(), members(v.Region)),
	})
}

// members lists the stores of a region's peers. A learner is marked with l. In a joint change, + marks an
// added voter and - a removed one.
func members(r *metapb.Region) string {
	var b strings.Builder
	for _, p := range r.Peers {
		fmt.Fprintf(&b, " %d", p.StoreId)
		switch p.Role {
		case metapb.PeerRole_Learner:
			b.WriteByte('l')
		case metapb.PeerRole_IncomingVoter:
			b.WriteByte('+')
		case metapb.PeerRole_DemotingVoter:
			b.WriteByte('-')
		}
	}
	return b.String()
}

func bits(flags ...bool) (b byte) {
	for i, f := range flags {
		if f {
			b |= 1 << i
		}
	}
	return b
}

// decodedState is a stored region state and its region, which is nil for a tombstone.
type decodedState struct {
	raw    []byte
	region *metapb.Region
}
