package raftstore_test

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/region"
)

func firstRegion() *metapb.Region {
	return &metapb.Region{
		Id: 1, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: 2, StoreId: 1}},
	}
}

func put(index uint64, key string) eraftpb.Entry {
	body := entry.AppendOp(nil, entry.Put, engine.Default, []byte(key), []byte("v"))
	return eraftpb.Entry{
		Index: index, Term: 6,
		Data: entry.Encode(entry.Part{Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1}, Body: body}),
	}
}

// applyAll applies all work, one engine batch after the other.
func applyAll(t *testing.T, d *raftstore.Disk, m *apply.Machine,
	tasks ...apply.Work,
) []apply.Effects {
	var rounds []apply.Effects
	batch := d.Data.NewBatch()
	for len(tasks) > 0 {
		round, rest, err := d.Apply(m, tasks, batch)
		require.NoError(t, err)
		rounds, tasks = append(rounds, round), rest
	}
	return rounds
}

// S1: whatever a crash leaves of the data engine, its applied index matches its data, and applying the
// remaining log again restores the former state.
func TestAppliedIndexTravelsWithData(t *testing.T) {
	const entries = 8
	for keep := range entries + 1 {
		d := newDisk()
		open := d.open(t)
		require.NoError(t, raftstore.WriteFirstRegion(open, firstRegion(), false))
		var log []eraftpb.Entry
		for i := range uint64(entries) {
			log = append(log, put(logstore.InitIndex+1+i, fmt.Sprintf("k%d", i)))
		}
		hs := &eraftpb.HardState{Term: 6, Commit: logstore.InitIndex + entries}
		require.NoError(t, open.RaftLog.Write([]logstore.Update{{
			RegionID: 1, Entries: log, Sync: true, State: &raft_serverpb.RaftLocalState{
				HardState: hs,
				LastIndex: logstore.InitIndex + entries,
			},
		}}))
		found, err := open.Load(1)
		require.NoError(t, err)
		m := machine.NewApplyMachine(1, found)
		for i := range log {
			applyAll(t, open, m, apply.Work{RegionID: 1, PeerID: 2, Entries: log[i : i+1]})
		}

		d.crash(func(n int) int { return min(n, keep) })
		open = d.open(t)
		found, err = open.Load(1)
		require.NoError(t, err)
		applied := found.Regions[0].Apply.AppliedIndex
		require.Equal(t, uint64(logstore.InitIndex+keep), applied)
		snap := d.state.NewSnapshot()
		for i := range entries {
			v, err := snap.Get(engine.Default, fmt.Appendf(nil, "k%d", i))
			require.NoError(t, err)
			require.Equal(t, i < keep, v != nil, "entry %d with %d applied", i, keep)
		}
		require.Len(t, found.Regions[0].Tail, max(1, entries-keep), "the log gives back what the crash took")
	}
}

