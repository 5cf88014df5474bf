package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/pairlease"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft"
)

// tickAlone runs a tick, and delivers no message.
func (g *rig) tickAlone() {
	g.now += 100
	g.run(Tick{})
}

// countTicks runs 40 ticks, and returns the number of those that each store's peer of region 1 has not
// skipped.
func (stores trio) countTicks(tick func()) (counts [3]int) {
	for range 40 {
		tick()
		for i, g := range stores {
			if g.raft.peers.find(1).slow.skipped == 0 {
				counts[i]++
			}
		}
	}
	return counts
}

func TestCoveredPeersSkipTicks(t *testing.T) {
	for _, regions := range []uint64{1, 30} {
		stores := newPairedTrio(t, regions)
		for _, g := range stores {
			g.raft.cfg.HibernateTicks = 1000 // followers would send wake-ups
		}
		leader := stores.leaderOf(1)
		tick := func() {
			for _, m := range stores.ticks(1) {
				require.True(t, storemsg.IsBundle(m), "%v", m)
			}
			require.True(t, leader.views[1].HasLease(leader.now+400))
		}
		stores.countTicks(tick)
		require.Equal(t, [3]int{4, 4, 4}, stores.countTicks(tick))
		require.Equal(t, leader.raft.ticks, leader.raft.peers.find(1).ticks, "timeouts count the skipped ticks too")
	}
}

func TestAFollowerWithoutPairLeasesKeepsItsHeartbeats(t *testing.T) {
	stores := newPairedTrio(t, 1)
	stores.followerAfterHeartbeat().raft.cfg.LeaseDuration = 0
	stores.ticks(10)
	counts := stores.countTicks(func() { stores.ticks(1) })
	require.Equal(t, 40, counts[stores.leaderOf(1).raft.cfg.StoreID-1])
}

func TestALeaderThatSkipsTicksReportsAsOften(t *testing.T) {
	stores := newPairedTrio(t, 1)
	leader := stores.leaderOf(1)
	leader.raft.cfg.RegionHeartbeatTicks, leader.rounds = 20, nil
	for range 200 {
		stores.ticks(1)
	}
	reports := 0
	for _, round := range leader.rounds {
		reports += len(round.Ask)
	}
	require.Equal(t, 10, reports)
}

func TestTheLossOfItsLeaderEndsAPeersSkipping(t *testing.T) {
	follower := newPair(t).follower
	p := follower.raft.peers.find(1)
	require.NotZero(t, p.slow.toSkip)
	follower.tickAlone()
	follower.run(laterTerm(follower, eraftpb.MessageType_MsgAppendResponse))
	require.Zero(t, p.slow.toSkip)
}

// ticksUntilCampaign counts the ticks until a follower that hears nothing campaigns.
func ticksUntilCampaign(follower *rig) int {
	for n := 1; ; n++ {
		follower.tickAlone()
		for _, m := range follower.sent {
			if m.Message.GetMsgType() == eraftpb.MessageType_MsgRequestPreVote {
				return n
			}
		}
	}
}

// The election timeout counts from the last request for the pair lease, as it would from a heartbeat.
func TestSkippedTicksDoNotChangeTheTimeOfAnElection(t *testing.T) {
	want := ticksUntilCampaign(newUnpairedTrio(t).followerAfterHeartbeat())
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
			first, silent := s.follower.sent[0], s.follower.raft.peers.find(1).node.SilentTicks()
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
		for range m.cfg.callAfter() {
			s.follower.tickAlone()
		}
		require.Zero(t, m.peers.find(1).slow.toSkip, "phase %d", phase)
	}
}

// The transferee answers heartbeats, but never acknowledges the last entry.
func TestATransferUnderAPairLeaseEndsInTime(t *testing.T) {
	stores := newPairedTrio(t, 1)
	leader, transferee := stores.leaderOf(1), stores.followerAfterHeartbeat().raft
	transferee.disks.SetUsage(transferee.cfg.StoreID, disk_usage.DiskUsage_AlreadyFull)
	leader.run(leader.put("a", 1, func(err error) { require.NoError(t, err) }))
	stores.exchange()
	node := leader.raft.peers.find(1).node
	node.TransferLeader(transferee.peers.find(1).id)
	leader.raft.peers.markDirty(leader.raft.peers.find(1))
	require.NotZero(t, node.Raft.LeadTransferee())
	stores.ticks(10)
	require.Zero(t, node.Raft.LeadTransferee())
}

func TestALeaderWithoutALeaseSkipsNoTicks(t *testing.T) {
	leader := newPair(t).leader
	for leader.views[1].HasLease(leader.now) {
		leader.tickAlone()
	}
	for range 4 {
		require.Zero(t, leader.raft.peers.find(1).slow.skipped)
		leader.tickAlone()
	}
	require.True(t, leader.views[1].IsLeader)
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

// A follower's last message is as old as its last heartbeat. That must not count as silence.
func TestPeersThatSkipTicksCountAsAlive(t *testing.T) {
	stores := newPairedTrio(t, 1)
	leader, follower := stores.leaderOf(1), stores.followerAfterHeartbeat()
	stores.ticks(leader.raft.cfg.ElectionTicks - 1)
	m, p := leader.raft, leader.raft.peers.find(1)
	require.NoError(t, m.members.checkMajorityLives(p, p.region))
	require.Less(t, follower.raft.peers.find(1).leaderSilence(follower.raft.ticks), uint64(m.cfg.ElectionTicks))
	living := pair{leader, follower}
	living.ticks(downAfter * m.cfg.ElectionTicks)
	require.Empty(t, p.downPeers(m.round))
	living.ticks(m.cfg.ElectionTicks)
	require.Len(t, p.downPeers(m.round), 1)
}

func TestNoRuleTakesSkippedTicksForSilence(t *testing.T) {
	stores := newPairedTrio(t, 1)
	leader, follower := stores.leaderOf(1), stores.followerAfterHeartbeat()
	stores.ticks(leader.raft.cfg.ElectionTicks - 1)
	leading, following := leader.raft.peers.find(1), follower.raft.peers.find(1)

	leader.raft.cfg.LogGC.Silence = uint64(leader.raft.cfg.ElectionTicks / 2)
	leading.node.Raft.Prs[following.id].Match--
	allHave, _ := leader.raft.logs.allHave(leading)
	require.Less(t, allHave, leading.applied.Index, "the log keeps what the follower lacks")

	leader.raft.leases.requester = pairlease.NewRequester(leader.raft.cfg.pairLeases())
	member := region.FindPeer(leading.region, following.id)
	require.True(t, leader.raft.leases.needsHeartbeat(leading, member, leader.now), "its store is not down")

	var refusal error
	follower.run(Recover{&apply.RecoverRequest{
		RegionID: 1, PeerID: following.id, Seen: following.confVer(), Next: 1000, Done: func(err error) { refusal = err },
	}})
	require.ErrorContains(t, refusal, "has not lost its majority")

	following.damage.stuck = true
	require.Equal(t, raft.StallApply, follower.raft.stall.ofPeer(following), "a peer that lacks data does not campaign")
}

func TestALeaderSoonRepeatsALostAppend(t *testing.T) {
	stores := newPairedTrio(t, 1)
	leader, answered := stores.leaderOf(1), false
	stores.followerAfterHeartbeat()
	leader.run(leader.put("a", 1, func(err error) { answered = err == nil }))
	leader.sent = nil
	for range 4 {
		stores.ticks(1)
	}
	require.True(t, answered)
}
