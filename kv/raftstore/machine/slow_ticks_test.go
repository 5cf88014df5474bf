package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/feature"
)

// newSlowTrio returns stores whose peers skip ticks while the stores are short of CPU.
func newSlowTrio(t *testing.T, regions uint64) trio {
	stores := newTrio(t, regions, feature.Bundles.Level)
	for _, g := range stores {
		g.raft.cfg.ManyAwake = int(regions)
	}
	return stores
}

func (g *rig) tickShortOfCPU() {
	g.now += 100
	g.run(Tick{ShortOfCPU: true})
}

func (stores trio) tickShortOfCPU() []*raft_serverpb.RaftMessage {
	for _, g := range stores {
		g.tickShortOfCPU()
	}
	return stores.exchange()
}

// countTicks runs 40 ticks, and returns the number of those that each store's peer of region 1 has not
// skipped.
func (stores trio) countTicks(tick func()) (counts [3]int) {
	for range 40 {
		tick()
		for i, g := range stores {
			if g.raft.peers[1].hibernation.slow.skipped == 0 {
				counts[i]++
			}
		}
	}
	return counts
}

func TestPeersWithoutWorkSkipTicks(t *testing.T) {
	for name, c := range map[string]struct {
		change           func(*RaftMachine)
		leader, follower int
	}{
		"short of CPU":       {func(*RaftMachine) {}, 20, 10},
		"few awake peers":    {func(m *RaftMachine) { m.cfg.ManyAwake++ }, 40, 40},
		"a short timeout":    {func(m *RaftMachine) { m.cfg.ElectionTicks = 8 }, 40, 40},
		"a short lease":      {func(m *RaftMachine) { m.cfg.LeaseDuration = 500 }, 40, 40},
		"an earlier release": {func(m *RaftMachine) { m.cluster.Known-- }, 40, 40},
	} {
		stores := newSlowTrio(t, 3)
		for _, g := range stores {
			c.change(g.raft)
		}
		for range 16 {
			stores.tickShortOfCPU()
		}
		leader := stores.leaderOf(1)
		counts := stores.countTicks(func() {
			for _, m := range stores.tickShortOfCPU() {
				require.Equal(t, name != "an earlier release", storemsg.IsBundle(m), "%s: %v", name, m)
			}
			require.True(t, leader.views[1].HasLease(leader.now+200), name)
		})
		for i, g := range stores {
			want := c.follower
			if g == leader {
				want = c.leader
			}
			require.Equal(t, want, counts[i], name)
			require.Equal(t, g.raft.ticks, g.raft.peers[1].ticks, "timeouts count the skipped ticks too")
		}
	}
}

func TestNoPeerSkipsTicksWhileThereIsCPUTime(t *testing.T) {
	stores := newSlowTrio(t, 1)
	require.Equal(t, [3]int{40, 40, 40}, stores.countTicks(func() { stores.ticks(1) }))
}

func TestALeaderThatSkipsTicksReportsAsOften(t *testing.T) {
	stores := newSlowTrio(t, 1)
	leader := stores.leaderOf(1)
	leader.raft.cfg.RegionHeartbeatTicks, leader.rounds = 4, nil
	for range 42 {
		stores.tickShortOfCPU()
	}
	reports := 0
	for _, round := range leader.rounds {
		reports += len(round.Ask)
	}
	require.Equal(t, 10, reports)
}

func TestAFollowerWithCPUTimeWaitsForALateSlowHeartbeat(t *testing.T) {
	stores := newSlowTrio(t, 1)
	for _, g := range stores {
		g.raft.cfg.HibernateTicks = 1000
	}
	follower := stores.followerAfterHeartbeat()
	for range 6 {
		follower.run(Tick{})
	}
	require.Empty(t, follower.sent)
	follower.run(Tick{})
	require.Equal(t, raft_serverpb.ExtraMessageType_MsgRegionWakeUp, follower.sent[0].ExtraMsg.Type)
}

func TestTheLossOfItsLeaderEndsAPeersSkipping(t *testing.T) {
	stores := newSlowTrio(t, 1)
	follower := stores.followerAfterHeartbeat()
	follower.tickShortOfCPU()
	p := follower.raft.peers[1]
	require.NotZero(t, p.hibernation.slow.toSkip)
	laterTerm := message(1, p.node.Raft.Lead, p.id, eraftpb.MessageType_MsgAppendResponse, p.confVer())
	laterTerm.Message.Term = p.term() + 1
	follower.run(Step{laterTerm})
	require.Zero(t, p.hibernation.slow.toSkip)
}

// followerAfterHeartbeat returns a follower of region 1 that has just received a heartbeat.
func (stores trio) followerAfterHeartbeat() *rig {
	leader := stores.leaderOf(1)
	for leader.sent = nil; len(leader.sent) == 0; {
		leader.run(Tick{})
	}
	stores.exchange()
	return stores[leader.raft.cfg.StoreID%3]
}

// ticksUntilCampaign stops the leader just after a heartbeat, and counts the ticks until a follower
// campaigns.
func ticksUntilCampaign(stores trio, tick Tick) int {
	follower := stores.followerAfterHeartbeat()
	for n := 1; ; n++ {
		follower.now += 100
		follower.run(tick)
		for _, m := range follower.sent {
			if m.Message.GetMsgType() == eraftpb.MessageType_MsgRequestPreVote {
				return n
			}
		}
	}
}

func TestSkippedTicksDoNotChangeTheTimeOfAnElection(t *testing.T) {
	want := ticksUntilCampaign(newSlowTrio(t, 1), Tick{})
	for phase := range 4 {
		stores := newSlowTrio(t, 1)
		for range 8 + phase {
			stores.tickShortOfCPU()
		}
		require.Equal(t, want, ticksUntilCampaign(stores, Tick{ShortOfCPU: true}), "phase %d", phase)
	}
}

// A follower that wakes because its leader's store is silent has little of its election timeout left.
func TestAFollowerNearItsElectionSkipsNoTicks(t *testing.T) {
	stores := newSlowTrio(t, 1)
	follower := stores[stores.leaderOf(1).raft.cfg.StoreID%3]
	p := follower.raft.peers[1]
	p.node.AdvanceClock(7)
	follower.tickShortOfCPU()
	require.Zero(t, p.hibernation.slow.toSkip)
}

func TestALeaderWithoutALeaseSkipsNoTicks(t *testing.T) {
	leader := newSlowTrio(t, 1).leaderOf(1)
	for leader.views[1].HasLease(leader.now - 200) {
		leader.tickShortOfCPU()
	}
	for range 4 {
		leader.tickShortOfCPU()
		require.Zero(t, leader.raft.peers[1].hibernation.slow.skipped)
	}
	require.True(t, leader.views[1].IsLeader)
}
