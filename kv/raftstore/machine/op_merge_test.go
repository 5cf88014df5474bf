package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/region"
)

// twoRegions returns two adjacent regions: region 1 has the keys before m, region 2 those from m on. Their
// peers on store s are 10+s and 20+s.
func twoRegions() (source, target *metapb.Region) {
	source, target = threeRegion(), threeRegion()
	source.EndKey = []byte("m")
	target.Id, target.StartKey = 2, []byte("m")
	for _, p := range target.Peers {
		p.Id += 10
	}
	return source, target
}

func twoFound() StoreState {
	source, target := twoRegions()
	at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	found := StoreState{Tombstones: map[uint64]rules.Tombstone{}}
	for _, r := range []*metapb.Region{source, target} {
		found.Regions = append(found.Regions, Restored{
			Region: r, PeerID: region.FindPeerOn(r, 1).Id,
			Apply: apply.State(at, at), Raft: InitialState(nil),
		})
	}
	return found
}

// newMergeRig returns store 1 with both regions, both led there.
func newMergeRig(t *testing.T) *rig {
	g := newRig(t, threeRegion())
	found := twoFound()
	var err error
	g.raft, err = NewRaftMachine(testConfig(1), found.Regions)
	require.NoError(t, err)
	g.store, err = NewStoreMachine(1, found)
	require.NoError(t, err)
	g.apply = NewApplyMachine(1, found)
	for range 200 {
		if a, b := g.views[1], g.views[2]; a != nil && b != nil && a.Ready && b.Ready {
			return g
		}
		g.tick()
	}
	t.Fatal("nobody leads")
	return g
}

func (g *rig) merge(done func(error)) Mail {
	return Admin{&AdminRequest{RegionID: 1, Op: Merge{Target: &metapb.Region{Id: 2}}, Done: done}}
}

func (g *rig) state(id uint64) *raft_serverpb.RegionLocalState {
	snap := g.db.NewSnapshot()
	defer func() { _ = snap.Close() }()
	b, err := snap.Get(engine.Local, keys.RegionState(id))
	require.NoError(g.t, err)
	s := new(raft_serverpb.RegionLocalState)
	require.NoError(g.t, s.Unmarshal(b))
	return s
}

// A complete merge, from the request until the source is removed.
func TestMerge(t *testing.T) {
	g := newMergeRig(t)
	var begun error
	g.run(g.put("a", 1, func(err error) { require.NoError(t, err) }))
	g.agree()
	g.run(g.merge(func(err error) { begun = err }))
	g.agree()
	require.NoError(t, begun)
	for range 20 {
		g.tick()
	}
	require.True(t, g.views[1].Gone)
	require.Equal(t, uint64(3), g.views[2].Region.RegionEpoch.Version, "above both")
	require.Empty(t, g.views[2].Region.StartKey)
	require.Empty(t, g.views[2].Region.EndKey)
	require.True(t, g.has("a"))
	require.Nil(t, g.store.index.Get(1))
	require.Equal(t, raft_serverpb.PeerState_Tombstone, g.state(1).State)
	require.Equal(t, uint64(1), g.state(2).MergedRecords[0].SourceRegionId)
	require.Equal(t, g.state(2).MergedRecords[0].SourceIndex, g.store.tombstones[1].Read().MergeState.Commit)
	require.Zero(t, g.logs[1].GetLastIndex(), "the log is gone")
	var refused error
	g.run(g.put("a", 1, func(err error) { refused = err }))
	require.IsType(t, &region.NotFoundError{}, refused)
}

