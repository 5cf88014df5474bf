package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

func ignore(error) {}

// S3, S4: the region keeps its ID and the last part, and all ranges of the index change at once, which the
// rig checks after each step. The new region has a leader at once, and the scheduler learns of both.
func TestSplitGivesEveryPartALeader(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	g.run(g.put("a", 1, ignore), g.put("x", 1, ignore))
	g.agree()
	var parts []*metapb.Region
	var err error
	request := splitAt("m", func(e error) { err = e }).(Admin)
	op := request.Op.(Split)
	op.Parts = func(regions []*metapb.Region) { parts = regions }
	request.Op, g.asked = op, nil
	g.run(request)
	g.agree()
	require.NoError(t, err)
	require.Len(t, parts, 2)
	require.Equal(t, []uint64{20, 1}, []uint64{parts[0].Id, parts[1].Id})
	for _, r := range parts {
		require.Equal(t, &metapb.RegionEpoch{Version: 2, ConfVer: 1}, r.RegionEpoch)
		require.True(t, g.views[r.Id].Ready, "without a tick")
		require.True(t, g.views[r.Id].HasLease(g.now))
		require.Equal(t, r, g.views[r.Id].Region)
		require.Equal(t, r, g.store.index.Get(r.Id).Region)
	}
	require.Contains(t, g.asked, SchedulerCall(ReportSplit{parts}))
	require.True(t, g.has("a") && g.has("x"))
	require.Equal(t, uint64(logstore.InitIndex+1), g.logs[20].LastIndex, "the child's first entry, in its own log")
}

// T19: in a cluster with transactions a region is split only at a complete key, whether or not the request
// has IDs. In other clusters any key is allowed.
func TestASplitLeavesAKeyWithItsVersions(t *testing.T) {
	whole := keys.EncodeBytes(nil, []byte("m"))
	within := string(append(whole[:len(whole):len(whole)], 0))
	for _, c := range []struct {
		data    registration.Data
		key     string
		refused string
	}{
		{registration.TxnData, string(whole), ""},
		{registration.TxnData, within, "must be in one region"},
		{registration.TxnData, "m", "must be in one region"},
		{registration.RawData, within, ""},
	} {
		for _, ids := range []bool{true, false} {
			g := newRig(t, threeRegion())
			g.run(ClusterLevel{registration.Cluster{Data: c.data}})
			g.lead()
			var err error
			request := splitAt(c.key, func(e error) { err = e }).(Admin)
			if op := request.Op.(Split); !ids {
				op.IDs = nil
				request.Op = op
			}
			g.asked = nil
			g.run(request)
			g.agree()
			if c.refused != "" {
				require.ErrorContains(t, err, c.refused)
				require.Empty(t, g.asked)
				continue
			}
			require.NoError(t, err)
			require.NotEmpty(t, g.asked)
		}
	}
}

// S10, S11: writes proposed after a split are checked against the region after the split, and the error
// contains all parts. A second change is rejected while one is pending.
func TestWritesBehindASplitAreRefused(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	results := map[string]error{}
	result := func(name string) func(error) { return func(err error) { results[name] = err } }
	g.run(g.put("before", 1, result("before")), splitAt("m", result("split")), g.put("a", 1, result("a")),
		g.put("x", 1, result("x")), splitAt("k", result("second")))
	g.agree()
	g.agree()
	require.NoError(t, results["split"])
	require.IsType(t, &region.ChangingError{}, results["second"])
	for _, key := range []string{"before", "a", "x"} {
		var stale *region.EpochNotMatchError
		if results[key] == nil {
			require.True(t, g.has(key))
			continue // this write is in the log before the split
		}
		require.ErrorAs(t, results[key], &stale, key)
		require.False(t, g.has(key))
		require.Len(t, stale.Current, 2, "all that became of the region")
	}
	require.Error(t, results["x"], "behind the split")
	g.run(g.put("a", 2, result("wrong region")), g.put("x", 2, result("right region")))
	g.agree()
	require.IsType(t, &region.KeyNotInRegionError{}, results["wrong region"])
	require.NoError(t, results["right region"])
	var stale *region.EpochNotMatchError
	require.ErrorAs(t, g.views[1].CheckVersion(1), &stale)
	require.Len(t, stale.Current, 2)
}

