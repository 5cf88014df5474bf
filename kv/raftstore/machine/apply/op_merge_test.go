package apply

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

// S3: two regions with a source's records may send their snapshots at the same time. The first one absorbs
// the source, and the range is free for the other.
func TestSnapshotsOfTwoHeirs(t *testing.T) {
	b := newMergeBench(t)
	b.yield(1)
	install := func(id uint64, start, end string) {
		peers := []*metapb.Peer{{Id: id*10 + 1, StoreId: 1}}
		r := &metapb.Region{
			Id: id, StartKey: []byte(start), EndKey: []byte(end),
			RegionEpoch: &metapb.RegionEpoch{Version: 5, ConfVer: 1}, Peers: peers,
		}
		b.task(Work{RegionID: id, PeerID: id*10 + 1, Install: &Installation{
			Region: r, At: logstore.EntryID{Index: 20, Term: 6},
			Absorbs: []uint64{1},
		}})
	}
	install(7, "a", "b")
	_, absorbed := find[SourceMerged](b)
	require.True(t, absorbed)
	install(8, "b", "c")
	_, absorbed = find[SourceMerged](b)
	require.False(t, absorbed)
	require.NotNil(t, b.m.appliers[8])
}

// threeRegion is a region on stores 1 to 3, whose peers are 11 to 13.
func threeRegion() *metapb.Region {
	return &metapb.Region{
		Id: 1, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: 11, StoreId: 1}, {Id: 12, StoreId: 2}, {Id: 13, StoreId: 3}},
	}
}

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

func at(r *metapb.Region, version uint64) *metapb.Region {
	c := region.Clone(r)
	c.RegionEpoch.Version = version
	return c
}

// mergeBench is a machine with both regions, to which the test sends work directly.
type mergeBench struct {
	t      *testing.T
	m      *Machine
	index  map[uint64]uint64
	epochs map[uint64]entry.Epoch
	last   Effects
}

// applying returns the machine of store 1 with two regions.
func applying(regions ...*metapb.Region) *Machine {
	m := New(1, nil)
	for _, r := range regions {
		m.Restore(r, region.FindPeerOn(r, 1).Id, State(logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm},
			logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}), nil, nil)
	}
	return m
}

func newMergeBench(t *testing.T) *mergeBench {
	one := entry.Epoch{Version: 1, ConfVer: 1}
	return &mergeBench{
		t: t, m: applying(twoRegions()), index: map[uint64]uint64{1: logstore.InitIndex, 2: logstore.InitIndex},
		epochs: map[uint64]entry.Epoch{1: one, 2: one},
	}
}

// apply applies one part, and returns its answer, or nil if there is none yet.
func (b *mergeBench) apply(id uint64, kind entry.Kind, body []byte) (answer error) {
	b.index[id]++
	e := eraftpb.Entry{
		Index: b.index[id], Term: 6,
		Data: entry.Encode(entry.Part{Kind: kind, Epoch: b.epochs[id], Body: body}),
	}
	b.task(Work{
		RegionID: id, PeerID: id*10 + 1, Entries: []eraftpb.Entry{e},
		Waiting: []Waiting{{logstore.EntryID{Index: e.Index, Term: 6}, []func(error){func(err error) { answer = err }}}},
	})
	return answer
}

// task applies t and the parked work that it releases, and keeps all mail.
func (b *mergeBench) task(t Work) {
	b.last = Effects{}
	batch := memdb.New().NewBatch()
	for tasks := []Work{t}; len(tasks) > 0; batch.Reset() {
		var round Effects
		round, tasks = b.m.Handle(tasks, batch)
		for _, r := range round.Reply {
			r.Done(r.Err)
		}
		b.last.Mail = append(b.last.Mail, round.Mail...)
		b.last.Observed = append(b.last.Observed, round.Observed...)
		b.last.Sync, b.last.Hash = round.Sync, round.Hash
	}
}

func (b *mergeBench) prepare() {
	_, target := twoRegions()
	require.NoError(b.t, b.apply(1, entry.PrepareMerge, entry.EncodePrepareMerge(target)))
	require.True(b.t, b.last.Sync)
	b.epochs[1] = entry.Epoch{Version: 2, ConfVer: 2}
}

func (b *mergeBench) commit(declined bool) error {
	return b.apply(2, entry.CommitMerge, b.commitBody(declined))
}

func (b *mergeBench) commitBody(declined bool) []byte {
	source, _ := twoRegions()
	source.RegionEpoch = &metapb.RegionEpoch{Version: 2, ConfVer: 2}
	return entry.EncodeCommitMerge(entry.CommitMergeBody{
		Declined: declined, Index: logstore.InitIndex + 1,
		Source: source,
	})
}

func (b *mergeBench) yield(id uint64) {
	b.task(Work{RegionID: id, PeerID: id*10 + 1, Yield: true})
}

func write(key string) []byte {
	return entry.AppendOp(nil, entry.Put, engine.Default, []byte(key), []byte("v"))
}