// S14: after the commit of the preparation there is no lease, no read of any kind, and no write.
func TestFrozenRegionServesNobody(t *testing.T) {
	g := newMergeRig(t)
	require.True(t, g.views[1].HasLease(g.now))
	g.slow = true
	answers := map[string]error{}
	note := func(what string) func(error) {
		return func(err error) {
			require.NotContains(t, answers, what)
			answers[what] = err
		}
	}
	g.run(g.merge(note("merge")))
	g.applyAll() // the request to the target
	g.agree()    // the preparation is committed and not applied
	require.False(t, g.views[1].HasLease(g.now), "nobody may read what a quorum knows to be frozen")
	read := func(what string, version uint64) Mail {
		return Read{&ReadRequest{RegionID: 1, Version: version, Grant: func(_ ReadGrant, err error) { note(what)(err) }}}
	}
	g.run(g.put("a", 1, note("write behind it")), read("read under way", 1))
	g.agree()
	g.slow = false
	g.run(Unreachable{StoreID: 9})
	require.NoError(t, answers["merge"])
	require.IsType(t, &region.EpochNotMatchError{}, answers["write behind it"])
	require.IsType(t, &region.MergingError{}, answers["read under way"])
	g.run(g.put("a", 2, note("put")), read("get", 2), g.merge(note("again")), splitAt("c", note("split")))
	for _, what := range []string{"put", "get", "again", "split"} {
		require.IsType(t, &region.MergingError{}, answers[what], what)
	}
	require.False(t, g.has("a"))
	var into uint64
	g.run(Inspect{RegionID: 1, Tell: func(r *PeerReport) { into = r.MergeInto }})
	require.Equal(t, uint64(2), into, "who looks at it is told")
}

// applyAll applies all waiting work once.
func (g *rig) applyAll() {
	g.slow = false
	g.run(Unreachable{StoreID: 9})
	g.slow = true
}

// A source whose target is destroyed on this store is destroyed too, whether it has yielded or not.
func TestASourceWithoutItsTargetEnds(t *testing.T) {
	_, target := twoRegions()
	drop := apply.DropSource{
		RegionID: 1, PeerID: 11,
		Into: &raft_serverpb.MergeState{Target: target, Commit: logstore.InitIndex + 1},
	}
	for _, yielded := range []bool{false, true} {
		m, err := NewRaftMachine(testConfig(1), twoFound().Regions)
		require.NoError(t, err)
		if yielded {
			m.Handle([]Mail{prepareAbsorb{1}}, 1)
		}
		round := m.Handle([]Mail{drop}, 2)
		require.Len(t, round.Apply, 1)
		require.NotNil(t, round.Apply[0].Destroy)
		require.Equal(t, drop.Into, round.Apply[0].Into)
	}
}

// A reloaded peer still yields if it was asked to before, because its target does not ask twice.
func TestAReloadedSourceStillYields(t *testing.T) {
	for _, done := range []bool{false, true} {
		found := twoFound().Regions
		m, err := NewRaftMachine(testConfig(1), found)
		require.NoError(t, err)
		old := m.peers.find(1)
		old.snap.installing, old.snap.failed = true, true
		old.merge.catchUp, old.merge.yields, old.merge.yielded = logstore.InitIndex, !done, done
		round := m.Handle([]Mail{Reloaded{RegionID: 1, PeerID: 11, Restored: found[0], State: found[0].Raft}}, 1)
		require.NotSame(t, old, m.peers.find(1))
		require.True(t, m.peers.find(1).merge.yielded)
		require.Len(t, round.Apply, map[bool]int{false: 1, true: 0}[done])
		for _, v := range round.Views {
			require.True(t, v.Gone)
		}
	}
}

func at(r *metapb.Region, version uint64) *metapb.Region {
	c := region.Clone(r)
	c.RegionEpoch.Version = version
	return c
}

