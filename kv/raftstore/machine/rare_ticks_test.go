package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft"
)

// rareInterval is the number of ticks from one rare tick to the next.
const rareInterval = rareTimeouts * 10

// newRareTrio returns stores with just enough regions for rare ticks.
func newRareTrio(t *testing.T) trio {
	stores := newTrio(t, rareTimeouts)
	for _, g := range stores {
		g.raft.cfg.ManyAwake = 1
	}
	stores.ticks(2 * rareInterval)
	return stores
}

// newRarePair is newPair with rare ticks.
func newRarePair(t *testing.T) pair {
	stores := newRareTrio(t)
	return pair{stores.leaderOf(1), stores.followerAfterHeartbeat()}
}

// ticks runs ticks on both stores, and drops their messages to the third.
func (s pair) ticks(n int) {
	deliver := func(from, to *rig) {
		sent := from.sent
		from.sent = nil
		for _, m := range sent {
			if m.ToPeer.StoreId == to.raft.cfg.StoreID {
				to.run(Step{m})
			}
		}
	}
	for range n {
		s.wait(100)
		s.leader.run(Tick{})
		s.follower.run(Tick{})
		deliver(s.leader, s.follower)
		deliver(s.follower, s.leader)
	}
}

// Rare ticks cost no lease, and no follower needs to wake its leader.
func TestPeersOfAStoreWithThousandsOfRegionsHaveRareTicks(t *testing.T) {
	stores := newRareTrio(t)
	for _, g := range stores {
		g.raft.cfg.HibernateTicks = 1000
	}
	leader := stores.leaderOf(1)
	tick := func() {
		for _, m := range stores.ticks(1) {
			require.True(t, storemsg.IsBundle(m), "%v", m)
		}
		require.True(t, leader.views[1].HasLease(leader.now+400))
	}
	for range 5 {
		require.Equal(t, [3]int{1, 1, 1}, stores.countTicks(tick))
	}
}

func TestAFollowerWithReadersGetsTheUsualHeartbeats(t *testing.T) {
	for name, read := range map[string]func(*rig){
		"a stale read":  func(g *rig) { g.run(Tick{FollowerReads: true}) },
		"a change feed": func(g *rig) { g.run(Observe{1, apply.Observe{Observer: 1}}) },
	} {
		stores := newRareTrio(t)
		leader, follower := stores.leaderOf(1), stores.followerAfterHeartbeat()
		node := leader.raft.peers[1].node
		heartbeats := func() int {
			before := node.HeartbeatRound()
			stores.ticks(rareInterval)
			return int(node.HeartbeatRound() - before)
		}
		read(follower)
		stores.ticks(10)
		require.Equal(t, rareTimeouts, heartbeats(), name)
		follower.run(Observe{1, apply.Observe{Observer: 1, End: true}})
		stores.ticks(readerTimeouts*10 + rareInterval)
		require.Equal(t, 1, heartbeats(), name)
	}
}

func TestALongSpanEnds(t *testing.T) {
	s := newRarePair(t)
	s.renewFor(9_000)
	require.True(t, s.hasLease())
	require.False(t, s.wouldVote())
	s.renewFor(2_900)
	require.False(t, s.hasLease())
	require.False(t, s.wouldVote())
	s.renewFor(200)
	require.True(t, s.wouldVote())
}

// The leader misses the response that has the shorter span, but gets all later grants.
func TestAShorterSpanBeginsANewEpoch(t *testing.T) {
	s := newRarePair(t)
	s.follower.raft.rare.on = false
	p := s.leader.raft.peers[1]
	var heartbeat []*raft_serverpb.RaftMessage
	for round := p.node.HeartbeatRound(); p.node.HeartbeatRound() == round; {
		p.slow.toSkip = 0
		heartbeat = s.leader.raft.Handle([]Mail{Tick{}}, s.leader.now).Send
	}
	for _, m := range heartbeat {
		if m.ToPeer.StoreId == s.follower.raft.cfg.StoreID {
			s.answer(m)
		}
	}
	s.renewFor(3_100)
	require.False(t, s.hasLease())
}