// find returns the last mail of a kind.
func find[M Mail](b *mergeBench) (found M, ok bool) {
	for _, a := range b.last.Mail {
		if mail, is := a.Mail.(M); is {
			found, ok = mail, true
		}
	}
	return found, ok
}

// S16, S17: of the entries after a preparation only its own rollback takes effect.
func TestFrozenRegionAppliesOnlyItsRollback(t *testing.T) {
	b := newMergeBench(t)
	b.prepare()
	a := b.m.appliers[1]
	require.IsType(t, &region.MergingError{}, b.apply(1, entry.Write, write("a")))
	require.IsType(t, &region.MergingError{},
		b.apply(1, entry.CompactLog, entry.EncodeCompactLog(logstore.InitIndex+1, 6)),
		"who lags needs the log")
	require.Equal(t, logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}, a.truncated)
	_, target := twoRegions()
	require.IsType(t, &region.MergingError{}, b.apply(1, entry.PrepareMerge, entry.EncodePrepareMerge(target)))
	require.ErrorContains(t, b.apply(1, entry.RollbackMerge, entry.EncodeRollbackMerge(logstore.InitIndex+2)),
		"no merge is prepared")
	frozen := b.epochs[1]
	require.NoError(t, b.apply(1, entry.RollbackMerge, entry.EncodeRollbackMerge(logstore.InitIndex+1)))
	require.True(t, b.last.Sync)
	require.Nil(t, a.merge)
	require.Equal(t, uint64(3), a.region.RegionEpoch.Version)
	b.epochs[1] = frozen
	require.IsType(t, &region.EpochNotMatchError{},
		b.apply(1, entry.RollbackMerge, entry.EncodeRollbackMerge(logstore.InitIndex+1)), "once more, late")
	b.epochs[1] = entry.Epoch{Version: 3, ConfVer: 2}
	require.NoError(t, b.apply(1, entry.Write, write("a")))
}

// A target waits only for its source. Then one durable batch merges them.
func TestTargetWaitsForItsSource(t *testing.T) {
	b := newMergeBench(t)
	require.NoError(t, b.commit(false))
	catchUp, ok := find[CatchUp](b)
	require.True(t, ok && catchUp.Yield && catchUp.Index == logstore.InitIndex+1)
	var answered error
	b.index[2]++
	e := eraftpb.Entry{
		Index: b.index[2], Term: 6,
		Data: entry.Encode(entry.Part{
			Kind: entry.Write, Epoch: entry.Epoch{Version: 3, ConfVer: 1},
			Body: write("a"),
		}),
	}
	waits := []Waiting{{logstore.EntryID{Index: e.Index, Term: 6}, []func(error){func(err error) { answered = err }}}}
	answered = region.ErrUndetermined
	b.task(Work{RegionID: 2, PeerID: 21, Entries: []eraftpb.Entry{e}, Waiting: waits})
	require.Equal(t, uint64(logstore.InitIndex), b.m.appliers[2].applied.Index, "parked")
	b.prepare()
	require.Equal(t, uint64(logstore.InitIndex), b.m.appliers[2].applied.Index,
		"the source has not yielded: its view may be out")
	b.yield(1)
	require.NoError(t, answered, "a write of the source's range, behind the merge")
	require.Nil(t, b.m.appliers[1])
	absorbed, ok := find[SourceMerged](b)
	require.True(t, ok)
	require.Equal(t, uint64(11), absorbed.PeerID)
	inherits, ok := find[RegionMerged](b)
	require.True(t, ok)
	require.Empty(t, inherits.Region.StartKey)
}

// A snapshot that cannot be installed does not undo the mail of earlier rounds. Otherwise a source would not
// learn that it must catch up, and would block its target forever.
func TestAFailedInstallTakesNothingAlong(t *testing.T) {
	b := newMergeBench(t)
	e := eraftpb.Entry{
		Index: logstore.InitIndex + 1, Term: 6,
		Data: entry.Encode(entry.Part{Kind: entry.CommitMerge, Epoch: b.epochs[2], Body: b.commitBody(false)}),
	}
	third := &metapb.Region{
		Id: 3, StartKey: []byte("x"), RegionEpoch: &metapb.RegionEpoch{Version: 5, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: 31, StoreId: 1}},
	}
	tasks := []Work{
		{RegionID: 2, PeerID: 21, Entries: []eraftpb.Entry{e}},
		{RegionID: 3, PeerID: 31, Install: &Installation{Region: third, At: logstore.EntryID{Index: 9, Term: 6}}},
	}
	batch := memdb.New().NewBatch()
	round, rest := b.m.Handle(tasks, batch)
	require.Nil(t, round.Install)
	require.Len(t, rest, 1)
	require.Len(t, round.Mail, 1)
	require.IsType(t, CatchUp{}, round.Mail[0].Mail)
	batch.Reset()
	round, rest = b.m.Handle(rest, batch)
	require.NotNil(t, round.Install)
	require.Empty(t, rest)
	failed := b.m.InstallFailed(round.Install)
	require.Equal(t, []Addressed{{RegionID: 3, Mail: InstallFailed{RegionID: 3, PeerID: 31}}}, failed.Mail)
	require.Nil(t, b.m.appliers[3])
}

