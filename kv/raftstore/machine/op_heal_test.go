package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/consistency"
)

// healingRig returns store 1, which may rebuild replicas by itself.
func healingRig(t *testing.T, r *metapb.Region) *rig {
	g := newRig(t, r)
	g.raft.cfg.AutoRepair = true
	return g
}

// step returns a message of another peer of region 1, in the present term.
func (g *rig) step(from uint64, h storemsg.Healing) Mail {
	h.Term = g.raft.peers.find(1).term()
	msg := &raft_serverpb.RaftMessage{
		RegionId: 1, FromPeer: &metapb.Peer{Id: from, StoreId: from - 10}, ToPeer: &metapb.Peer{Id: 11, StoreId: 1},
		RegionEpoch: threeRegion().RegionEpoch,
	}
	h.Put(msg)
	return Step{msg}
}

func heartbeatFrom(leader, term uint64) Mail {
	return Step{&raft_serverpb.RaftMessage{
		RegionId: 1, FromPeer: &metapb.Peer{Id: leader, StoreId: leader - 10}, ToPeer: &metapb.Peer{Id: 11, StoreId: 1},
		RegionEpoch: threeRegion().RegionEpoch,
		Message:     &eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat, From: leader, To: 11, Term: term},
	}}
}

// steps returns and forgets the messages of this operation that were sent, by receiver.
func (g *rig) steps() map[uint64][]storemsg.Healing {
	found := map[uint64][]storemsg.Healing{}
	for _, m := range g.sent {
		if own, _ := storemsg.Decode(m); own != nil {
			found[m.ToPeer.Id] = append(found[m.ToPeer.Id], own.(storemsg.Healing))
		}
	}
	g.sent = nil
	return found
}

// outcomes returns and forgets what was reported.
func (g *rig) outcomes() (list []consistency.Outcome) {
	for _, round := range g.rounds {
		for _, job := range round.Jobs {
			if r, ok := job.(ReportHealing); ok {
				list = append(list, r.Outcome)
			}
		}
	}
	g.rounds = nil
	return list
}

// comparing returns a leader that collects hashes, and the index of the comparison.
func comparing(t *testing.T) (*rig, uint64) {
	g := healingRig(t, threeRegion())
	g.lead()
	g.tick()
	g.run(g.step(12, storemsg.Healing{Step: storemsg.Differs}))
	asked := g.steps()
	require.Len(t, asked, 2)
	index := asked[12][0].Index
	want := storemsg.Healing{Step: storemsg.HashInParts, Term: g.raft.peers.find(1).term(), Index: index}
	require.Equal(t, []storemsg.Healing{want}, asked[13])
	return g, index
}

// S27. The leader decides when it has the hashes of all replicas at the same index, and names at most one
// replica.
func TestTheMajorityDecides(t *testing.T) {
	for name, c := range map[string]struct {
		own, second, third uint64
		want               map[uint64]storemsg.HealingStep
	}{
		"all agree":       {5, 5, 5, map[uint64]storemsg.HealingStep{12: storemsg.Confirmed, 13: storemsg.Confirmed}},
		"one is wrong":    {5, 5, 6, map[uint64]storemsg.HealingStep{12: storemsg.Confirmed, 13: storemsg.Rebuild}},
		"nobody agrees":   {5, 6, 7, map[uint64]storemsg.HealingStep{12: storemsg.NoMajority, 13: storemsg.NoMajority}},
		"the leader errs": {5, 6, 6, map[uint64]storemsg.HealingStep{}},
	} {
		t.Run(name, func(t *testing.T) {
			g, index := comparing(t)
			g.run(HashComputed{RegionID: 1, PeerID: 11, Index: index, Hash: c.own, OK: true})
			g.run(g.step(13, storemsg.Healing{Step: storemsg.ReportHash, Index: index - 1, Hash: 77}))
			g.run(g.step(12, storemsg.Healing{Step: storemsg.ReportHash, Index: index, Hash: c.second}))
			require.Empty(t, g.steps(), "the third replica lags and has no hash yet")
			g.run(g.step(13, storemsg.Healing{Step: storemsg.ReportHash, Index: index, Hash: c.third}))
			require.Equal(t, c.own != c.second && c.second == c.third, g.raft.peers.find(1).node.Raft.LeadTransferee() != 0)
			got := map[uint64]storemsg.HealingStep{}
			for to, steps := range g.steps() {
				require.Len(t, steps, 1)
				got[to] = steps[0].Step
			}
			require.Equal(t, c.want, got)
			require.False(t, g.raft.peers.find(1).heal.busy())
		})
	}
}