// S14: after the commit of a split the split region has no lease, and readers know this before any follower
// learns of the commit.
func TestNoLeaseWhileASplitIsCommitted(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	for range testConfig(1).ElectionTicks {
		g.tick()
	}
	require.True(t, g.views[1].HasLease(g.now))
	g.slow = true
	g.run(splitAt("m", ignore))
	require.True(t, g.views[1].HasLease(g.now), "nobody can act on what is not committed")
	g.rounds = nil
	g.agree()
	seen := false
	for _, round := range g.rounds {
		for _, v := range round.Views {
			seen = seen || v.LeaseEnd == 0
		}
		for _, env := range round.Send {
			require.True(t, seen || env.Message.Commit < g.raft.peers.find(1).admin.Index, "the view comes first")
		}
	}
	require.Zero(t, g.views[1].LeaseEnd)
	g.tick()
	require.Zero(t, g.views[1].LeaseEnd, "for as long as it is not applied")
	var granted error
	g.run(Read{&ReadRequest{RegionID: 1, Version: 1, Grant: func(_ ReadGrant, err error) { granted = err }}})
	g.slow = false
	g.tick()
	require.IsType(t, &region.EpochNotMatchError{}, granted, "a read that waited is for a range that moved")
	require.True(t, g.views[1].HasLease(g.now), "what is left of the region is the leader's as before")
	require.Equal(t, []byte("m"), g.views[1].Region.StartKey)
}

// On the store of the leader that proposed the split, the new region's peer leads without an election. It
// requests no votes, and serves requests before any other store has applied the split. No campaign can make
// another peer the leader of this term, in which the log begins.
func TestANewRegionNeedsNoElection(t *testing.T) {
	g := newRig(t, threeRegion())
	for _, env := range splitWithoutAnswers(g) {
		require.NotContains(t, []eraftpb.MessageType{
			eraftpb.MessageType_MsgRequestVote,
			eraftpb.MessageType_MsgRequestPreVote,
		}, env.Message.GetMsgType())
	}
	require.True(t, g.views[20].IsLeader)
	require.Equal(t, uint64(logstore.InitTerm), g.views[20].Term)
	read, write := g.request(20, "a")
	require.Equal(t, errUnanswered, *read)
	require.Equal(t, errUnanswered, *write)
	g.agree()
	require.NoError(t, *read)
	require.NoError(t, *write)
	require.True(t, g.has("a"))
}

// A client that learns of a new region before its peer exists on this store soon tries again, and does not
// discard the region.
func TestANewRegionIsNeverUnknown(t *testing.T) {
	g := newRig(t, threeRegion())
	splitWithoutAnswers(g)
	views := map[uint64]*RegionView{}
	for _, round := range g.rounds {
		for _, v := range round.Views {
			views[v.Region.Id] = v
		}
		if len(views) > 0 && views[1].CheckVersion(1) != nil { // the error contains region 20
			require.IsType(t, &region.NotInitializedError{}, views[20].CheckPeer(20, 21, false))
			return
		}
	}
	t.Fatal("no split")
}

// The followers learn of a split as soon as it is committed, without another write or a tick, and before it
// is applied on this store: the new region has no majority until one of them has applied it. From then on no
// read on this store uses the lease.
func TestFollowersHearOfASplitAtOnce(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	g.slow = true
	g.run(splitAt("m", ignore))
	at, told := g.raft.peers.find(1).admin.Index, map[uint64]bool{}
	for len(g.sent) > 0 {
		sent := g.sent
		g.sent = nil
		for _, env := range sent {
			if env.Message.Commit == at {
				require.Zero(t, g.views[1].LeaseEnd)
				told[env.ToPeer.Id] = true
			} else if res := g.response(env); res != nil {
				g.run(Step{res})
			}
		}
	}
	require.Less(t, g.raft.peers.find(1).applied.Index, at)
	require.Equal(t, map[uint64]bool{12: true, 13: true}, told)
}

// follow makes the rig's peer of region 1 a follower of peer 12. The next entry is a split.
func follow(g *rig) { receiveSplit(g, logstore.InitIndex+1) }