// S1: a crash keeps the records of some entries, and the locks of fewer. The start applies the difference.
func TestAStartRepeatsTheWritesWhoseLocksAreLost(t *testing.T) {
	const entries = 4
	// Entry n locks the key n, and commits the one before.
	key := func(n int) []byte { return fmt.Appendf(nil, "k%d", n) }
	var log []eraftpb.Entry
	for n := 1; n <= entries; n++ {
		body := entry.AppendOp(nil, entry.Put, engine.Lock, key(n), []byte("lock"))
		body = entry.AppendOp(body, entry.Delete, engine.Lock, key(n-1), nil)
		body = entry.AppendOp(body, entry.Put, engine.Write, key(n-1), []byte("record"))
		e := put(logstore.InitIndex+uint64(n), "")
		e.Data = entry.Encode(entry.Part{Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1}, Body: body})
		log = append(log, e)
	}
	crashed := func(logged []eraftpb.Entry, records, locks int) *raftstore.Disk {
		d := newDisk()
		d.state.Defers = true
		open := d.open(t)
		require.NoError(t, raftstore.WriteFirstRegion(open, firstRegion(), false))
		require.NoError(t, open.RaftLog.Write([]logstore.Update{{
			RegionID: 1, Entries: logged, Sync: true, State: &raft_serverpb.RaftLocalState{
				HardState: &eraftpb.HardState{Term: 6, Commit: logstore.InitIndex}, LastIndex: logged[len(logged)-1].Index,
			},
		}}))
		found, err := open.Load(1)
		require.NoError(t, err)
		_, err = open.RunJob(machine.RaiseDataLevel{Level: feature.DeferredLocks.Level}, nil)
		require.NoError(t, errors.Join(err, d.state.Sync()))
		m := machine.NewApplyMachine(1, found)
		for i := range log {
			applyAll(t, open, m, apply.Work{RegionID: 1, PeerID: 2, Entries: log[i : i+1]})
		}
		kept := []int{records, locks}
		d.state = d.state.Crash(func(int) (n int) { n, kept = kept[0], kept[1:]; return n })
		require.Empty(t, kept, "the commits were repeatable")
		return d.open(t)
	}
	for records := 1; records <= entries; records++ {
		for locks := range records + 1 {
			open := crashed(log, records, locks)
			found, err := open.Load(1)
			require.NoError(t, err)
			require.EqualValues(t, logstore.InitIndex+records, found.Regions[0].Apply.AppliedIndex)
			snap := open.Data.NewSnapshot()
			for n := range entries + 1 {
				lock, err := snap.Get(engine.Lock, key(n))
				require.NoError(t, err)
				require.Equal(t, n == records, lock != nil, "key %d of %d, after %d locks", n, records, locks)
			}
		}
	}
	ofEarlierTerm := slices.Clone(log)
	for i := range ofEarlierTerm {
		ofEarlierTerm[i].Term--
	}
	for _, older := range [][]eraftpb.Entry{log[:2], ofEarlierTerm} {
		open := crashed(older, entries, 0)
		_, err := open.Load(1)
		require.ErrorAs(t, err, new(*machine.OlderCopyError))
		lock, err := open.Data.NewSnapshot().Get(engine.Lock, key(len(older)))
		require.NoError(t, err)
		require.Nil(t, lock, "an entry of the older log was applied")
	}
}

// S1: a restart refuses engines that contradict each other, and does not serve from them.
func TestRestoreRefusesTornState(t *testing.T) {
	raftState := func(term, commit, last uint64) *raft_serverpb.RaftLocalState {
		return &raft_serverpb.RaftLocalState{HardState: &eraftpb.HardState{Term: term, Commit: commit}, LastIndex: last}
	}
	at := func(i uint64) logstore.EntryID { return logstore.EntryID{Index: i, Term: 6} }
	for _, c := range []struct {
		want string
		r    machine.Restored
	}{
		{
			"ends at entry 15, but store 1 has acknowledged entry 20: its data directory, or a part of it, is an older copy",
			machine.Restored{
				Apply: apply.State(at(20), at(10)), Raft: raftState(6, 15, 15),
				Tail: []eraftpb.Entry{put(15, "k")},
			},
		},
		{"only 9 is applied", machine.Restored{
			Apply: apply.State(at(9), at(10)), Raft: raftState(6, 12, 12),
			Tail: []eraftpb.Entry{put(12, "k")},
		}},
		{"has no entries", machine.Restored{Apply: apply.State(at(10), at(10)), Raft: raftState(6, 12, 12)}},
		{"ends at 11", machine.Restored{
			Apply: apply.State(at(10), at(10)), Raft: raftState(6, 12, 12),
			Tail: []eraftpb.Entry{put(11, "k")},
		}},
		{"below the log's last term", machine.Restored{
			Apply: apply.State(at(10), at(10)), Raft: raftState(5, 11, 11),
			Tail: []eraftpb.Entry{put(11, "k")},
		}},
	} {
		c.r.Region, c.r.PeerID = firstRegion(), 2
		_, err := machine.NewRaftMachine(machine.Config{StoreID: 1, ElectionTicks: 10, HeartbeatTicks: 2},
			[]machine.Restored{c.r})
		require.ErrorContains(t, err, c.want)
	}
}

