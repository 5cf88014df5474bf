package machine

import (
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/regionsize"
	"github.com/shoal-kv/shoal/raft"
)

// leading returns a machine whose peer 2 leads a region with peers 3 and 4. Peer 4 is a learner when learner
// is set.
func leading(t *testing.T, learner bool) (*RaftMachine, *peer) {
	r := &metapb.Region{Id: 1, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 3}, Peers: []*metapb.Peer{
		{Id: 2, StoreId: 1}, {Id: 3, StoreId: 3}, {Id: 4, StoreId: 4},
	}}
	if learner {
		r.Peers[2].Role = metapb.PeerRole_Learner
	}
	at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	cfg := testConfig(1)
	cfg.PreVote, cfg.LeaseDuration = false, 0 // so that the peer may campaign at once
	m, err := NewRaftMachine(cfg, []Restored{{
		Region: r, PeerID: 2, Apply: apply.State(at, at),
		Raft: &raft_serverpb.RaftLocalState{
			HardState: &eraftpb.HardState{Term: logstore.InitTerm, Commit: logstore.InitIndex},
			LastIndex: logstore.InitIndex,
		},
	}})
	require.NoError(t, err)
	p := m.peers.find(1)
	require.NoError(t, p.node.Campaign())
	m.peers.markDirty(p)
	settle(m, m.Handle(nil, 1), 1)
	term := p.term()
	answer(m, p, 3, eraftpb.Message{MsgType: eraftpb.MessageType_MsgRequestVoteResponse, Term: term})
	require.True(t, p.isLeader())
	return m, p
}

func answer(m *RaftMachine, p *peer, from uint64, msg eraftpb.Message) {
	env := message(1, from, 2, msg.MsgType, p.region.RegionEpoch.ConfVer)
	msg.From, msg.To = from, 2
	env.Message = &msg
	settle(m, m.Handle([]Mail{Step{env}}, 2), 2)
}

// has informs the leader that a follower has the log up to index.
func has(m *RaftMachine, p *peer, from, index uint64) {
	answer(m, p, from, eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppendResponse, Term: p.term(), Index: index,
		Commit: index,
	})
}

// grow writes n entries of about size bytes, which peer 3 has.
func grow(t *testing.T, m *RaftMachine, p *peer, n, size int) {
	for range n {
		pr := proposal(0, func(err error) { require.NoError(t, err) })
		pr.RegionID, pr.Part.Epoch.Version, pr.Part.Body = 1, 1, make([]byte, size)
		round := m.Handle([]Mail{Propose{pr}}, 3)
		settle(m, round, 3)
		has(m, p, 3, p.node.Raft.RaftLog.LastIndex())
	}
	require.Equal(t, p.node.Raft.RaftLog.LastIndex(), p.applied.Index)
}

// S15: entries that all replicas have are removed from the log. The log waits for a slow replica, learner or
// voter, until it reaches its limit in entries or bytes, or the replica has been silent for too long.
func TestLogIsKeptForALaggingReplicaWithinLimits(t *testing.T) {
	for _, learner := range []bool{false, true} {
		m, p := leading(t, learner)
		m.cfg.LogGC = LogGC{Ticks: 1, Threshold: 10, Count: 1000, Bytes: 1 << 20, Silence: 50}
		has(m, p, 4, p.applied.Index)
		start := p.applied.Index
		grow(t, m, p, 40, 900)
		require.Zero(t, m.logs.compactTarget(p), "peer 4 needs it all")
		has(m, p, 4, start+20)
		require.Equal(t, start+20, m.logs.compactTarget(p))
		m.logs.afterCompact(withRound(m, p), logstore.EntryID{Index: start + 20, Term: p.term()})

		m.cfg.LogGC.Count = 15
		require.Equal(t, p.applied.Index-7, m.logs.compactTarget(p), "more entries than the limit allows")
		m.cfg.LogGC.Count, m.cfg.LogGC.Bytes = 1000, 8<<10
		require.Greater(t, p.log.bytes.size(), uint64(8<<10))
		to := m.logs.compactTarget(p)
		require.Greater(t, to, start+20, "more bytes than the limit allows")
		m.logs.afterCompact(withRound(m, p), logstore.EntryID{Index: to, Term: p.term()})
		require.LessOrEqual(t, p.log.bytes.size(), uint64(8<<10))

		m.cfg.LogGC.Bytes = 1 << 20
		grow(t, m, p, 20, 100)
		require.Zero(t, m.logs.compactTarget(p))
		p.ticks += 51
		p.members.noteHeard(3, p.ticks)
		require.Equal(t, p.applied.Index, m.logs.compactTarget(p), "nobody waits for the silent")
	}
}