// receiveSplit delivers a split from peer 12, the leader of term 6, with its commit index.
func receiveSplit(g *rig, commit uint64) {
	append1 := func(entries []*eraftpb.Entry, index, logTerm, commit uint64) Mail {
		return Step{&raft_serverpb.RaftMessage{
			RegionId: 1, FromPeer: &metapb.Peer{Id: 12, StoreId: 2}, ToPeer: &metapb.Peer{Id: 11, StoreId: 1},
			RegionEpoch: threeRegion().RegionEpoch,
			Message: &eraftpb.Message{
				MsgType: eraftpb.MessageType_MsgAppend, From: 12, To: 11, Term: 6, Index: index, LogTerm: logTerm, Entries: entries,
				Commit: commit,
			},
		}}
	}
	e := splitEntry(logstore.InitIndex+1, 6, "m")
	g.run(append1([]*eraftpb.Entry{&e}, logstore.InitIndex, logstore.InitTerm, commit))
}

// early returns a first message for the new region's peer on store 1.
func early(kind eraftpb.MessageType, to, term uint64) *raft_serverpb.RaftMessage {
	return &raft_serverpb.RaftMessage{
		RegionId: 20, FromPeer: &metapb.Peer{Id: 22, StoreId: 2}, ToPeer: &metapb.Peer{Id: to, StoreId: 1},
		RegionEpoch: &metapb.RegionEpoch{Version: 2, ConfVer: 1}, EndKey: []byte("m"),
		Message: &eraftpb.Message{
			MsgType: kind, From: 22, To: to, Term: term, Index: logstore.InitIndex,
			LogTerm: logstore.InitTerm,
		},
	}
}

// S6: a vote request that reaches a store before it applies the split creates no peer, and is answered as
// soon as the split has created it.
func TestEarlyVotesAreAnsweredAfterTheSplit(t *testing.T) {
	g := newRig(t, threeRegion())
	g.slow = true
	follow(g)
	g.run(Step{early(eraftpb.MessageType_MsgRequestPreVote, 21, logstore.InitTerm+1)},
		Step{early(eraftpb.MessageType_MsgRequestVote, 21, logstore.InitTerm+1)})
	require.Empty(t, g.made)
	g.sent, g.slow = nil, false
	g.run()
	var granted []eraftpb.MessageType
	for _, env := range g.sent {
		if env.RegionId == 20 && !env.Message.Reject {
			granted = append(granted, env.Message.MsgType)
		}
	}
	require.Contains(t, granted, eraftpb.MessageType_MsgRequestPreVoteResponse)
	require.Contains(t, granted, eraftpb.MessageType_MsgRequestVoteResponse)
	require.Empty(t, g.store.early.kept)
}

// S6, S23: the number of messages that wait for later splits is limited, for each region and in total. The
// newest are kept.
func TestEarlyMessagesAreBounded(t *testing.T) {
	var e earlyMessages
	for i := range uint64(1000) {
		e.keep(&raft_serverpb.RaftMessage{RegionId: 7 + i%2, Message: &eraftpb.Message{Term: i}})
	}
	kept := e.take(7)
	require.Len(t, kept, maxEarlyPerRegion)
	require.Equal(t, uint64(998), kept[len(kept)-1].Message.Term)
	require.Len(t, e.kept, maxEarlyPerRegion)
	for i := range uint64(1000) {
		e.keep(&raft_serverpb.RaftMessage{RegionId: 100 + i})
	}
	require.Len(t, e.kept, maxEarly)
}

// A leader sends a heartbeat for each group of reads. Only the last one is kept, because they must not
// displace its first append.
func TestEarlyHeartbeatsReplaceEachOther(t *testing.T) {
	var e earlyMessages
	e.keep(early(eraftpb.MessageType_MsgAppend, 21, logstore.InitTerm))
	for i := range uint64(2 * maxEarlyPerRegion) {
		beat := early(eraftpb.MessageType_MsgHeartbeat, 21, logstore.InitTerm)
		beat.Message.Index = i
		e.keep(beat)
	}
	kept := e.take(20)
	require.Len(t, kept, 2)
	require.Equal(t, eraftpb.MessageType_MsgAppend, kept[0].Message.MsgType)
	require.Equal(t, uint64(2*maxEarlyPerRegion-1), kept[1].Message.Index)
}

