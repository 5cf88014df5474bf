package machine

import (
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"
)

// tickWithout runs a tick on two stores that cannot reach the third one, and delivers their other messages.
// Both tick before any message arrives, so two campaigns in the same tick split the votes.
func (stores trio) tickWithout(lost uint64) {
	living := slices.DeleteFunc(stores[:], func(g *rig) bool { return g.raft.cfg.StoreID == lost })
	for _, g := range living {
		g.now += 100
		g.run(Unreachable{StoreID: lost}, Tick{})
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

func TestAllRegionsOfADeadStoreElectLeadersEarly(t *testing.T) {
	const regions = 36
	for name, stores := range map[string]trio{
		"heartbeats":  newTrio(t, regions),
		"pair leases": newPairedTrio(t, regions),
	} {
		timeout := stores[0].raft.cfg.ElectionTicks
		orphans, before := stores[0].countLeaders(), stores[1].countLeaders()
		require.Greater(t, orphans, regions/5, name)
		for range timeout - 1 {
			stores.tickWithout(1)
		}
		require.Equal(t, regions-orphans, stores[1].countLeaders()+stores[2].countLeaders(), "%s: votes are held", name)
		for range 1 + timeout/3 {
			stores.tickWithout(1)
		}
		require.Equal(t, regions, stores[1].countLeaders()+stores[2].countLeaders(), name)
		require.InEpsilon(t, orphans/2, stores[1].countLeaders()-before, 0.4, "%s: both stores get leaders", name)
	}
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