// While a compaction is not applied, the leader proposes no other one, which would make a slow apply worker
// slower.
func TestOneCompactionAtATime(t *testing.T) {
	m, p := leading(t, false)
	m.cfg.LogGC = LogGC{Ticks: 1, Threshold: 1, Count: 1000, Silence: 50}
	grow(t, m, p, 5, 100)
	has(m, p, 4, p.applied.Index)
	before := p.applied.Index
	m.logs.compactLog(p)
	m.logs.compactLog(p)
	require.Equal(t, before+1, p.node.Raft.RaftLog.LastIndex())
	m.peers.markDirty(p)
	settle(m, m.Handle(nil, 4), 4)
	has(m, p, 3, before+1)
	has(m, p, 4, before+1)
	require.Equal(t, before+1, p.applied.Index)
	m.logs.compactLog(p)
	require.Equal(t, before+2, p.node.Raft.RaftLog.LastIndex())
}

// On request, a leader removes even a few entries, but none that a replica lacks, and not the compaction.
func TestCompactionOnRequest(t *testing.T) {
	m, p := leading(t, false)
	m.cfg.LogGC = LogGC{Ticks: 1000, Threshold: 1000}
	proposes := func() bool {
		before := p.node.Raft.RaftLog.LastIndex()
		settle(m, m.Handle([]Mail{CompactLog{RegionID: 1}, CompactLog{RegionID: 99}}, 4), 4)
		return p.node.Raft.RaftLog.LastIndex() > before
	}
	grow(t, m, p, 5, 100)
	last := p.applied.Index
	require.False(t, proposes(), "peer 4 lacks the entries")
	has(m, p, 4, last)
	require.True(t, proposes())
	require.Equal(t, last, p.compaction.last.Index-1)
	require.False(t, proposes(), "the compaction is not applied yet")
	require.False(t, p.compaction.busy(p), "nothing would end that")
	has(m, p, 3, last+1)
	has(m, p, 4, last+1)
	m.logs.afterCompact(withRound(m, p), logstore.EntryID{Index: last, Term: p.term()})
	require.False(t, proposes())
	require.Zero(t, p.compaction.to)
}

// The reported lag is that of the slowest replica at each check. A replica that the leader has not heard from
// does not count.
func TestLagIsSeenAtEachLook(t *testing.T) {
	m, p := leading(t, true)
	m.cfg.LogGC = LogGC{Ticks: 2, Threshold: 1000}
	lags := func() (seen []uint64) {
		for range 4 {
			round := m.Handle([]Mail{Tick{}}, 4)
			seen = append(seen, round.ReplicaLags...)
		}
		return seen
	}
	grow(t, m, p, 10, 10)
	require.Equal(t, []uint64{0, 0}, lags(), "peer 3 has all, and peer 4 has not been heard of")
	has(m, p, 4, p.applied.Index)
	grow(t, m, p, 7, 10)
	require.Equal(t, []uint64{7, 7}, lags(), "the learner is behind")
	has(m, p, 4, p.applied.Index)
	require.Equal(t, []uint64{0, 0}, lags())
}