// If a target is removed while it waits for its source, the source is destroyed too, because the merge is
// already decided.
func TestARemovedTargetTakesItsSourceAlong(t *testing.T) {
	b := newMergeBench(t)
	b.prepare()
	require.NoError(t, b.commit(false))
	target := b.m.appliers[2].region
	b.task(Work{RegionID: 2, PeerID: 21, Destroy: target})
	discard, ok := find[DropSource](b)
	require.True(t, ok)
	require.Equal(t, DropSource{
		RegionID: 1, PeerID: 11,
		Into: &raft_serverpb.MergeState{Target: target, Commit: logstore.InitIndex + 1},
	}, discard)
	require.Empty(t, b.m.parked)
}

// S17: the target's epoch decides, once.
func TestOneEntryDecides(t *testing.T) {
	b := newMergeBench(t)
	b.prepare()
	b.yield(1)
	require.NoError(t, b.commit(true), "declined")
	require.NotNil(t, b.m.appliers[1])
	require.Equal(t, uint64(2), b.m.appliers[2].region.RegionEpoch.Version)
	require.IsType(t, &region.EpochNotMatchError{}, b.commit(false), "too late")
	require.NotNil(t, b.m.appliers[1])
	require.Equal(t, "m", string(b.m.appliers[2].region.StartKey))
}

// The source's leader rolls back only if the target no longer has the expected epoch, and still has the
// records of all regions that it has absorbed.
func TestTestimony(t *testing.T) {
	source, target := twoRegions()
	for name, c := range map[string]struct {
		change func(m *Machine)
		want   MergeAnswer
		calls  bool
	}{
		"as expected": {func(*Machine) {}, MergeAnswer{}, true},
		"behind": {
			func(m *Machine) { m.appliers[2].region = at(target, 0) },
			MergeAnswer{Unknown: true},
			false,
		},
		"gone": {func(m *Machine) { delete(m.appliers, 2) }, MergeAnswer{Unknown: true}, false},
		"moved on": {
			func(m *Machine) { m.appliers[2].region = at(target, 2) },
			MergeAnswer{Refused: true},
			false,
		},
		"moved on, forgetful": {func(m *Machine) {
			m.appliers[2].region = at(target,
				9)
			m.appliers[2].records = forgets(8)
		}, MergeAnswer{Unknown: true}, false},
		"forgot what was older": {func(m *Machine) {
			m.appliers[2].region = at(target,
				9)
			m.appliers[2].records = forgets(1)
		}, MergeAnswer{Refused: true}, false},
		"taken in itself": {func(m *Machine) {
			delete(m.appliers, 2)
			m.appliers[3] = &applier{region: at(target, 9), records: []*raft_serverpb.MergedRecord{{SourceRegionId: 2}}}
		}, MergeAnswer{Refused: true}, false},
		"left after it moved on": {
			func(m *Machine) { leave(m, target, confVer(target, 9)) },
			MergeAnswer{Refused: true},
			false,
		},
		"left at the epoch that it had": {
			func(m *Machine) { leave(m, target, target) },
			MergeAnswer{Unknown: true},
			false,
		},
		"left, is told of later versions": {
			func(m *Machine) { leave(m, target, at(confVer(target, 9), 2)) },
			MergeAnswer{Unknown: true},
			false,
		},
		"left after it took the source in": {func(m *Machine) {
			m.appliers[2].records = []*raft_serverpb.MergedRecord{{SourceRegionId: 1}}
			leave(m, target, confVer(target, 9))
		}, MergeAnswer{Unknown: true}, false},
		"the source has yielded": {func(m *Machine) {
			m.appliers[1].yielded = true
			m.appliers[2].region = at(target,
				2)
		}, MergeAnswer{}, false},
	} {
		t.Run(name, func(t *testing.T) {
			b := newMergeBench(t)
			b.prepare()
			c.change(b.m)
			b.task(Work{RegionID: 1, PeerID: 11, Merge: &MergeAsk{
				Target: target, Source: source, Index: logstore.InitIndex + 1,
				Ready: true,
			}})
			got, _ := find[MergeAnswer](b)
			require.Equal(t, c.want.Refused, got.Refused)
			require.Equal(t, c.want.Unknown, got.Unknown)
			_, calls := find[MergeCall](b)
			require.Equal(t, c.calls, calls)
		})
	}
}

func confVer(r *metapb.Region, confVer uint64) *metapb.Region {
	c := region.Clone(r)
	c.RegionEpoch.ConfVer = confVer
	return c
}

// leave destroys a region's peer, which has learned of members without itself.
func leave(m *Machine, r, told *metapb.Region) {
	var round Effects
	m.destroy(&round, &Work{RegionID: r.Id, PeerID: m.appliers[r.Id].peerID, Destroy: rules.LastKnown(r, told)},
		memdb.New().NewBatch())
}

func forgets(version uint64) []*raft_serverpb.MergedRecord {
	return []*raft_serverpb.MergedRecord{{TargetEpoch: &metapb.RegionEpoch{Version: version}}}
}