// S27: a lost message delays the comparison only until a follower repeats its report. Each time, the replicas
// have twice as long for their hashes.
func TestALostReportIsRequestedAgain(t *testing.T) {
	g, index := comparing(t)
	g.run(HashComputed{RegionID: 1, PeerID: 11, Index: index, Hash: 5, OK: true})
	g.run(g.step(13, storemsg.Healing{Step: storemsg.ReportHash, Index: index, Hash: 6}))
	var waited []int
	for ticks := 0; len(waited) < 3; ticks++ {
		g.run(g.step(13, storemsg.Healing{Step: storemsg.Differs}))
		if asked := g.steps(); len(asked) > 0 {
			require.Greater(t, asked[12][0].Index, index)
			waited, ticks, index = append(waited, ticks), 0, asked[12][0].Index
		}
		g.tick()
		require.Less(t, ticks, 1000)
	}
	require.Equal(t, []int{waited[0], 2 * waited[0], 4 * waited[0]}, waited)
	for from, hash := range map[uint64]uint64{12: 5, 13: 6} {
		g.run(g.step(from, storemsg.Healing{Step: storemsg.ReportHash, Index: index, Hash: hash}))
	}
	g.run(HashComputed{RegionID: 1, PeerID: 11, Index: index, Hash: 5, OK: true})
	require.Equal(t, storemsg.Rebuild, g.steps()[13][0].Step)
}

// S27: while one replica of a region is damaged, no other one is rebuilt.
func TestARegionRebuildsOneReplica(t *testing.T) {
	g, index := comparing(t)
	g.run(HashComputed{RegionID: 1, PeerID: 11, Index: index, Hash: 5, OK: true})
	g.run(g.step(12, storemsg.Healing{Step: storemsg.ReportHash, Index: index, Damaged: true}))
	g.run(g.step(13, storemsg.Healing{Step: storemsg.ReportHash, Index: index, Hash: 6}))
	require.Empty(t, g.steps())
}

// A replica that cannot answer prevents the comparison, because it could be the one that is being rebuilt.
func TestAComparisonNeedsAllReplicas(t *testing.T) {
	g := healingRig(t, threeRegion())
	g.lead()
	for range 2 * g.raft.cfg.ElectionTicks {
		g.run(Tick{})
		kept := g.sent[:0]
		for _, m := range g.sent {
			if m.ToPeer.Id != 13 {
				kept = append(kept, m)
			}
		}
		g.sent = kept
		g.agree()
	}
	g.run(g.step(12, storemsg.Healing{Step: storemsg.Differs}))
	require.Empty(t, g.steps())
}

// wrongFollower returns a follower of peer 12 that has found a difference.
func wrongFollower(t *testing.T) *rig {
	g, _, log := damagedFollower(t, 2)
	p := g.raft.peers.find(1)
	p.damage = damage{}
	g.raft.cfg.AutoRepair = true
	g.outcomes()
	g.steps()
	p.check = HashCheck{LeaderIndex: log[1].Index, LeaderHash: 5}
	g.run(HashComputed{RegionID: 1, PeerID: 11, Index: log[1].Index, Hash: 6, OK: true}, Tick{})
	require.Equal(t, storemsg.Differs, g.steps()[12][0].Step)
	require.Equal(t, []consistency.Outcome{consistency.Found}, g.outcomes())
	return g
}

// While replicas agree, each sends one message, and computes and reports nothing.
func TestAgreementCostsOneMessage(t *testing.T) {
	g := wrongFollower(t)
	p := g.raft.peers.find(1)
	p.heal, p.check = healing{}, HashCheck{LeaderIndex: p.check.Index, LeaderHash: 5}
	g.run(HashComputed{RegionID: 1, PeerID: 11, Index: p.check.LeaderIndex, Hash: 5, OK: true}, Tick{})
	agrees := storemsg.Healing{Step: storemsg.Agrees, Term: p.term(), Index: p.check.Index, Hash: 5}
	require.Equal(t, map[uint64][]storemsg.Healing{12: {agrees}}, g.steps())
	require.Empty(t, g.outcomes())
	require.Equal(t, healing{}, p.heal)
}