// S5: a peer without data that existed before the split gets the region, and keeps its vote. Late completions
// of its earlier writes do not count for later ones.
func TestSplitMeetsAPeerWithoutData(t *testing.T) {
	g := newRig(t, threeRegion())
	vote := &raft_serverpb.RaftLocalState{HardState: &eraftpb.HardState{Term: 9, Vote: 23}}
	g.raft.Handle([]Mail{createPeer{
		RegionID: 20, PeerID: 21, State: vote,
		First: early(eraftpb.MessageType_MsgHeartbeat, 21,
			10),
	}}, g.now)
	g.store.present[20] = 21
	before := g.raft.peers.find(20).persist
	require.Positive(t, before.given, "its new term is on its way to the log")
	follow(g)
	p := g.raft.peers.find(20)
	require.True(t, p.initialized())
	require.Equal(t, uint64(21), p.id)
	require.Equal(t, uint64(10), p.term())
	require.Equal(t, uint64(logstore.InitIndex), g.logs[20].LastIndex)
	require.Equal(t, uint64(10), g.logs[20].HardState.Term)
	require.Equal(t, uint64(logstore.InitIndex), p.applied.Index)
	g.run(Persisted{20, 21, before.given})
	require.Equal(t, p.persist.base, p.persist.done, "the number of the state that the split brought")
}

// R11: a new region's peer holds no vote for its leader until its first state is durable, because after a
// crash it would not know the leader's term. Its answer to the heartbeat waits for the write, because the
// leader's first reads wait for this answer.
func TestASplitPeerConfirmsNoHeartbeatBeforeItsFirstWrite(t *testing.T) {
	g := newRig(t, threeRegion())
	g.slow = true
	follow(g)
	g.slow, g.lazy = false, true
	g.run()
	confirm := func() (now, written []*raft_serverpb.RaftMessage) {
		beat := early(eraftpb.MessageType_MsgHeartbeat, 21, logstore.InitTerm)
		beat.Message.Context, g.rounds = []byte("round 7"), nil
		g.run(Step{beat})
		for _, w := range g.rounds[0].Write {
			written = append(written, w.After...)
		}
		return g.rounds[0].Send, written
	}
	now, written := confirm()
	require.Empty(t, now)
	require.Len(t, written, 1)
	require.Equal(t, "round 7", string(written[0].Message.Context))
	g.run(g.owed...)
	now, written = confirm()
	require.Empty(t, written)
	require.Len(t, now, 1)
	require.Equal(t, "round 7", string(now[0].Message.Context))
}

// S5: the new region's peer on this store was removed and destroyed before the split is applied. The split
// does not create it again, and its data is deleted.
func TestSplitOfADeadChild(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	g.run(g.put("a", 1, ignore), g.put("x", 1, ignore))
	g.agree()
	g.queue = append(g.queue, apply.Work{RegionID: 20, PeerID: 21, Destroy: &metapb.Region{Id: 20}})
	g.run()
	g.run(splitAt("m", ignore))
	g.agree()
	require.Nil(t, g.raft.peers.find(20))
	require.Nil(t, g.store.index.Get(20))
	require.Equal(t, raft_serverpb.PeerState_Tombstone, g.state(20).State)
	require.False(t, g.has("a"))
	require.True(t, g.has("x"))
}

// S5: before the split is applied, a newer peer without data has replaced the new region's peer on this
// store. The data of the split is deleted, and the newer peer's log stays. No other region gets the range
// until then.
func TestSplitMeetsAYoungerPeer(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	g.run(g.put("a", 1, ignore), g.put("x", 1, ignore))
	g.agree()
	g.raft.Handle([]Mail{createPeer{RegionID: 20, PeerID: 31, First: early(eraftpb.MessageType_MsgHeartbeat, 31, 10)}},
		g.now)
	g.store.present[20] = 31
	g.slow = true
	g.run(splitAt("m", ignore))
	g.agree()
	for len(g.queue) > 0 && g.state(20).Region == nil {
		mail := g.applyOne()
		for _, a := range mail {
			g.run(a.Mail)
		}
	}
	require.NotNil(t, g.store.index.Get(20), "until the data is gone")
	g.slow = false
	g.run()
	require.Equal(t, uint64(31), g.raft.peers.find(20).id)
	require.False(t, g.raft.peers.find(20).initialized())
	require.Nil(t, g.store.index.Get(20))
	require.Equal(t, uint64(31), g.store.present[20])
	require.Equal(t, raft_serverpb.PeerState_Tombstone, g.state(20).State)
	require.False(t, g.has("a"))
	require.True(t, g.has("x"))
	require.Contains(t, g.logs, uint64(1))
	for _, round := range g.rounds {
		for _, w := range round.Write {
			require.False(t, w.Destroy, "the younger peer's log")
		}
	}
}