// withRound lets a test call functions that run within Handle.
func withRound(m *RaftMachine, p *peer) *peer {
	m.effects = new(Effects)
	return p
}

// S15, S16: while a replica receives a snapshot, the entries after the snapshot stay.
func TestLogBehindASnapshotOnItsWayStays(t *testing.T) {
	m, p, at := sendingSnapshot(t)
	grow(t, m, p, 20, 10)
	require.Equal(t, at.Index, m.logs.compactTarget(p))
}

// S16: the log behind a snapshot may exceed the ordinary limits by the size of a region, until the replica
// has caught up.
func TestLogBehindASnapshotExceedsTheLimits(t *testing.T) {
	busy := func(t *testing.T) (*RaftMachine, *peer, logstore.EntryID) {
		m, p, at := sendingSnapshot(t)
		m.cfg.LogGC.Count, m.cfg.LogGC.Bytes, m.cfg.Split.MaxSize = 10, 10_000, 100_000
		grow(t, m, p, 50, 1000)
		require.Equal(t, at.Index, m.logs.compactTarget(p))
		m.Handle([]Mail{SnapshotSent{RegionID: 1, ToPeer: 4, OK: true}}, 3)
		m.logs.forgetRecovered(p)
		require.Equal(t, at.Index, m.logs.compactTarget(p), "the replica installs the snapshot")
		return m, p, at
	}
	t.Run("it catches up", func(t *testing.T) {
		m, p, at := busy(t)
		has(m, p, 4, at.Index+10)
		m.logs.forgetRecovered(p)
		require.Equal(t, at.Index+10, m.logs.compactTarget(p))
		has(m, p, 4, p.applied.Index)
		m.logs.forgetRecovered(p)
		caughtUp := p.applied.Index
		grow(t, m, p, 50, 1000)
		require.Greater(t, m.logs.compactTarget(p), caughtUp, "the ordinary limits hold again")
	})
	t.Run("it does not", func(t *testing.T) {
		m, p, at := busy(t)
		grow(t, m, p, 100, 1000)
		require.Greater(t, m.logs.compactTarget(p), at.Index)
	})
}

// sendingSnapshot returns a leader that sends the snapshot at an entry to peer 4.
func sendingSnapshot(t *testing.T) (*RaftMachine, *peer, logstore.EntryID) {
	m, p := leading(t, false)
	m.cfg.LogGC = LogGC{Ticks: 1, Threshold: 1, Count: 1000}
	start := p.applied.Index
	grow(t, m, p, 20, 10)
	require.Zero(t, m.logs.compactTarget(p))
	m.logs.afterCompact(withRound(m, p), logstore.EntryID{Index: start + 10, Term: p.term()})
	m.effects = nil
	has(m, p, 4, 0) // the replica answers, and lacks entries that are removed
	answer(m, p, 4, eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgAppendResponse, Term: p.term(), Reject: true,
		RejectHint: 0, Index: p.node.GetProgress()[4].Next - 1,
	})
	at := logstore.EntryID{Index: start + 15, Term: p.term()}
	m.Handle([]Mail{SnapshotBuilt{RegionID: 1, PeerID: 2, Snapshot: &eraftpb.Snapshot{Metadata: &eraftpb.SnapshotMetadata{
		Index: at.Index, Term: at.Term, ConfState: &eraftpb.ConfState{Voters: []uint64{2, 3, 4}},
	}}}}, 3)
	require.Equal(t, raft.ProgressSnapshot, p.node.GetProgress()[4].State)
	return m, p, at
}

