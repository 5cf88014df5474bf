package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
)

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
			if g.raft.peers[1].slow.skipped == 0 {
				counts[i]++
			}
		}
	}
	return counts
}

func TestCoveredPeersSkipTicks(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*RaftMachine)
		ticks  int
	}{
		"many awake peers": {func(*RaftMachine) {}, 4},
		"slightly fewer":   {func(m *RaftMachine) { m.cfg.ManyAwake++ }, 4},
		"few awake peers":  {func(m *RaftMachine) { m.cfg.ManyAwake *= 2 }, 40},
		"no bundles":       {func(m *RaftMachine) { m.cfg.Bundles = false }, 40},
	} {
		stores := newPairedTrio(t, 3)
		for _, g := range stores {
			c.change(g.raft)
			g.raft.cfg.HibernateTicks = 1000 // followers would send wake-ups
		}
		leader := stores.leaderOf(1)
		tick := func() {
			for _, m := range stores.ticks(1) {
				require.Equal(t, name != "no bundles", storemsg.IsBundle(m), "%s: %v", name, m)
			}
			require.True(t, leader.views[1].HasLease(leader.now+400), name)
		}
		stores.countTicks(tick)
		require.Equal(t, [3]int{c.ticks, c.ticks, c.ticks}, stores.countTicks(tick), name)
		require.Equal(t, leader.raft.ticks, leader.raft.peers[1].ticks, "timeouts count the skipped ticks too")
	}
}

func TestAFollowerWithoutPairLeasesKeepsItsHeartbeats(t *testing.T) {
	stores := newPairedTrio(t, 1)
	stores.followerAfterHeartbeat().raft.cfg.ManyAwake = 0
	stores.ticks(10)
	counts := stores.countTicks(func() { stores.ticks(1) })
	require.Equal(t, 40, counts[stores.leaderOf(1).raft.cfg.StoreID-1])
}

func TestACommitIsAnnouncedLaterOnlyWhileCPUIsShort(t *testing.T) {
	for short, want := range map[bool]int{false: 2, true: 10} {
		stores := newPairedTrio(t, 1)
		leader, follower := stores.leaderOf(1), stores.followerAfterHeartbeat()
		leader.raft.groups.shortOfCPU = short
		leader.run(leader.put("a", 1, func(err error) { require.NoError(t, err) }))
		stores.exchange()
		stores.ticks(want - 1)
		require.False(t, follower.has("a"))
		stores.ticks(1)
		require.True(t, follower.has("a"))
	}
}

func TestALeaderThatSkipsTicksReportsAsOften(t *testing.T) {
	stores := newPairedTrio(t, 1)
	leader := stores.leaderOf(1)
	leader.raft.cfg.RegionHeartbeatTicks, leader.rounds = 20, nil
	for range 200 {
		stores.tickShortOfCPU()
	}
	reports := 0
	for _, round := range leader.rounds {
		reports += len(round.Ask)
	}
	require.Equal(t, 10, reports)
}

func TestTheLossOfItsLeaderEndsAPeersSkipping(t *testing.T) {
	follower := newPair(t).follower
	p := follower.raft.peers[1]
	require.NotZero(t, p.slow.toSkip)
	follower.tickShortOfCPU()
	follower.run(laterTerm(follower, eraftpb.MessageType_MsgAppendResponse))
	require.Zero(t, p.slow.toSkip)
}

// ticksUntilCampaign counts the ticks until a follower that hears nothing campaigns.
func ticksUntilCampaign(follower *rig) int {
	for n := 1; ; n++ {
		follower.tickShortOfCPU()
		for _, m := range follower.sent {
			if m.Message.GetMsgType() == eraftpb.MessageType_MsgRequestPreVote {
				return n
			}
		}
	}
}

// The election timeout counts from the last request for the pair lease, as it would from a heartbeat.
func TestSkippedTicksDoNotChangeTheTimeOfAnElection(t *testing.T) {
	want := ticksUntilCampaign(newTrio(t, 1).followerAfterHeartbeat())
	for requests := range 5 {
		stores := newPairedTrio(t, 1)
		follower := stores.followerAfterHeartbeat()
		stores.ticks(2 * requests)
		require.Equal(t, want, ticksUntilCampaign(follower), "after %d requests", requests)
	}
}

// A follower may be awake while its leader hibernates. The leader's store still requests the pair lease for
// its other regions, for some ticks.
func TestAFollowerThatSkipsTicksWakesItsLeaderBeforeItCampaigns(t *testing.T) {
	for requests := range 35 {
		for phase := range uint64(10) {
			s := newPair(t)
			s.follower.raft.cfg.HibernateTicks = 1000
			s.follower.raft.ticks += phase
			s.answer(s.request())
			for n := 0; len(s.follower.sent) == 0; n++ {
				if s.wait(100); n < requests {
					s.answer(s.request())
				}
				s.follower.run(Tick{})
			}
			first, silent := s.follower.sent[0], s.follower.raft.peers[1].node.SilentTicks()
			require.NotNil(t, first.ExtraMsg, "%d requests, phase %d: %v", requests, phase, first)
			require.Equal(t, raft_serverpb.ExtraMessageType_MsgRegionWakeUp, first.ExtraMsg.Type)
			require.Less(t, int(silent), s.follower.raft.cfg.ElectionTicks, "%d requests, phase %d", requests, phase)
		}
	}
}

// A follower that has heard its leader after the last request owes its wake-up only at a later tick.
func TestAFollowerSkipsNoTicksWhileTheRequestsAreOverdue(t *testing.T) {
	for phase := range uint64(10) {
		s := newPair(t)
		m := s.follower.raft
		m.ticks += phase
		s.answer(s.request())
		for range m.callAfter() {
			s.follower.tickShortOfCPU()
		}
		require.Zero(t, m.peers[1].slow.toSkip, "phase %d", phase)
	}
}

// The transferee answers heartbeats, but never acknowledges the last entry.
func TestATransferUnderAPairLeaseEndsInTime(t *testing.T) {
	stores := newPairedTrio(t, 1)
	leader, transferee := stores.leaderOf(1), stores.followerAfterHeartbeat().raft
	transferee.fullDisks.set(transferee.cfg.StoreID, disk_usage.DiskUsage_AlreadyFull)
	leader.run(leader.put("a", 1, func(err error) { require.NoError(t, err) }))
	stores.exchange()
	node := leader.raft.peers[1].node
	node.TransferLeader(transferee.peers[1].id)
	leader.raft.markDirty(leader.raft.peers[1])
	require.NotZero(t, node.Raft.LeadTransferee())
	stores.ticks(10)
	require.Zero(t, node.Raft.LeadTransferee())
}

func TestALeaderWithoutALeaseSkipsNoTicks(t *testing.T) {
	leader := newPair(t).leader
	for leader.views[1].HasLease(leader.now) {
		leader.tickShortOfCPU()
	}
	for range 4 {
		require.Zero(t, leader.raft.peers[1].slow.skipped)
		leader.tickShortOfCPU()
	}
	require.True(t, leader.views[1].IsLeader)
}
