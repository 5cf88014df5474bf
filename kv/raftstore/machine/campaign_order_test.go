package machine

import (
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"
)

// tickWithout runs a tick on two stores that cannot reach the third one, and delivers their other messages.
// Both tick before any message arrives, so two campaigns in the same tick split the votes.
func (stores trio) tickWithout(lost uint64, mail ...Mail) {
	living := slices.DeleteFunc(stores[:], func(g *rig) bool { return g.raft.cfg.StoreID == lost })
	for _, g := range living {
		g.now += 100
		g.run(append(mail, Tick{})...)
	}
	for len(living[0].sent)+len(living[1].sent) > 0 {
		received := [][]*raft_serverpb.RaftMessage{living[1].sent, living[0].sent}
		living[0].sent, living[1].sent = nil, nil
		for i, g := range living {
			for _, m := range received[i] {
				if m.ToPeer.StoreId != lost {
					g.run(Step{m})
				}
			}
		}
	}
}

func (g *rig) countLeaders() (n int) {
	for _, p := range g.raft.peers.byRegion {
		if p.isLeader() {
			n++
		}
	}
	return n
}

func TestAllRegionsOfAFailedStoreElectLeadersWhenTheirHoldsEnd(t *testing.T) {
	const regions = 36
	for _, sign := range []Mail{Unreachable{StoreID: 1}, storeSilent{1}} {
		stores := newPairedTrio(t, regions)
		timeout := stores[0].raft.cfg.ElectionTicks
		orphans, before := stores[0].countLeaders(), stores[1].countLeaders()
		require.Greater(t, orphans, regions/5)
		for range timeout - 2 {
			stores.tickWithout(1, sign)
		}
		require.Equal(t, regions-orphans, stores[1].countLeaders()+stores[2].countLeaders(), "%T: votes are held", sign)
		for range 2 {
			stores.tickWithout(1, sign)
		}
		require.Equal(t, regions, stores[1].countLeaders()+stores[2].countLeaders(), "%T", sign)
		require.InEpsilon(t, orphans/2, stores[1].countLeaders()-before, 0.4, "%T: both stores get leaders", sign)
	}
}

// voters returns the store of region 1's leader, and its followers in the order of their campaigns.
func (stores trio) voters() (leader uint64, first, second *rig) {
	leader = stores.leaderOf(1).raft.cfg.StoreID
	first, second = stores[leader%3], stores[(leader+1)%3]
	if first.raft.stores.rank(first.raft.peers.find(1)) > 0 {
		first, second = second, first
	}
	return leader, first, second
}

// A store under load loses ticks, so its followers support their leader for longer.
func TestTheFirstVoterRepeatsAPreVoteThatWasIgnored(t *testing.T) {
	const lag = 2
	stores := newPairedTrio(t, 1)
	stores.followerAfterHeartbeat()
	leader, first, _ := stores.voters()
	for range lag {
		first.tickAlone()
	}
	for range first.raft.cfg.ElectionTicks {
		require.Zero(t, first.countLeaders())
		stores.tickWithout(leader, storeSilent{leader})
	}
	require.Equal(t, 1, first.countLeaders())
}

func TestASilentLeaderOnALivingStoreGetsMoreTime(t *testing.T) {
	stores := newPairedTrio(t, 1)
	stores.followerAfterHeartbeat()
	leader, first, second := stores.voters()
	first.run(storeSilent{leader}, storeAlive{leader, 7})
	require.Equal(t, 13, ticksUntilCampaign(first))
	require.Equal(t, 17, ticksUntilCampaign(second))
}

// A read or a campaign wakes the follower just before its store detects the silence.
func TestTheHibernationOfAWokenFollowerCountsUntilItHearsItsLeader(t *testing.T) {
	for _, heard := range []bool{false, true} {
		stores := newTrio(t, 1)
		g := stores.followerAfterHeartbeat()
		p := g.raft.peers.find(1)
		g.raft.hibernator.hibernate(p)
		for range 40 {
			g.tickAlone()
		}
		require.False(t, g.grantsPreVote())
		if heard {
			stores.followerAfterHeartbeat()
		}
		g.run(storeSilent{p.leader().StoreId})
		require.Equal(t, !heard, p.node.SilentTicks() >= uint64(g.raft.cfg.ElectionTicks))
		require.Equal(t, !heard, g.grantsPreVote())
	}
}

func TestEarlyCampaignsHaveALimit(t *testing.T) {
	stores := newPairedTrio(t, 1)
	stores.followerAfterHeartbeat()
	leader, first, _ := stores.voters()
	for range first.raft.cfg.ElectionTicks {
		first.tickAlone()
	}
	first.run(storeSilent{leader})
	p := first.raft.peers.find(1)
	first.raft.stores.earlyCampaigns, first.raft.cfg.Workers = maxEarlyCampaigns/4, 4
	first.raft.stores.campaignEarly(p)
	require.NotNil(t, p.leader())
	require.Equal(t, 1, ticksUntilCampaign(first), "each tick has its own limit")
}

func TestABrokenConnectionToALivingLeaderChangesNoTimeout(t *testing.T) {
	for follower := range uint64(2) {
		ticksAfter := func(broken bool) int {
			stores := newPairedTrio(t, 1)
			leader := stores.leaderOf(1).raft.cfg.StoreID
			g := stores[(leader+follower)%3]
			if broken {
				g.run(Unreachable{StoreID: leader})
			}
			stores.ticks(30)
			return ticksUntilCampaign(g)
		}
		require.Equal(t, ticksAfter(false), ticksAfter(true))
	}
}

// Each region's first voter must be on a store that lives.
func TestTheOrderOfCampaignsSkipsAllUnreachableStores(t *testing.T) {
	for follower := range uint64(2) {
		stores := newTrio(t, 1)
		g := stores[(stores.leaderOf(1).raft.cfg.StoreID+follower)%3]
		own, timeout := g.raft.cfg.StoreID, g.raft.cfg.ElectionTicks
		g.run(Unreachable{StoreID: own%3 + 1}, Unreachable{StoreID: (own+1)%3 + 1})
		require.LessOrEqual(t, ticksUntilCampaign(g), timeout+timeout/3)
	}
}

// The candidate's store has detected the silence of the leader's store before this one.
func TestWhenAHibernatingFollowerGrantsAPreVote(t *testing.T) {
	for _, c := range []struct {
		slept               int
		unreachable, grants bool
	}{{20, true, true}, {20, false, false}, {3, true, false}} {
		stores := newTrio(t, 1)
		g := stores.followerAfterHeartbeat()
		g.raft.hibernator.hibernate(g.raft.peers.find(1))
		for range c.slept {
			g.now += 100
			g.run(Tick{})
		}
		if c.unreachable {
			g.run(Unreachable{StoreID: stores.leaderOf(1).raft.cfg.StoreID})
		}
		require.Equal(t, c.grants, g.grantsPreVote(), "%+v", c)
	}
}