// S27: the follower that the leader names counts as damaged, and requests a snapshot. If the leader changes
// before that, the order is void: the new leader may be wrong itself.
func TestAnOrderIsValidInItsTerm(t *testing.T) {
	g := wrongFollower(t)
	p := g.raft.peers.find(1)
	order := storemsg.Healing{Step: storemsg.Rebuild, Index: p.check.Index}
	g.run(g.step(13, order))
	require.Empty(t, p.damage.reason, "only the leader may order it")
	late := order
	late.Index--
	g.run(g.step(12, late))
	require.Empty(t, p.damage.reason, "the order is about an earlier comparison")

	g.run(g.step(12, order))
	require.NotEmpty(t, p.damage.reason)
	require.Equal(t, []consistency.Outcome{consistency.Rebuilding}, g.outcomes())
	require.Len(t, g.store.rebuilds, 1)

	g.run(heartbeatFrom(13, p.term()+1), Tick{})
	require.Empty(t, p.damage.reason)
	require.Equal(t, []consistency.Outcome{consistency.Interrupted}, g.outcomes())
	require.Empty(t, g.store.rebuilds)
	g.steps()
	g.run(Tick{})
	require.Equal(t, storemsg.Differs, g.steps()[13][0].Step, "the new leader compares again")
}

// A snapshot for a replica that lags is no verdict about its data.
func TestASnapshotWithoutAVerdictIsNoRebuild(t *testing.T) {
	g := wrongFollower(t)
	term := g.raft.peers.find(1).term()
	snapshot := heartbeatFrom(12, term).(Step)
	snapshot.Msg.Message = snapshotOf(t, threeRegion(), &eraftpb.Entry{Index: 100, Term: term})
	snapshot.Msg.Message.From, snapshot.Msg.Message.To, snapshot.Msg.Message.Term = 12, 11, term
	g.run(snapshot)
	require.Equal(t, []consistency.Outcome{consistency.Overwritten}, g.outcomes())
}

// An administrator can switch this off. Then the difference is only reported.
func TestHealingCanBeOff(t *testing.T) {
	g := wrongFollower(t)
	g.raft.cfg.AutoRepair = false
	g.run(g.step(12, storemsg.Healing{Step: storemsg.Rebuild, Index: g.raft.peers.find(1).check.Index}))
	require.Empty(t, g.raft.peers.find(1).damage.reason)
	require.Equal(t, []consistency.Outcome{consistency.Unrepaired}, g.outcomes())
	require.Empty(t, g.steps())
	require.False(t, g.raft.peers.find(1).heal.busy())
}

// A difference that no leader resolves is reported again and again, with growing pauses, until the next
// regular comparison begins from the start.
func TestReportsOfADifferenceEnd(t *testing.T) {
	g := wrongFollower(t)
	reports := 0
	for range 3 * lastPause * g.raft.cfg.ElectionTicks {
		g.run(heartbeatFrom(12, g.raft.peers.find(1).term()), Tick{})
		reports += len(g.steps()[12])
	}
	require.Equal(t, 8, reports)
	require.Equal(t, []consistency.Outcome{consistency.Unrepaired}, g.outcomes())
	require.False(t, g.raft.peers.find(1).heal.busy())
}

// A replica that differed from its leader compares the replicas as soon as it leads, and only once before its
// pause ends.
func TestASuccessorComparesAtOnce(t *testing.T) {
	g := healingRig(t, threeRegion())
	g.lead()
	g.tick()
	g.raft.peers.find(1).heal = healing{next: 1000, pause: 1000}
	g.run(Tick{}) // g.tick would consume the messages
	asked := g.steps()
	require.Len(t, asked[12], 1)
	require.Equal(t, storemsg.HashInParts, asked[12][0].Step)
	g.run(g.step(12, storemsg.Healing{Step: storemsg.ReportHash, Index: asked[12][0].Index, Damaged: true}))
	g.run(Tick{})
	require.Empty(t, g.steps())
}

// A store rebuilds one replica after the other. A replica that is gone gives its turn back.
func TestAStoreRebuildsOneReplica(t *testing.T) {
	var r rebuilds
	var round Effects
	turns := func() (list []uint64) {
		for _, m := range round.Mail {
			list = append(list, m.RegionID)
		}
		round = Effects{}
		return list
	}
	for id := uint64(1); id <= 4; id++ {
		r.add(&round, awaitRebuild{id, 10 * id})
	}
	require.Equal(t, []uint64{1}, turns())
	r.end(&round, rebuildEnded{2, 20})
	r.end(&round, rebuildEnded{1, 99})
	require.Empty(t, turns())
	r.end(&round, rebuildEnded{1, 10})
	require.Equal(t, []uint64{3}, turns())
	r.end(&round, rebuildEnded{3, 30})
	r.end(&round, rebuildEnded{4, 40})
	require.Equal(t, []uint64{4}, turns())
	require.Empty(t, r)
}