// A follower's last message is as old as its last heartbeat. That must not count as silence.
func TestPeersWithRareTicksCountAsAlive(t *testing.T) {
	stores := newRareTrio(t)
	leader, follower := stores.leaderOf(1), stores.followerAfterHeartbeat()
	stores.ticks(rareInterval - 1)
	m, p := leader.raft, leader.raft.peers[1]
	require.NoError(t, m.checkMajorityLives(p, p.region))
	require.Less(t, follower.raft.leaderSilence(follower.raft.peers[1]), uint64(m.cfg.ElectionTicks))
	living := pair{leader, follower}
	living.ticks(downAfter * m.cfg.ElectionTicks)
	require.Empty(t, m.downPeers(p))
	living.ticks(m.cfg.ElectionTicks)
	require.Len(t, m.downPeers(p), 1)
}

func TestNoRuleTakesRareTicksForSilence(t *testing.T) {
	stores := newRareTrio(t)
	leader, follower := stores.leaderOf(1), stores.followerAfterHeartbeat()
	stores.ticks(rareInterval - 1)
	leading, following := leader.raft.peers[1], follower.raft.peers[1]

	leader.raft.cfg.LogGC.Silence = uint64(leader.raft.cfg.ElectionTicks)
	leading.node.Raft.Prs[following.id].Match--
	allHave, _ := leader.raft.allHave(leading)
	require.Less(t, allHave, leading.applied.Index, "the log keeps what the follower lacks")

	leader.raft.leases.find(follower.raft.cfg.StoreID).lease = nil
	member := region.FindPeer(leading.region, following.id)
	require.True(t, leader.raft.needsHeartbeat(leading, member, leader.now), "its store is not down")

	var refusal error
	follower.run(Recover{&apply.RecoverRequest{
		RegionID: 1, PeerID: following.id, Seen: following.confVer(), Next: 1000, Done: func(err error) { refusal = err },
	}})
	require.ErrorContains(t, refusal, "has not lost its majority")

	following.damage.stuck = true
	require.Equal(t, raft.StallApply, follower.raft.stallOf(following), "a peer that lacks data does not campaign")
}

func TestALeaderSoonRepeatsALostAppend(t *testing.T) {
	stores := newRareTrio(t)
	leader, answered := stores.leaderOf(1), false
	stores.followerAfterHeartbeat()
	leader.raft.groups.shortOfCPU = true
	leader.run(leader.put("a", 1, func(err error) { answered = err == nil }))
	leader.sent = nil
	for range 4 {
		stores.tickShortOfCPU()
	}
	require.True(t, answered)
}

func TestDeferredEntriesStayInMemoryUntilARareTick(t *testing.T) {
	stores := newRareTrio(t)
	leader, deferred := stores.leaderOf(1), stores.followerAfterHeartbeat()
	p := leader.raft.peers[1]
	for range 2 {
		require.NoError(t, p.node.ProposeDeferring(nil, []uint64{deferred.raft.peers[1].id}))
	}
	leader.raft.groups.shortOfCPU = true
	leader.raft.markWritten(p)
	leader.run(Tick{ShortOfCPU: true})
	leader.rounds = nil
	for range rareInterval {
		stores.tickShortOfCPU()
	}
	require.Equal(t, p.log.last, deferred.raft.peers[1].log.last)
	for _, round := range leader.rounds {
		require.Empty(t, round.Jobs, "the leader has read its log")
	}
	stores.ticks(rareInterval)
	require.Zero(t, p.node.EntryBytes())
}

func TestGrantsAreCountedByTheirSpan(t *testing.T) {
	s := newRarePair(t)
	counts := func() (usual, rare int) {
		s.follower.rounds = nil
		s.ticks(10)
		for _, round := range s.follower.rounds {
			usual, rare = usual+round.Grants, rare+round.RareGrants
		}
		return usual, rare
	}
	usual, rare := counts()
	require.Zero(t, usual)
	require.Positive(t, rare)

	s.follower.run(Tick{FollowerReads: true})
	usual, rare = counts()
	require.Positive(t, usual)
	require.Zero(t, rare)
}