// S2: a crash comes when a snapshot is in the data engine, but the log is still the old one. The next start
// finishes the installation: it resets the log to the snapshot's end, and keeps term and vote. A second start
// finds nothing left to do.
func TestInstallIsFinishedAfterCrash(t *testing.T) {
	source := newDisk()
	from := source.open(t)
	require.NoError(t, raftstore.WriteFirstRegion(from, firstRegion(), false))
	found, err := from.Load(1)
	require.NoError(t, err)
	m := machine.NewApplyMachine(1, found)
	for i := range uint64(20) {
		applyAll(t, from, m, apply.Work{
			RegionID: 1, PeerID: 2,
			Entries: []eraftpb.Entry{put(logstore.InitIndex+1+i, fmt.Sprintf("new%d", i))},
		})
	}

	d := newDisk()
	to := d.open(t)
	to.Snapshots = from.Snapshots
	require.NoError(t, raftstore.WriteFirstRegion(to, firstRegion(), false))
	stale := to.Data.NewBatch()
	stale.Put(engine.Default, []byte("stale"), []byte("v"))
	require.NoError(t, stale.Commit(true))
	vote := &raft_serverpb.RaftLocalState{
		HardState: &eraftpb.HardState{Term: 9, Vote: 4, Commit: logstore.InitIndex},
		LastIndex: logstore.InitIndex + 1,
	}
	require.NoError(t, to.RaftLog.Write([]logstore.Update{{
		RegionID: 1, Sync: true, State: vote,
		Entries: []eraftpb.Entry{put(logstore.InitIndex+1, "old")},
	}}))

	snap, err := from.BuildSnapshot(1, unpaced)
	require.NoError(t, err)
	copyReceived(t, from, 1, snap)
	install := apply.Work{RegionID: 1, PeerID: 2, Install: &apply.Installation{
		Region: firstRegion(),
		At:     logstore.EntryID{Index: snap.Metadata.Index, Term: snap.Metadata.Term},
	}}
	applyAll(t, to, machine.NewApplyMachine(1, machine.StoreState{}), install)

	d.crash(func(int) int { return 0 }) // the install was durable, the log's reset was not done
	for range 2 {
		to = d.open(t)
		found, err = to.Load(1)
		require.NoError(t, err)
		r := found.Regions[0]
		require.Equal(t, snap.Metadata.Index, r.Raft.LastIndex)
		require.Equal(t, eraftpb.HardState{Term: 9, Vote: 4, Commit: snap.Metadata.Index}, *r.Raft.HardState)
		require.Empty(t, r.Tail)
		_, err = machine.NewRaftMachine(machine.Config{StoreID: 1, ElectionTicks: 10, HeartbeatTicks: 2}, found.Regions)
		require.NoError(t, err)
		view := d.state.NewSnapshot()
		gone, err := view.Get(engine.Default, []byte("stale"))
		require.NoError(t, err)
		require.Nil(t, gone, "the snapshot takes the place of the range, not only of its own keys")
		marker, err := view.Get(engine.Local, keys.InstallMarker(1))
		require.NoError(t, err)
		require.Nil(t, marker)
		d.crash(func(int) int { return 0 })
	}
}

// copyReceived stores a built snapshot's file as a received one; sender and receiver share a directory here.
func copyReceived(t *testing.T, d *raftstore.Disk, regionID uint64, snap *eraftpb.Snapshot) {
	key := snapfile.Key{RegionID: regionID, Term: snap.Metadata.Term, Index: snap.Metadata.Index}
	file, err := d.Snapshots.OpenToSend(key)
	require.NoError(t, err)
	recv, err := d.Snapshots.Receive(key)
	require.NoError(t, err)
	_, err = io.Copy(recv, file)
	require.NoError(t, err)
	_, err = recv.Commit()
	require.NoError(t, err)
	require.NoError(t, file.Close())
}

// R16: raft sends an entry only when it knows the term of the one before. If a read of the old log returned
// only that earlier entry, because it is large, raft would repeat the read forever, and the follower would
// receive nothing.
func TestOldLogIsReadTwoEntriesAtATime(t *testing.T) {
	d := newDisk()
	open := d.open(t)
	var log []eraftpb.Entry
	for i := range uint64(5) {
		log = append(log, put(logstore.InitIndex+1+i, "k"))
	}
	last := log[len(log)-1].Index
	require.NoError(t, open.RaftLog.Write([]logstore.Update{{
		RegionID: 1, Entries: log, Sync: true, State: &raft_serverpb.RaftLocalState{
			HardState: &eraftpb.HardState{Term: 6},
			LastIndex: last,
		},
	}}))
	read := func(lo, hi uint64) (indices []uint64) {
		mail, err := open.RunJob(machine.ReadLog{RegionID: 1, PeerID: 2, Lo: lo, Hi: hi, MaxBytes: 1}, nil)
		require.NoError(t, err)
		for _, e := range mail.(machine.LogRead).Entries {
			indices = append(indices, e.Index)
		}
		return indices
	}
	require.Equal(t, []uint64{last - 2, last - 1}, read(last-2, last+1))
	require.Equal(t, []uint64{last - 1, last}, read(last-1, last+1))
	require.Equal(t, []uint64{last}, read(last, last+1))
}