// S3: a snapshot of the target also covers the source's range, once the source has yielded. There is one
// exception: a target on this store may still need the source for its log.
func TestSnapshotAbsorbsWhatItsRegionTookIn(t *testing.T) {
	source, target := twoRegions()
	record := &raft_serverpb.MergedRecord{
		SourceRegionId: 1, SourceIndex: 9, TargetRegionId: 2,
		TargetEpoch: &metapb.RegionEpoch{Version: 3}, TargetPeers: target.Peers,
	}
	claim := func(id uint64, start, end string) Mail {
		r := &metapb.Region{
			Id: id, StartKey: []byte(start), EndKey: []byte(end),
			RegionEpoch: &metapb.RegionEpoch{Version: 5},
		}
		return reserveRange{Region: r, Records: []*raft_serverpb.MergedRecord{record}}
	}
	fresh := func(regions ...*metapb.Region) *StoreMachine {
		var found StoreState
		for _, r := range regions {
			found.Regions = append(found.Regions, Restored{Region: r, PeerID: region.FindPeerOn(r, 1).Id})
		}
		m, err := NewStoreMachine(1, found)
		require.NoError(t, err)
		return m
	}
	granted := func(mail []Addressed) (bool, []uint64) {
		for _, a := range mail {
			if g, ok := a.Mail.(rangeReserved); ok {
				return g.Granted, g.Absorbs
			}
		}
		return false, nil
	}

	m := fresh(source, target)
	mail := m.Handle([]Mail{claim(2, "", "")}, 0).Mail
	require.Equal(t, []Addressed{{RegionID: 1, Mail: prepareAbsorb{1}}}, mail, "first the source falls silent")
	mail = m.Handle([]Mail{absorbPrepared{1}}, 0).Mail
	ok, absorbs := granted(mail)
	require.True(t, ok)
	require.Equal(t, []uint64{1}, absorbs)
	m.Handle([]Mail{apply.RegionMerged{Region: at(target, 5), From: 1}}, 0)
	require.Nil(t, m.index.Get(1))

	m = fresh(source, target)
	mail = m.Handle([]Mail{claim(7, "a", "c")}, 0).Mail // a region split off from the merged one
	ok, _ = granted(mail)
	require.False(t, ok, "the target is behind, and needs the source when its log comes to the merge")
	m = fresh(source)
	ok, _ = granted(m.Handle([]Mail{claim(7, "a", "c")}, 0).Mail)
	require.False(t, ok, "the target is still to come, by a split")
	m = fresh(source)
	m.tombstones[2] = rules.Tombstone{PeerID: 21}
	require.Equal(t, []Addressed{{RegionID: 1, Mail: prepareAbsorb{1}}}, m.Handle([]Mail{claim(7, "a", "c")}, 0).Mail,
		"it is dead")
}

// S17: the leaders of source and target are on different stores, and the balancers keep them there. The call
// still reaches the target's leader. A late call, for an earlier epoch of the target, has no effect.
func TestTheCallForAMergeIsPassedOn(t *testing.T) {
	source, target := twoRegions()
	call := apply.MergeCall{RegionID: 2, Expected: target, Source: source, Index: logstore.InitIndex + 1}
	for _, decline := range []bool{false, true} {
		call.Decline = decline
		from, err := NewRaftMachine(testConfig(1), twoFound().Regions)
		require.NoError(t, err)
		require.Empty(t, from.Handle([]Mail{call}, 1).Send, "nobody leads the target: the source calls again")
		from.Handle([]Mail{Step{message(2, 22, 21, eraftpb.MessageType_MsgHeartbeat, 1)}}, 2)
		round := from.Handle([]Mail{call}, 3)
		require.Len(t, round.Send, 1)
		require.Equal(t, storemsg.TypeCommitMerge, round.Send[0].ExtraMsg.Type)
		require.Equal(t, uint64(22), round.Send[0].ToPeer.Id)

		g := newMergeRig(t)
		passed := func(version uint64) (proposed []entry.CommitMergeBody) {
			msg := *round.Send[0]
			msg.FromPeer, msg.ToPeer = msg.ToPeer, msg.FromPeer
			msg.RegionEpoch = &metapb.RegionEpoch{Version: version, ConfVer: 1}
			got := g.raft.Handle([]Mail{Step{&msg}}, g.now)
			for _, w := range got.Write {
				for _, e := range w.Entries {
					require.NoError(t, entry.Decode(e.Data, func(c entry.Part) error {
						body, err := entry.DecodeCommitMerge(c.Body)
						proposed = append(proposed, body)
						return err
					}))
				}
			}
			return proposed
		}
		require.Empty(t, passed(2), "the target is not what the source was prepared for")
		require.Equal(t, []entry.CommitMergeBody{{Declined: decline, Index: logstore.InitIndex + 1, Source: source}},
			passed(1))
		require.Empty(t, passed(1), "once")
	}
}