// S5: the new region's peer is being destroyed while the split is applied. The split does not create it
// again.
func TestAdoptionOfTheDying(t *testing.T) {
	g := newRig(t, threeRegion())
	g.raft.Handle([]Mail{createPeer{RegionID: 20, PeerID: 21, First: early(eraftpb.MessageType_MsgHeartbeat, 21, 10)}},
		g.now)
	child := &metapb.Region{
		Id: 20, EndKey: []byte("m"), RegionEpoch: &metapb.RegionEpoch{Version: 2, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: 21, StoreId: 1}},
	}
	g.raft.peers.find(20).ending = true
	g.raft.Handle([]Mail{initSplitPeer{Region: child, PeerID: 21, Existing: true}}, g.now)
	require.False(t, g.raft.peers.find(20).initialized())
	g.raft.Handle([]Mail{LogDestroyed{20, 21}, initSplitPeer{Region: child, PeerID: 21, Existing: true}}, g.now)
	require.Nil(t, g.raft.peers.find(20))
	g.store.tombstones[20] = rules.Tombstone{PeerID: 21}
	parent := threeRegion()
	parent.StartKey = []byte("m")
	round := g.store.Handle([]Mail{regionSplit{Regions: []*metapb.Region{child, parent}}}, g.now)
	require.Empty(t, round.Mail)
	require.Nil(t, g.store.index.Get(20))
}

// S5: only messages that may be a peer's first contain the range.
func TestFirstMessagesCarryTheRange(t *testing.T) {
	r := threeRegion()
	r.StartKey, r.EndKey = []byte("b"), []byte("y")
	g := newRig(t, r)
	for range 30 {
		g.run(Tick{})
	}
	require.NotEmpty(t, g.sent)
	for _, env := range g.sent {
		require.Equal(t, []byte("b"), env.StartKey, env.Message.MsgType)
		require.Equal(t, []byte("y"), env.EndKey)
	}
	g.lead()
	g.sent = nil
	g.run(g.put("c", 1, ignore))
	require.NotEmpty(t, g.sent)
	for _, env := range g.sent {
		require.Empty(t, env.StartKey, "its receiver has acknowledged something")
	}
}

// The IDs are requested once. If they do not arrive, or the region has changed by then, the split is
// abandoned and can be requested again.
func TestIdsAreAskedFor(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	var results []error
	ask := Admin{&AdminRequest{
		RegionID: 1, Op: Split{Keys: [][]byte{[]byte("m")}},
		Done: func(err error) { results = append(results, err) },
	}}
	g.asked = nil
	g.run(ask, ask)
	require.Len(t, g.asked, 1)
	require.Len(t, results, 1)
	require.IsType(t, &region.ChangingError{}, results[0])
	for range splitPatience*testConfig(1).ElectionTicks + 1 {
		g.tick()
	}
	require.Len(t, results, 2)
	require.IsType(t, &region.ServerIsBusyError{}, results[1])
	ids := SplitIDs{RegionID: 1, Version: 1, IDs: []SplitID{{20, []uint64{21, 22, 23}}}}
	g.run(ids)
	require.Nil(t, g.raft.peers.find(20), "too late")
	g.run(ask, SplitIDs{RegionID: 1, Version: 1})
	require.Len(t, results, 3)
	require.IsType(t, &region.ServerIsBusyError{}, results[2])
	g.run(ask, ids)
	g.agree()
	require.Len(t, results, 4)
	require.NoError(t, results[3])
	require.NotNil(t, g.raft.peers.find(20))
}