// removed returns a disk on which a peer's removal is applied, and its destruction has not begun.
func removed(t *testing.T, d *disk) (*raftstore.Disk, *apply.Machine, *metapb.Region) {
	t.Helper()
	open := d.open(t)
	r := firstRegion()
	r.Peers = append(r.Peers, &metapb.Peer{Id: 3, StoreId: 2})
	require.NoError(t, raftstore.WriteFirstRegion(open, r, false))
	found, err := open.Load(1)
	require.NoError(t, err)
	m := machine.NewApplyMachine(1, found)
	self := r.Peers[0]
	cmd := entry.Part{
		Kind: entry.ChangePeer, Epoch: entry.EpochOf(r.RegionEpoch),
		Body: entry.EncodePeerChanges([]entry.PeerChange{{Type: eraftpb.ConfChangeType_RemoveNode, Peer: self}}),
	}
	cc := eraftpb.ConfChangeV2{
		Changes: []*eraftpb.ConfChangeSingle{{ChangeType: eraftpb.ConfChangeType_RemoveNode, NodeId: self.Id}},
		Context: entry.Encode(cmd),
	}
	data, err := cc.Marshal()
	require.NoError(t, err)
	change := eraftpb.Entry{
		EntryType: eraftpb.EntryType_EntryConfChangeV2, Index: logstore.InitIndex + 2, Term: 6,
		Data: data,
	}
	applyAll(t, open, m, apply.Work{RegionID: 1, PeerID: 2, Entries: []eraftpb.Entry{
		put(logstore.InitIndex+1, "k"),
		change,
	}})
	return open, m, r
}

// R4: a removed leader may have to send a snapshot to a remaining member, which the group may need.
func TestRemovedLeaderBuildsSnapshots(t *testing.T) {
	open, m, r := removed(t, newDisk())
	snap, err := open.BuildSnapshot(1, unpaced)
	require.NoError(t, err)
	require.Equal(t, []uint64{3}, snap.Metadata.ConfState.Voters)
	require.Equal(t, uint64(logstore.InitIndex+2), snap.Metadata.Index)

	applyAll(t, open, m, apply.Work{RegionID: 1, PeerID: 2, Destroy: r})
	snap, err = open.BuildSnapshot(1, unpaced)
	require.NoError(t, err)
	require.Nil(t, snap, "its data is gone")
}

// R4: a removed peer may stop before it learns that the others know of its removal. The next start restores
// it unchanged. Its data is deleted when it is destroyed.
func TestRemovedPeerOutlivesACrash(t *testing.T) {
	d := newDisk()
	removed(t, d)
	d.crash(all)
	open := d.open(t)
	found, err := open.Load(1)
	require.NoError(t, err)
	require.Empty(t, found.Tombstones)
	require.Len(t, found.Regions, 1)
	back := found.Regions[0]
	require.Equal(t, uint64(2), back.PeerID)
	require.Equal(t, uint64(logstore.InitIndex+2), back.Apply.AppliedIndex)
	require.Nil(t, region.FindPeer(back.Region, 2))

	applyAll(t, open, machine.NewApplyMachine(1, found), apply.Work{RegionID: 1, PeerID: 2, Destroy: back.Region})
	d.crash(all)
	found, err = d.open(t).Load(1)
	require.NoError(t, err)
	require.Empty(t, found.Regions)
	require.Equal(t, uint64(2), found.Tombstones[1].PeerID)
	require.Equal(t, uint64(logstore.InitTerm), found.VoteOnlyStates[1].HardState.Term, "what it promised outlives it")
	require.Zero(t, found.VoteOnlyStates[1].LastIndex)
	snap := d.state.NewSnapshot()
	v, err := snap.Get(engine.Default, []byte("k"))
	require.NoError(t, err)
	require.Nil(t, v)
	v, err = snap.Get(engine.Local, keys.ApplyState(1))
	require.NoError(t, err)
	require.Nil(t, v)
}

// R15: after a peer was destroyed, a newer one without data was created and has voted. A restart must not
// confuse its vote with the old peer's state.
func TestVoteOutlivesTheTombstoneBeforeIt(t *testing.T) {
	d := newDisk()
	open, m, r := removed(t, d)
	applyAll(t, open, m, apply.Work{RegionID: 1, PeerID: 2, Destroy: r})
	vote := &raft_serverpb.RaftLocalState{HardState: &eraftpb.HardState{Term: 11, Vote: 20}}
	require.NoError(t, open.RaftLog.Write([]logstore.Update{
		{RegionID: 1, Destroy: true, Sync: true}, {RegionID: 1, State: vote, Sync: true},
	}))
	for range 2 {
		d.crash(all)
		found, err := d.open(t).Load(1)
		require.NoError(t, err)
		require.Equal(t, uint64(2), found.Tombstones[1].PeerID)
		require.Equal(t, vote.HardState, found.VoteOnlyStates[1].GetHardState())
	}
}

