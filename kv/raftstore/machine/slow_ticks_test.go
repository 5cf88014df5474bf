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

func TestPeersWithoutWorkSkipTicks(t *testing.T) {
	const regions, ticks = 3, 40
	for name, c := range map[string]struct {
		change           func(*RaftMachine)
		leader, follower uint64
	}{
		"short of CPU":       {func(*RaftMachine) {}, ticks / 2, ticks / 4},
		"few awake peers":    {func(m *RaftMachine) { m.cfg.ManyAwake++ }, ticks, ticks},
		"a short timeout":    {func(m *RaftMachine) { m.cfg.ElectionTicks = 8 }, ticks, ticks},
		"an earlier release": {func(m *RaftMachine) { m.cluster.Known-- }, ticks, ticks},
	} {
		stores := newSlowTrio(t, regions)
		for _, g := range stores {
			c.change(g.raft)
		}
		for range 8 {
			stores.tickShortOfCPU()
		}
		leader := stores.leaderOf(1)
		var before [3]uint64
		for i, g := range stores {
			before[i] = g.raft.peers[1].ticks
		}
		for range ticks {
			for _, m := range stores.tickShortOfCPU() {
				require.Equal(t, name != "an earlier release", storemsg.IsBundle(m), "%s: %v", name, m)
			}
			require.True(t, leader.views[1].HasLease(leader.now+200), name)
		}
		for i, g := range stores {
			want := c.follower
			if g == leader {
				want = c.leader
			}
			require.Equal(t, want, g.raft.peers[1].ticks-before[i], name)
		}
	}
}

func TestNoPeerSkipsTicksWhileThereIsCPUTime(t *testing.T) {
	stores := newSlowTrio(t, 1)
	before := stores[0].raft.peers[1].ticks
	stores.ticks(20)
	require.Equal(t, before+20, stores[0].raft.peers[1].ticks)
}

// ticksUntilCampaign stops the leader just after a heartbeat, and counts the ticks until a follower
// campaigns.
func ticksUntilCampaign(stores trio, tick Tick) int {
	leader := stores.leaderOf(1)
	for leader.sent = nil; len(leader.sent) == 0; {
		leader.run(Tick{})
	}
	stores.exchange()
	follower := stores[leader.raft.cfg.StoreID%3]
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

func TestALeaderWithoutALeaseSkipsNoTicks(t *testing.T) {
	leader := newSlowTrio(t, 1).leaderOf(1)
	for leader.views[1].HasLease(leader.now - 200) {
		leader.tickShortOfCPU()
	}
	before := leader.raft.peers[1].ticks
	for range 4 {
		leader.tickShortOfCPU()
	}
	require.True(t, leader.views[1].IsLeader)
	require.Equal(t, before+4, leader.raft.peers[1].ticks)
}