// The recorded size never differs from the real one by more than about one part, however entries are
// appended, replaced and removed.
func TestLogBytesAreAboutRight(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var b logBytes
		first, sizes := uint64(1), []uint64(nil)
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			last := first + uint64(len(sizes)) - 1
			switch rapid.IntRange(0, 3).Draw(t, "what") {
			case 0, 1:
				from := last + 1
				if back := rapid.Uint64Range(0, 3).Draw(t, "back"); len(sizes) > 0 && back < uint64(len(sizes)) {
					from -= back
				}
				entries := make([]eraftpb.Entry, rapid.IntRange(1, 200).Draw(t, "n"))
				sizes = sizes[:from-first]
				for i := range entries {
					entries[i].Index = from + uint64(i)
					entries[i].Data = make([]byte, rapid.IntRange(0, 300).Draw(t, "size"))
					sizes = append(sizes, uint64(len(entries[i].Data))+entryOverhead)
				}
				b.append(entries, last)
			case 2:
				to := first + uint64(rapid.IntRange(0, len(sizes)).Draw(t, "cut"))
				b.compact(to-1, last)
				sizes, first = sizes[to-first:], to
			case 3:
				want := rapid.Uint64Range(0, 1<<14).Draw(t, "keep")
				if to := b.indexToKeep(want); to > 0 {
					require.Less(t, to, first+uint64(len(sizes)))
				}
			}
			truth := uint64(0)
			for _, s := range sizes {
				truth += s
			}
			require.InDelta(t, truth, b.size(), 40<<10)
			require.Less(t, len(b.marks), 2000)
		}
	})
	b := restoredBytes(10, 20, 1000)
	require.Equal(t, uint64(1000), b.size())
	require.Equal(t, uint64(15), b.indexToKeep(500))
	b.compact(15, 20)
	require.Equal(t, uint64(500), b.size())
}

// A full replica rejects data, and therefore also the deletes after it. When these have made the region
// smaller than the log that the replica lacks, the leader compacts the log, and the replica receives a small
// snapshot.
func TestLogIsCompactedForAFullReplicaOfASmallRegion(t *testing.T) {
	m, p := leading(t, false)
	m.cfg.LogGC = LogGC{Ticks: 1, Threshold: 100, Count: 1000, Bytes: 1 << 20}
	has(m, p, 4, p.applied.Index)
	grow(t, m, p, 20, 100)
	for _, c := range []struct {
		usage    disk_usage.DiskUsage
		bytes    uint64 // 0 if the size is not known
		compacts bool
	}{
		{alreadyFull, 0, false},
		{alreadyFull, 6000, false},
		{almostFull, 100, false},
		{alreadyFull, 100, true},
	} {
		p.size = regionsize.Watch{}
		if c.bytes > 0 {
			p.size.Estimate(regionsize.Size{Bytes: c.bytes})
		}
		setUsages(m, diskUsages{4: c.usage})
		require.Equal(t, c.compacts, m.logs.compactTarget(p) == p.applied.Index, "%+v", c)
	}
	p.node.Raft.Prs[4].PendingSnapshot = p.applied.Index - 5
	require.Equal(t, p.applied.Index-5, m.logs.compactTarget(p), "the log behind a snapshot on its way stays")
}

// The leader does not offer another snapshot at each heartbeat to a full store that has rejected one.
func TestPauseAfterARefusedSnapshot(t *testing.T) {
	for _, usage := range []disk_usage.DiskUsage{roomy, almostFull} {
		m, p := leading(t, false)
		m.disks.SetUsage(4, usage)
		builds := func() bool {
			p.log.wantSnapshot, p.snap.building = true, false
			round := m.Handle([]Mail{Tick{}}, 4)
			return slices.ContainsFunc(round.Jobs, func(t Job) bool { _, ok := t.(BuildSnapshot); return ok })
		}
		require.True(t, builds())
		m.Handle([]Mail{SnapshotSent{RegionID: 1, ToPeer: 4}}, 4)
		require.Equal(t, usage == roomy, builds())
		for range 5 * m.cfg.ElectionTicks {
			m.Handle([]Mail{Tick{}}, 4)
			has(m, p, 3, p.node.Raft.RaftLog.LastIndex())
		}
		require.True(t, builds())
	}
}