// The log that a destroyed peer left behind is deleted; its term and vote stay.
func TestLogOfTheDeadIsDeleted(t *testing.T) {
	d := newDisk()
	open, m, r := removed(t, d)
	applyAll(t, open, m, apply.Work{RegionID: 1, PeerID: 2, Destroy: r})
	d.crash(all)
	open = d.open(t)
	found, err := open.Load(1)
	require.NoError(t, err)
	state, err := open.RaftLog.State(1)
	require.NoError(t, err)
	require.Equal(t, found.VoteOnlyStates[1].String(), state.String())
	require.Equal(t, uint64(logstore.InitTerm), state.HardState.Term)
	_, err = open.RaftLog.Entries(1, logstore.InitIndex+1, logstore.InitIndex+2, 100)
	require.Error(t, err)
}

func unpaced(int) error { return nil }

// S3: a crash between a snapshot's tables and the batch that assigns them to a region leaves data behind. The
// next start deletes that data, and nothing else.
func TestDataOfNoRegionIsErased(t *testing.T) {
	d := newDisk()
	open := d.open(t)
	r := firstRegion()
	r.StartKey, r.EndKey = []byte("d"), []byte("m")
	require.NoError(t, raftstore.WriteFirstRegion(open, r, false))
	batch := open.Data.NewBatch()
	for _, key := range []string{"a", "d", "lzz", "m", "z"} {
		batch.Put(engine.Default, []byte(key), []byte("v"))
		batch.Put(engine.Write, []byte(key), []byte("v"))
	}
	require.NoError(t, batch.Commit(true))
	_, err := open.Load(1)
	require.NoError(t, err)
	d.crash(func(int) int { return 0 })
	d.open(t)
	view := d.state.NewSnapshot()
	for _, cf := range []engine.CF{engine.Default, engine.Write} {
		it, err := view.NewIterator(cf, engine.IterOptions{})
		require.NoError(t, err)
		var left []string
		for ok := it.SeekGE(nil); ok; ok = it.Next() {
			left = append(left, string(it.Key()))
		}
		require.NoError(t, it.Close())
		require.Equal(t, []string{"d", "lzz"}, left)
	}
}

// A peer that is reloaded while its store runs has the same state as after a restart, including a prepared
// merge. A leader that forgot that its region is frozen would accept writes that are never applied.
func TestReloadFindsWhatAStartFinds(t *testing.T) {
	d := newDisk()
	open := d.open(t)
	require.NoError(t, raftstore.WriteFirstRegion(open, firstRegion(), false))
	state := raft_serverpb.RegionLocalState{
		State: raft_serverpb.PeerState_Merging, Region: firstRegion(),
		MergeState:    &raft_serverpb.MergeState{Commit: logstore.InitIndex, Target: &metapb.Region{Id: 9}},
		MergedRecords: []*raft_serverpb.MergedRecord{{SourceRegionId: 7}},
	}
	b, err := state.Marshal()
	require.NoError(t, err)
	batch := open.Data.NewBatch()
	batch.Put(engine.Local, keys.RegionState(1), b)
	require.NoError(t, batch.Commit(true))
	started, err := open.Load(1)
	require.NoError(t, err)
	mail, err := open.RunJob(machine.Reload{RegionID: 1, PeerID: 2}, unpaced)
	require.NoError(t, err)
	require.Equal(t, started.Regions[0], mail.(machine.Reloaded).Restored)
	require.NotNil(t, started.Regions[0].Merge)
}

// An entry of a newer build ends the store with a reason, and is not skipped: the next start finds it again.
func TestAnUnknownEntryIsNotPassedOver(t *testing.T) {
	open := newDisk().open(t)
	require.NoError(t, raftstore.WriteFirstRegion(open, firstRegion(), false))
	found, err := open.Load(1)
	require.NoError(t, err)
	m, unknown := machine.NewApplyMachine(1, found), eraftpb.Entry{
		Index: logstore.InitIndex + 2, Term: 6,
		Data: entry.Encode(entry.Part{Kind: 200}),
	}
	tasks := []apply.Work{{RegionID: 1, PeerID: 2, Entries: []eraftpb.Entry{
		put(logstore.InitIndex+1, "k"),
		unknown,
	}}}
	batch := open.Data.NewBatch()
	_, tasks, err = open.Apply(m, tasks, batch)
	require.NoError(t, err, "the write has a batch of its own")
	round, tasks, err := open.Apply(m, tasks, batch)
	require.ErrorContains(t, err,
		"region 1 (peer 2): entry 7 of term 6 cannot be applied (part of kind 200: unknown to this build)")
	require.Empty(t, round.Mail)
	require.Len(t, tasks, 1)

	found, err = open.Load(1)
	require.NoError(t, err)
	require.EqualValues(t, logstore.InitIndex+1, found.Regions[0].Apply.AppliedIndex)
}

// manyMerges returns as many merges as a region records, with the details that a region on this store needs.
func manyMerges(epoch *metapb.RegionEpoch, peers []*metapb.Peer) (records []*raft_serverpb.MergedRecord) {
	for i := range uint64(64) {
		records = append(records, &raft_serverpb.MergedRecord{
			SourceRegionId: 20_000 + i, SourceEpoch: epoch, SourcePeers: peers,
			TargetRegionId: 30_000, TargetEpoch: epoch, TargetPeers: peers,
		})
	}
	return records
}

// Tombstones of earlier releases have all records of their regions. A start removes the unneeded ones, and
// the next start reads the same tombstone.
func TestOldTombstonesAreAbridged(t *testing.T) {
	disk := newDisk().open(t)
	r := &metapb.Region{
		Id: 7, RegionEpoch: &metapb.RegionEpoch{Version: 1000, ConfVer: 10},
		Peers: []*metapb.Peer{{Id: 2, StoreId: 2}, {Id: 3, StoreId: 3}},
	}
	old, err := (&raft_serverpb.RegionLocalState{
		State: raft_serverpb.PeerState_Tombstone, Region: r, RemovedRecords: []*metapb.Peer{{Id: 1, StoreId: 1}},
		MergedRecords: manyMerges(r.RegionEpoch, r.Peers), MergeState: &raft_serverpb.MergeState{Target: r, Commit: 9},
	}).Marshal()
	require.NoError(t, err)
	batch := disk.Data.NewBatch()
	batch.Put(engine.Local, keys.RegionState(7), old)
	require.NoError(t, batch.Commit(true))
	first, err := disk.Load(1)
	require.NoError(t, err)
	require.Equal(t, uint64(1), first.Tombstones[7].PeerID)
	snap := disk.Data.NewSnapshot()
	defer func() { require.NoError(t, snap.Close()) }()
	brief, err := snap.Get(engine.Local, keys.RegionState(7))
	require.NoError(t, err)
	require.Less(t, len(brief), len(old)/5)
	second, err := disk.Load(1)
	require.NoError(t, err)
	require.Equal(t, first, second)
}

// BenchmarkDestroyedRegions measures a start of a store with many destroyed regions, each with the maximal
// number of merge records, and the memory that they take.
func BenchmarkDestroyedRegions(b *testing.B) {
	const regions = 10_000
	disk := newDisk().open(b)
	peers := []*metapb.Peer{{Id: 1, StoreId: 1}, {Id: 2, StoreId: 2}, {Id: 3, StoreId: 3}}
	epoch := &metapb.RegionEpoch{Version: 1000, ConfVer: 10}
	records := manyMerges(epoch, peers)
	batch := disk.Data.NewBatch()
	for id := range uint64(regions) {
		s := raft_serverpb.RegionLocalState{
			State: raft_serverpb.PeerState_Tombstone, Region: &metapb.Region{Id: id + 1, RegionEpoch: epoch, Peers: peers},
			RemovedRecords: peers[:1], MergedRecords: records,
		}
		value, err := s.Marshal()
		require.NoError(b, err)
		batch.Put(engine.Local, keys.RegionState(id+1), value)
	}
	require.NoError(b, batch.Commit(true))
	_, err := disk.Load(1) // abridges them
	require.NoError(b, err)
	var before, after runtime.MemStats
	for b.Loop() {
		runtime.GC()
		runtime.ReadMemStats(&before)
		found, err := disk.Load(1)
		require.NoError(b, err)
		store, err := machine.NewStoreMachine(1, found)
		require.NoError(b, err)
		apply := machine.NewApplyMachine(1, found)
		runtime.GC()
		runtime.ReadMemStats(&after)
		runtime.KeepAlive(store)
		runtime.KeepAlive(apply)
	}
	b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/regions, "B/region")
}
